package chaos

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/cmd/internal/test/workload"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// The faults in this file are procedures of the runbook, carried out with the commands that it names. Clients must see
// no outage longer than an election.

const (
	// electionWait is the longest allowed gap between acknowledged writes during such a procedure. It allows for
	// a loaded machine.
	electionWait = 10 * time.Second
	// slowLink is 100 Mbit/s, too slow to send a new node its snapshot and the growing log at once.
	slowLink = 10 << 20 // bytes per second
)

// checkAvailableDuring runs an operator's procedure, and checks that clients could write throughout.
func (r *Run) checkAvailableDuring(step string, do func()) {
	began := r.load.History.Now()
	do()
	span := workload.Span{From: began, To: r.load.History.Now()}
	if gap := longestGap(r.load.History.Ops(), span); gap > electionWait {
		r.violate("progress", "", "no write was acknowledged for %v while %s", gap.Round(time.Millisecond), step)
	}
}

// longestGap returns the longest time without an acknowledged write in a span.
func longestGap(ops []*workload.Op, span workload.Span) time.Duration {
	var longest time.Duration
	last := span.From
	next := func(at int64) {
		longest = max(longest, time.Duration(at-last))
		last = max(last, at)
	}
	for _, o := range ops {
		isAcknowledgedWrite := o.Outcome == workload.OK && !o.IsRead()
		inSpan := o.Return >= span.From && o.Return <= span.To
		if isAcknowledgedWrite && inSpan {
			next(o.Return)
		}
	}
	next(span.To)
	return longest
}

// replaceDisks gives one node after the other an empty disk, half of the time over slow links.
func (r *Run) replaceDisks(p Planned) {
	if p.Pick%2 == 0 {
		for _, n := range r.nodes {
			r.set(Mode{Kind: Bandwidth, BytesPerSecond: slowLink}, r.to(n)...)
		}
		defer r.network.Heal()
	}
	r.checkAvailableDuring("disks were replaced", func() {
		for _, n := range r.mortals() {
			r.note("replace the disk of %s", n.ID)
			r.stop(n)
			n.Wipe()
			time.Sleep(p.Hold)
			r.start(n)
			wait := []string{"wait", "--nodes", fmt.Sprint(len(r.nodes)), "--timeout", wholeWait.String()}
			if _, err := r.snipctl(r.nodes, wait...); err != nil {
				r.violate("progress", "", "%s got an empty disk: %v", n.ID, err)
				return
			}
		}
	})
}

// restoreBeside restores a backup on another machine, and starts it there with the configuration of the
// cluster. The copy must not stop the cluster, or become a part of it.
func (r *Run) restoreBeside(p Planned) {
	time.Sleep(p.Hold) // build up leader uptime: of two copies, the one with less of it is fenced
	store := "file://" + r.tb.TempDir()
	if _, err := r.snipctl(r.nodes, "backup", "create", "--to", store); err != nil {
		r.violate("progress", "", "%v", err)
		return
	}
	r.note("restore a backup as %s, beside the cluster", r.extra.ID)
	restore := exec.Command(proctest.Binary(r.tb, "snipdb", r.tags...), "restore",
		"--from", store, "--data-dir", r.extra.Dir, "--node-id", r.extra.ID)
	if out, err := restore.CombinedOutput(); err != nil {
		r.violate("progress", "", "the backup can't be restored: %v: %s", err, out)
		return
	}
	r.checkAvailableDuring("a copy ran beside the cluster", func() {
		r.start(r.extra)
		if err := proctest.Until(recoverWait, r.copyStopped); err != nil {
			r.violate("progress", "", "%s is a copy of the cluster: %v", r.extra.ID, err)
		}
	})
	r.extra.Kill()
	r.extra.Wipe()
}

// copyStopped returns an error unless the copy reports that it is fenced because the original is running.
func (r *Run) copyStopped() error {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
	defer cancel()
	response, err := r.extra.Do(ctx, http.MethodGet, "/readyz", nil)
	if err != nil {
		return err
	}
	if response.Status == http.StatusOK || !strings.Contains(string(response.Body), "copy") {
		return fmt.Errorf("its readiness is %d %s", response.Status, response.Body)
	}
	return nil
}

// shareStore lets another cluster back up into the store of this one, and prune it.
func (r *Run) shareStore(p Planned) {
	store := "file://" + r.tb.TempDir()
	other := []*proctest.Node{r.other}
	r.start(r.other)
	defer func() {
		r.other.Kill()
		r.other.Wipe()
	}()
	r.other.WaitReady()
	r.note("%s, a cluster of its own, backs up into the same store", r.other.ID)
	for _, nodes := range [][]*proctest.Node{r.nodes, other, r.nodes, other} {
		if _, err := r.snipctl(nodes, "backup", "create", "--to", store); err != nil {
			r.violate("durability", "", "%v", err)
			return
		}
		time.Sleep(p.Hold)
	}
	if _, err := r.snipctl(other, "backup", "prune", "--keep", "1", "--to", store); err != nil {
		r.violate("durability", "", "%v", err)
		return
	}
	out, err := r.snipctl(r.nodes, "backup", "list", "--to", store, "-o", "json")
	if err != nil {
		r.violate("durability", "", "%v", err)
		return
	}
	var task wire.BackupTask
	if err := json.Unmarshal(out, &task); err != nil {
		r.tb.Fatalf("snipctl backup list: %v: %s", err, out)
	}
	left := map[string]int{}
	for _, b := range task.Backups {
		left[b.ClusterID]++
	}
	if len(left) != 2 || len(task.Backups) != 3 {
		r.violate("durability", "", "another cluster kept 1 of its 2 backups, and now the store has %v; want 1 and 2", left)
	}
}

// stop ends a node as an operator does.
func (r *Run) stop(n *proctest.Node) {
	r.note("SIGTERM to %s", n.ID)
	n.Signal(syscall.SIGTERM)
	if err := n.Wait(); err != nil {
		r.violate("process", "", "%s did not stop cleanly: %v", n.ID, err)
	}
	r.compareLog(n)
}

// connectionFlags returns the flags with which snipctl reaches some nodes as an administrator.
func connectionFlags(c *proctest.Cluster, nodes []*proctest.Node) []string {
	flags := []string{"--endpoints", strings.Join(proctest.URLs(nodes), ",")}
	if _, token := nodes[0].Credentials(); token != "" {
		flags = append(flags, "--certs-dir", c.CertsDir(), "--token", token)
	}
	return flags
}

// snipctl runs a command against some nodes.
func (r *Run) snipctl(nodes []*proctest.Node, args ...string) ([]byte, error) {
	wait := 2 * wholeWait
	if r.o.Duration > growing {
		wait = commandWait
	}
	ctx, cancel := context.WithTimeout(context.Background(), wait)
	defer cancel()
	all := append(connectionFlags(r.cluster, nodes), args...)
	cmd := exec.CommandContext(ctx, proctest.Binary(r.tb, "snipctl"), all...)
	var failure strings.Builder
	cmd.Stderr = &failure
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("snipctl %s: %w: %s", strings.Join(args, " "), err, failure.String())
	}
	return out, nil
}
