package cluster

import (
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
)

// newRestingCluster returns a cluster with the server's default hold, whose nodes check for rest at the given interval.
func newRestingCluster(t *testing.T, interval time.Duration, change func(*nodeOptions)) *testCluster {
	c := newTestCluster(t)
	c.opts = func(_ string, o *nodeOptions) {
		o.HoldForMembers = true
		o.PromoteAfter = time.Hour // a node that joins stays a learner, so the cluster can write without it
		o.TickInterval = 50 * time.Millisecond
		o.tuning.upkeepInterval = interval
		if change != nil {
			change(o)
		}
	}
	return c
}

// never is an interval at which upkeep doesn't run, so that the test makes the checks itself.
const never = time.Hour

// writeWaste writes more than leastWaste, and far less than a snapshot or the trailing log takes by default.
func (c *testCluster) writeWaste() {
	for range leastWaste>>19 + 2 {
		c.write("d", strings.Repeat("x", 512<<10))
	}
	c.write("d", "last")
}

// rest makes the checks of a whole rest, waits for an entry after the seal, and reports whether the node may shrink.
func rest(t *testing.T, r *shrinker) (ready bool) {
	t.Helper()
	for range restChecks + 1 {
		r.prepare(t.Context())
	}
	waitFor(t, "an entry after the seal", func() bool {
		applied, _ := r.snapshots.replica.state.Applied()
		return applied > r.sealed
	})
	return r.prepare(t.Context())
}

// waitUntilShrunk allows for a rest that has begun before the last writes, after which too little is left to free.
func (n *testNode) waitUntilShrunk(t *testing.T) {
	t.Helper()
	waitFor(t, "small log files", func() bool { return n.parts.Log.DiskBytes() < leastWaste })
}

func TestNodesAtRestGiveBackTheirLogs(t *testing.T) {
	c := newRestingCluster(t, 20*time.Millisecond, nil)
	c.three()
	c.writeWaste()
	for _, n := range c.running() {
		n.waitTitle(t, "last")
		n.waitUntilShrunk(t)
		last, _ := n.entries.LastIndex()
		if n.ProposedMs(last) == 0 {
			t.Error("the log has no command left, from which a new leader could take the time")
		}
	}
	c.write("d", "more")
	c.start("n4", 0, "n1").waitTitle(t, "more")
}

func TestANodeUnderWritesDoesNotShrink(t *testing.T) {
	c := newRestingCluster(t, never, nil)
	n := c.start("n1", 0)
	c.writeWaste()
	r := &shrinker{snapshots: n.snapshots}
	for range 2 * restChecks {
		c.write("d", strings.Repeat("x", quietBytes))
		if r.prepare(t.Context()) || r.sealed != 0 {
			t.Fatal("the log was sealed under writes")
		}
	}
	if !rest(t, r) {
		t.Fatal("the writes have ended, and the node doesn't shrink")
	}
	_, err := r.shrink(t.Context())
	must(t, err)
	if rest(t, r) {
		t.Error("the node shrinks again, with nothing to free")
	}
}

func TestADivergedNodeKeepsItsLog(t *testing.T) {
	c := newRestingCluster(t, never, nil)
	n := c.start("n1", 0)
	c.writeWaste()
	diverged := *n.snapshots
	diverged.diverged = func() error { return contract.ErrDiverged }
	if rest(t, &shrinker{snapshots: &diverged}) {
		t.Error("the node shrinks")
	}
}

