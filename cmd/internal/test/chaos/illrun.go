package chaos

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

const (
	// illDiskBytes is the size of each node's disk. It has room for all log entries that an ill node misses, so that
	// the node catches up from the log and not from a snapshot.
	illDiskBytes = 8 << 30
	// memorySampleEach is how often the nodes' memory is read.
	memorySampleEach = 20 * time.Millisecond
	// usersHost is the host name that the simulated network gives to every program that isn't a node.
	usersHost = "users"
)

// illOptions configure a run in which one node at a time is ill.
type illOptions struct {
	Options
	memoryMiB int64
	// hold is how long an illness lasts before the backup begins.
	hold time.Duration
	// workflows adds `snipctl bench embed-workflows` to the load.
	workflows bool
}

// illRun is a test run on three nodes with default settings and a memory limit. One node at a time is ill. Unlike Run,
// illRun checks the service that users get during a fault.
type illRun struct {
	tb        testing.TB
	o         illOptions
	network   *clusterNetwork
	cluster   *proctest.Cluster
	disks     map[string]*proctest.Disk // empty unless the test runs as root
	endpoints []string                  // the nodes' endpoints, which lead through the proxies
	admin     *client.Client
	users     *users
	store     string       // a folder for backups
	peakBytes atomic.Int64 // the most memory that a node has had during the current illness
}

// runIllnesses runs rounds of all chosen illnesses until o.Duration has passed. It runs at least one round, and always
// finishes the current round.
func runIllnesses(tb testing.TB, o illOptions) {
	tb.Helper()
	round := chooseIllnesses(tb, o.Options)
	r := startIllRun(tb, o)
	ctx, cancel := context.WithCancel(tb.Context())
	var background sync.WaitGroup
	defer background.Wait()
	defer cancel()
	background.Go(func() { r.watchMemory(ctx) })
	background.Go(func() { r.users.run(ctx) })

	begun := time.Now()
	for rounds := 0; rounds == 0 || time.Since(begun) < o.Duration; rounds++ {
		for i, ill := range round {
			// Over six rounds, each node has each illness once as the leader and once as a follower.
			turn := int(o.Seed%6) + rounds + i
			r.endure(ill, r.cluster.Nodes[turn%3], turn%2 == 0)
		}
		if tb.Failed() {
			break
		}
	}
	cancel()
	background.Wait()
	for _, endpoint := range r.endpoints {
		r.users.checkStored(r.admin, endpoint)
	}
	// backUp has checked only the log index that a backup reports. Verify that the files of the last backup really hold
	// the state at that index.
	r.snipctl("backup", "verify", "--to", "file://"+r.store)
	r.snipctl("check", "consistency")
}

func startIllRun(tb testing.TB, o illOptions) *illRun {
	tb.Helper()
	r := &illRun{tb: tb, o: o, network: newClusterNetwork(tb), disks: map[string]*proctest.Disk{}, store: tb.TempDir()}
	dialingNode := r.network.dialer
	r.network.dialer = func(from, to net.Addr) string { return cmp.Or(dialingNode(from, to), usersHost) }
	// Build snipctl now, so that the compiler doesn't compete with the nodes for the CPU.
	proctest.Binary(tb, "snipctl")
	r.cluster = proctest.Start(tb, proctest.Options{
		Production: true,
		Tags:       []string{"failpoints"},
		Args:       []string{"--memory-limit", fmt.Sprintf("%dMiB", o.memoryMiB)},
		NodeArgs: func(n *proctest.Node) []string {
			n.Syncs = proctest.NewSyncs(tb)
			if o.Disks {
				r.disks[n.ID] = proctest.NewDisk(tb, n.ID, illDiskBytes)
				n.Dir = filepath.Join(r.disks[n.ID].Dir, "data")
			}
			return r.network.advertise(n)
		},
	})
	tb.Cleanup(r.keepLogs)
	for _, n := range r.cluster.Nodes {
		var identity wire.Identity
		n.Must(http.StatusOK, http.MethodGet, "/v1/cluster/identity", nil, &identity)
		r.endpoints = append(r.endpoints, identity.HTTPAddr)
	}
	r.admin = defaultClient(tb, r.endpoints)
	r.users = newUsers(tb, r.endpoints)
	return r
}

// keepLogs saves the nodes' logs after a failure. It doesn't save their data directories, which take gigabytes.
func (r *illRun) keepLogs() {
	if !r.tb.Failed() {
		return
	}
	for _, n := range r.cluster.Nodes {
		if err := os.WriteFile(filepath.Join(r.o.Keep, n.ID+".log"), []byte(n.Log()), 0o600); err != nil {
			r.tb.Error(err)
		}
	}
	r.tb.Logf("the logs are in %s", r.o.Keep)
}

