package cluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/raftlog"
)

// recover makes a stopped node a new cluster, and returns its id. A dry run comes first and changes
// nothing.
func (c *testCluster) recover(id string) string {
	c.t.Helper()
	n := c.nodes[id]
	before := n.sm.ClusterID()
	for _, dry := range []bool{true, false} {
		var out strings.Builder
		must(c.t, Recover(RecoverOptions{NodeID: id, DataDir: n.dir, DryRun: dry, Out: &out}, c.partsOf(n)))
		if strings.Contains(out.String(), "nothing was changed") != dry || dry && n.sm.ClusterID() != before {
			c.t.Errorf("dry run %v: cluster %s was %s, the output is\n%s", dry, n.sm.ClusterID(), before, &out)
		}
	}
	return n.sm.ClusterID()
}

// wantReplaced waits until a node has noticed that its cluster was replaced.
func wantReplaced(t *testing.T, n *testNode, by string) {
	t.Helper()
	eventually(t, n.id+" stops serving", func() error {
		if err := n.Ready(); !errors.Is(err, contract.ErrReplaced) || !strings.Contains(err.Error(), by) {
			return fmt.Errorf("ready: %v", err)
		}
		return nil
	})
	if _, err := n.Propose(t.Context(), put("d", "lost")); !errors.Is(err, contract.ErrReplaced) ||
		contract.Outcome(err) != contract.OutcomeNotApplied {
		t.Errorf("%s: a write: %v", n.id, err)
	}
	if err := n.readAt(t.Context(), contract.Local); !errors.Is(err, contract.ErrReplaced) {
		t.Errorf("%s: a read: %v", n.id, err)
	}
	eventually(t, n.id+" has decided", func() error {
		if _, err := n.CheckState(t.Context(), false); !errors.Is(err, contract.ErrReplaced) {
			return fmt.Errorf("a check: %v", err)
		}
		return nil
	})
	if got := strings.Join(n.LocalStatus().Errors, "; "); !strings.Contains(got, by) {
		t.Errorf("%s: its status says %q", n.id, got)
	}
}

// One of three nodes was recovered, twice. The other two come back. They are a majority, accept
// writes, and don't know the new cluster.
func TestMembersOfAReplacedClusterStopServing(t *testing.T) {
	c := newTestCluster(t)
	c.three()
	c.write("d", "x")
	survivor := c.follower()
	survivor.mustRead(t, linearizable)
	old, others := survivor.ClusterID(), c.others(survivor.id)
	for _, n := range c.running() {
		c.stop(n.id)
	}
	first := c.recover(survivor.id)
	second := c.recover(survivor.id)
	survivor.proxy.close()
	survivor.proxy = newProxy(t, c.net, survivor.id)
	for _, id := range others {
		c.start(id, 3, others...)
	}
	c.write("d", "forked")

	// The recovered node tells one of them, and that one tells the other.
	c.start(survivor.id, 3, survivor.id, others[0])
	for _, id := range others {
		wantReplaced(t, c.nodes[id], second)
	}
	if got := survivor.fencing.lineage(); !slices.Equal(got, []string{second, first, old}) {
		t.Errorf("its lineage is %v, want %v", got, []string{second, first, old})
	}
	c.write("d", "y")
	if got := survivor.Members(); len(got) != 1 {
		t.Errorf("its members are %v", got)
	}
	c.stop(survivor.id)
	c.startOfThree(survivor.id) // it ignores the others, which belong to an older cluster
	eventually(t, "it serves again", func() error { return survivor.Ready() })
	survivor.wantTitle(t, "y")

	// They remember it, even if they can ask nobody.
	c.stop(others[0])
	n := c.start(others[0], 0)
	wantReplaced(t, n, second)
	if n.replica.raft.Load() != nil {
		t.Error("it takes part in elections")
	}
	// With an empty directory it joins, although one join address is that of an old member.
	c.stop(others[0])
	c.wipe(others[0])
	n = c.start(others[0], 3, "n1", "n2", "n3")
	eventually(t, "it has joined and has everything", func() error {
		if got := n.sm.title("d"); got != "y" || n.ClusterID() != second {
			return fmt.Errorf("cluster %s, %q: %v", n.ClusterID(), got, n.Ready())
		}
		return n.Ready()
	})
	if got := n.fencing.lineage(); !slices.Equal(got, survivor.fencing.lineage()) {
		t.Errorf("the new member's lineage is %v", got)
	}

	// An operator may decide for the other node later, as its message says.
	c.stop(others[1])
	c.stop(survivor.id)
	c.stop(n.id)
	third := c.recover(others[1])
	c.start(others[1], 3, survivor.id)
	c.startOfThree(survivor.id, n.id)
	wantReplaced(t, survivor, third)
	wantReplaced(t, n, third)
	eventually(t, "it serves", func() error { return c.nodes[others[1]].Ready() })
	c.nodes[others[1]].wantTitle(t, "forked")
}