func TestARestKeepsTheLogOfAMemberThatIsAway(t *testing.T) {
	for name, change := range map[string]func(*nodeOptions){
		"by default":                   nil,
		"with a trailing log of 1 MiB": func(o *nodeOptions) { o.HoldForMembers, o.TrailingBytes = false, 1<<20 },
	} {
		t.Run(name, func(t *testing.T) {
			c := newRestingCluster(t, never, change)
			leader := c.start("n1", 0)
			learner := c.start("n2", 0, "n1")
			c.write("d", "x")
			learner.waitTitle(t, "x")
			c.stop("n2")
			c.writeWaste()
			r := &shrinker{snapshots: leader.snapshots}
			if rest(t, r) {
				t.Fatal("the node shrinks while a member is away")
			}

			learner = c.start("n2", 0)
			learner.waitTitle(t, "last")
			if learner.snapshots.index() != 0 {
				t.Error("the member got a snapshot")
			}
			waitFor(t, "the member is past the seal", func() bool { return r.prepare(t.Context()) })
			_, err := r.shrink(t.Context())
			must(t, err)
			if got := leader.entries.Bytes(); got > 1<<20 {
				t.Errorf("the member is back, and the log has %d bytes", got)
			}
		})
	}
}

func TestARestKeepsTheLogOfBackups(t *testing.T) {
	c := newRestingCluster(t, never, func(o *nodeOptions) { o.HoldForArchiver = true })
	n := c.start("n1", 0)
	c.writeWaste()
	r := &shrinker{snapshots: n.snapshots}
	if rest(t, r) {
		t.Fatal("the node shrinks although nothing is archived")
	}
	unpin := n.LogHold().Pin(r.sealed)
	n.LogHold().NoteArchived(r.sealed + 1)
	if rest(t, r) {
		t.Fatal("the node shrinks although a backup has pinned the log")
	}
	unpin()
	if !rest(t, r) {
		t.Fatal("no backup needs the log, and the node doesn't shrink")
	}
	_, err := r.shrink(t.Context())
	must(t, err)
	n.waitUntilShrunk(t)
}

func TestARestKeepsATrailingLogThatIsWanted(t *testing.T) {
	const trailing = 4 << 20
	for name, isSet := range map[string]bool{"the operator has set it": true, "there are several shards": false} {
		t.Run(name, func(t *testing.T) {
			c := newRestingCluster(t, never, func(o *nodeOptions) {
				o.HoldForMembers = !isSet
				o.TrailingBytes = trailing
			})
			c.parts = func(_ string, p *Parts) { p.NeedsTrailingLog = func() bool { return !isSet } }
			n := c.start("n1", 0)
			c.writeWaste()
			c.writeWaste()
			r := &shrinker{snapshots: n.snapshots}
			if !rest(t, r) {
				t.Fatal("the log before the trailing part stays")
			}
			_, err := r.shrink(t.Context())
			must(t, err)
			if got := n.entries.Bytes(); got > trailing+quietBytes || got < trailing*3/4 {
				t.Errorf("the log has %d bytes, want nearly %d", got, trailing)
			}
			if rest(t, r) {
				t.Error("the node shrinks again, with nothing to free")
			}
		})
	}
}

// The disk has plenty of room, and the log is short.
func TestANodeAtRestReplacesASnapshotWithReplacedFiles(t *testing.T) {
	c := newRestingCluster(t, never, nil)
	c.parts = func(_ string, p *Parts) { p.StaleBytes = func(string) uint64 { return leastWaste } }
	n := c.start("n1", 0)
	c.write("d", "x")
	old, err := n.Snapshot(t.Context())
	must(t, err)
	r := &shrinker{snapshots: n.snapshots}
	if !rest(t, r) {
		t.Fatal("the replaced files stay")
	}
	index, err := r.shrink(t.Context())
	must(t, err)
	if index <= old {
		t.Errorf("the snapshot is still at %d", index)
	}
}

// The entries are deleted, but their files were kept for reuse. A restart forgets a seal, and leaves the same.
func TestANodeAtRestRemovesFilesWithoutEntries(t *testing.T) {
	c := newRestingCluster(t, never, func(o *nodeOptions) { o.TrailingBytes = 1 })
	n := c.start("n1", 0)
	c.writeWaste()
	_, err := n.Snapshot(t.Context())
	must(t, err)
	r := &shrinker{snapshots: n.snapshots}
	if !rest(t, r) {
		t.Fatalf("%d bytes of files stay for %d bytes of entries", n.parts.Log.DiskBytes(), n.entries.Bytes())
	}
	_, err = r.shrink(t.Context())
	must(t, err)
	n.waitUntilShrunk(t)
}