// endure takes one node through an illness, and waits until the node has recovered.
func (r *illRun) endure(ill illness, n *proctest.Node, leads bool) {
	role := "follower"
	if leads {
		role = "leader"
	}
	r.giveBackupTurn(n)
	r.giveRole(n, leads)
	begun := time.Now()
	r.tb.Logf("%s %s: %s %s", begun.Format(time.TimeOnly), ill.name, role, n.ID)
	var workflows sync.WaitGroup
	defer workflows.Wait()
	if r.o.workflows {
		r.startWorkflows(&workflows)
	}
	ill.run(r, n)
	for _, each := range r.cluster.Nodes {
		each.WaitReady() // fails if the node has exited
		each.WaitApplied(r.users.acknowledged())
	}
	workflows.Wait()
	turns, longest := r.users.takeFigures()
	if turns == 0 {
		r.tb.Error("no user has finished a turn")
	}
	r.tb.Logf("    %.0f s, %d turns, the longest of %.1f s; at most %d of %d MiB",
		time.Since(begun).Seconds(), turns, longest.Seconds(), r.peakBytes.Swap(0)>>20, r.o.memoryMiB)
}

// giveBackupTurn makes n the preferred node for the next backup. The cluster prefers the node that made the newest
// backup, so giveBackupTurn switches to an empty store and has n make a backup there.
func (r *illRun) giveBackupTurn(n *proctest.Node) {
	if err := os.RemoveAll(r.store); err != nil {
		r.tb.Fatal(err)
	}
	r.store = r.tb.TempDir()
	n.Must(http.StatusAccepted, http.MethodPost, "/v1/cluster/backup", wire.BackupInput{To: "file://" + r.store}, nil)
	proctest.Eventually(r.tb, n.ID+" makes a backup", func() error {
		var task wire.BackupTask
		n.Must(http.StatusOK, http.MethodGet, "/v1/cluster/backup", nil, &task)
		if task.Status != wire.BackupOK {
			return fmt.Errorf("%+v", task)
		}
		return nil
	})
}

// giveRole makes n the leader if leads is true, and a follower otherwise.
func (r *illRun) giveRole(n *proctest.Node, leads bool) {
	to := ""
	if leads {
		to = n.ID
	}
	proctest.Eventually(r.tb, n.ID+" has its role", func() error {
		if (r.cluster.Leader() == n) == leads {
			return nil
		}
		_, _, err := r.admin.TransferLeader(r.tb.Context(), to)
		return errors.Join(errors.New("the leadership is being transferred"), err)
	})
}

// backUp makes a backup as an operator does. It must succeed, and have every write that was acknowledged before.
func (r *illRun) backUp() {
	acknowledged := r.users.acknowledged()
	out, ok := r.snipctl("backup", "create", "--to", "file://"+r.store, "-o", "json")
	if !ok {
		return
	}
	var task wire.BackupTask
	err := json.Unmarshal(out, &task)
	if err != nil || len(task.Backups) != 1 || task.Backups[0].Index < acknowledged {
		r.tb.Errorf("entry %d was acknowledged before this backup, which lacks it: %s", acknowledged, out)
	}
}

// startWorkflows starts a benchmark that runs for longer than r.o.hold, and returns once the benchmark has begun to
// write. The benchmark fails if a workflow fails, or if a node lacks one of the writes in the end. After a success, the
// benchmark deletes its collection.
func (r *illRun) startWorkflows(running *sync.WaitGroup) {
	const collection = "workflows"
	running.Go(func() {
		out, _ := r.snipctl("bench", "embed-workflows", "--quiet", "--collection", collection, "--docs", "0",
			"--duration", (r.o.hold + 10*time.Second).String(), "--verify-wait", commandWait.String())
		r.tb.Logf("\n%s", out)
	})
	proctest.Eventually(r.tb, "the workflows have begun", func() error {
		list, _, err := r.admin.ListDocuments(r.tb.Context(), collection, client.ListQuery{Limit: 1})
		if err == nil && len(list.Items) == 0 {
			return errors.New("there is no document")
		}
		return err
	})
}

// snipctl runs a snipctl command with the addresses of all nodes. If the command fails, the test is marked as failed
// but continues.
func (r *illRun) snipctl(args ...string) (out []byte, ok bool) {
	ctx, cancel := context.WithTimeout(r.tb.Context(), commandWait)
	defer cancel()
	all := append([]string{"--endpoints", strings.Join(r.endpoints, ",")}, args...)
	cmd := exec.CommandContext(ctx, proctest.Binary(r.tb, "snipctl"), all...)
	var failure strings.Builder
	cmd.Stderr = &failure
	out, err := cmd.Output()
	if err != nil {
		r.tb.Errorf("snipctl %s: %v: %s", strings.Join(args, " "), err, failure.String())
	}
	return out, err == nil
}

// watchMemory fails the test if a node's anonymous memory passes its limit, at which a container would be killed.
func (r *illRun) watchMemory(ctx context.Context) {
	reported := map[int]bool{} // by pid
	for ; ctx.Err() == nil; time.Sleep(memorySampleEach) {
		for pid, id := range r.network.processes() {
			bytes, _ := ownMemory(pid) // 0 if the process has just ended
			if bytes > r.peakBytes.Load() {
				r.peakBytes.Store(bytes)
			}
			if bytes > r.o.memoryMiB<<20 && !reported[pid] {
				reported[pid] = true
				r.tb.Errorf("%s %s has passed its limit of %d MiB", time.Now().Format(time.TimeOnly), id, r.o.memoryMiB)
			}
		}
	}
}
