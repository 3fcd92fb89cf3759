package backups

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/cmd/internal/test/workload"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/failpoint"
)

// The tests of this file write documents that are larger than a log entry, so that their snippets are staged in chunks.

// restartAfterFailpoint waits until an armed node has died, and starts it again.
func restartAfterFailpoint(t *testing.T, c *proctest.Cluster, n *proctest.Node, point failpoint.Name) {
	t.Helper()
	proctest.Eventually(t, fmt.Sprintf("%s dies at %s", n.ID, point), func() error {
		if n.Running() {
			return ErrNotYet
		}
		return nil
	})
	n.Arm("")
	n.Start()
	c.WaitReady()
}

// A large document is staged in chunks in shard b, through a node of another shard (the router). The test kills a node
// at each step of the staging. All nodes then have the old version or the new one, and a retry applies the write once.
func TestKillsWhileStagingInAnotherShard(t *testing.T) {
	BuildPrograms(t)
	proctest.Binary(t, "snipdb", "failpoints")
	t.Parallel()
	c, _ := StartShardedCluster(t, 1)
	router, shard := c.Nodes[0], c.AddShard("b", 3)
	theRouter := func() *proctest.Node { return router }
	leader := func() *proctest.Node { return c.LeaderOf(shard) }
	follower := func() *proctest.Node {
		if leader() == shard[0] {
			return shard[1]
		}
		return shard[0]
	}
	load := workload.New(t, c.Nodes, workload.Options{Clients: 1, Shards: true})
	for _, kill := range []struct {
		point               failpoint.Name
		hit                 int
		node                func() *proctest.Node
		upload, beyondQuota bool
	}{
		{point: failpoint.ChunkStage, hit: 3, node: leader},
		{point: failpoint.ChunksStaged, hit: 1, node: theRouter, upload: true},
		{point: failpoint.ChunksAssemble, hit: 1, node: leader},
		{point: failpoint.ChunksAssemble, hit: 1, node: follower, beyondQuota: true},
	} {
		var n *proctest.Node
		resume := load.Large().Interrupt(router, kill.upload, kill.beyondQuota, func() {
			n = kill.node()
			n.Arm(fmt.Sprintf("%s=kill@%d", kill.point, kill.hit))
		})
		restartAfterFailpoint(t, c, n, kill.point)
		resume()
	}
	EndLoad(t, c, load)
	if code, out := Snipctl(t, c.Nodes, "check", "consistency", "--deep"); code != 0 {
		t.Errorf("exit code %d:\n%s", code, out)
	}
}

// abandonChunks kills a node that has staged all chunks of a document. Nobody discards them, until they expire.
func (p *purgeTest) abandonChunks(router *proctest.Node) {
	p.t.Helper()
	router.Arm(string(failpoint.ChunksStaged) + "=kill")
	in := workload.NewLargeVersion(Marker("staged", "text"), 0).Input()
	in.Title, in.Metadata = "", nil
	if response, err := router.Do(p.t.Context(), http.MethodPut, markedPath("staged", 0), in); err == nil {
		p.t.Fatalf("the router has responded with %d %.300s", response.Status, response.Body)
	}
	restartAfterFailpoint(p.t, p.Cluster, router, failpoint.ChunksStaged)
	proctest.Eventually(p.t, "the staged text is in the state, the snapshots and the log", func() error {
		for _, n := range p.Nodes {
			n.Must(http.StatusOK, http.MethodPost, "/v1/cluster/snapshot", nil, nil)
		}
		kinds := fmt.Sprint(p.markers()[Marker("staged", "text")])
		for _, folder := range []string{"state/", "snapshots/", "log:"} {
			if !strings.Contains(kinds, folder) {
				return fmt.Errorf("it is only in %s", kinds)
			}
		}
		return nil
	})
}

// A backup is made between a write's last chunk and its put. It has the old version, and so has a restore to any entry
// before the put. A restore to the put assembles the new version from the backup's chunks.
func TestRestoresHaveOneVersionOfALargeDocument(t *testing.T) {
	BuildPrograms(t)
	proctest.Binary(t, "snipdb", "failpoints")
	t.Parallel()
	store, config := filepath.Join(t.TempDir(), "store"), filepath.Join(t.TempDir(), "config.yaml")
	if err := os.WriteFile(config, []byte("backup: {to: 'file://"+store+"', log_every: 1s}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	c := proctest.Start(t, proctest.Options{Nodes: 1, Args: []string{"--config", config}, Tags: []string{"failpoints"}})
	n := c.Nodes[0]
	const path = Docs + "/large"
	current := workload.NewLargeVersion("first", 0)
	n.Must(http.StatusCreated, http.MethodPut, path, current.Input(), nil)
	BackupTask(t, c.Nodes, store, "create")

	var (
		old      workload.LargeVersion
		staged   wire.Backup
		revision uint64
	)
	// On a slow machine the put may come before the backup. Then the next version gets a longer pause.
	for try := 1; staged.Index >= revision; try++ {
		old, current = current, workload.NewLargeVersion(fmt.Sprint("next", try), try)
		logged := len(n.Log())
		n.Arm(fmt.Sprintf("%s=sleep(%d)", failpoint.ChunksStaged, try*1000))
		var write sync.WaitGroup
		t.Cleanup(write.Wait)
		write.Go(func() {
			response, err := n.Do(context.Background(), http.MethodPut, path, current.Input(), wire.HeaderTimeout,
				"30s")
			if err == nil && response.Status == http.StatusOK {
				revision = response.Index()
			} else {
				t.Errorf("the write of %v: %+v, %v", current, response, err)
			}
		})
		proctest.Eventually(t, "all chunks are staged", func() error {
			if !strings.Contains(n.Log()[logged:], "failpoint "+string(failpoint.ChunksStaged)) {
				return ErrNotYet
			}
			return nil
		})
		staged = BackupTask(t, c.Nodes, store, "create").Backups[0]
		if write.Wait(); t.Failed() {
			return
		}
	}
	restore := func(args ...string) (dir string, err error) {
		dir = filepath.Join(t.TempDir(), "restored")
		_, err = restoreInProcess(t, append(args, "--from", "file://"+store, "--data-dir", dir, "--node-id", "n1")...)
		return dir, err
	}
	for _, target := range []struct {
		flag, value string
		want        workload.LargeVersion
	}{
		{"--to-index", fmt.Sprint(revision), current},
		{"--to-index", fmt.Sprint(revision - 1), old},
		{"--to-index", fmt.Sprint(staged.Index - 3), old}, // between two chunks
		{"--backup", staged.ID, old},
	} {
		var dir string
		proctest.Eventually(t, "the log is archived, and restored", func() (err error) {
			dir, err = restore(target.flag, target.value)
			return err
		})
		base, stop := nodetest.StartIn(t, dir)
		var d wire.Document
		err := json.Unmarshal(nodetest.Request(t, http.MethodGet, base+path, ""), &d)
		got, damage := workload.SeeLarge(&d)
		if err := errors.Join(err, damage, stop()); err != nil || got != target.want {
			t.Errorf("a restore with %s %s has %v, want %v: %v", target.flag, target.value, got, target.want, err)
		}
	}
}