// Stores that fail at a step of a recovery.
type (
	failingSnapshots struct{ raft.SnapshotStore }
	failingDelete    struct{ raftlog.Store }
)

var errNoRoom = errors.New("no room")

func (failingSnapshots) Create(raft.SnapshotVersion, uint64, uint64, raft.Configuration, uint64, raft.Transport) (raft.SnapshotSink, error) {
	return nil, errNoRoom
}
func (failingDelete) DeleteRange(first, last uint64) error { return errNoRoom }

// A node whose recovery failed doesn't start until the recovery is repeated, also if its votes are
// lost.
func TestAFailedRecoveryMustBeRepeated(t *testing.T) {
	c := newTestCluster(t)
	n := c.start("n1", 0)
	c.write("d", "x")
	old := n.ClusterID()
	c.stop("n1")
	must(t, os.Remove(filepath.Join(n.dir, votesFile)))
	for step, fail := range []func(p *Parts){
		func(p *Parts) { p.Snapshots = failingSnapshots{p.Snapshots} },
		func(p *Parts) { p.Log = failingDelete{p.Log} },
	} {
		p := c.partsOf(n)
		fail(&p)
		if err := Recover(RecoverOptions{NodeID: "n1", DataDir: n.dir}, p); !errors.Is(err, errNoRoom) ||
			!strings.Contains(err.Error(), "run it again") {
			t.Fatalf("step %d: %v", step, err)
		}
		if _, err := c.open("n1", 0); !errors.Is(err, errRecovering) {
			t.Fatalf("step %d: starting the node: %v", step, err)
		}
	}
	id := c.recover("n1")
	c.start("n1", 0)
	c.allReady()
	if got := n.fencing.lineage(); !slices.Equal(got, []string{id, old}) || n.sm.title("d") != "x" {
		t.Errorf("lineage %v, title %q", got, n.sm.title("d"))
	}
	c.write("d", "y")
}

// Clients remember the indexes of the old cluster, and those of an earlier recovery from the same data.
func TestIndexAfter(t *testing.T) {
	const year = 365 * 24 * time.Hour
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	first := indexAfter(1000, now)
	if again := indexAfter(1000, now.Add(time.Minute)); again < first+1e6 {
		t.Errorf("after a minute, it begins at %d instead of %d", again, first)
	}
	for _, row := range []struct {
		what string
		now  time.Time
	}{
		{"now", now}, {"the clock is at the beginning", time.Unix(0, 0)}, {"before that", time.Unix(-5, 0)},
		{"200 years ahead", now.Add(200 * year)},
	} {
		for _, end := range []uint64{1, 1 << 30, first + 1e9} {
			if got := indexAfter(end, row.now); got < end+1e12 || got >= 1<<52+1<<41 {
				t.Errorf("%s: %d after %d", row.what, got, end)
			}
		}
	}
}
