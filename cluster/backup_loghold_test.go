package cluster

import (
	"fmt"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/cluster/internal/loghold"
	"github.com/snipdb/snipdb/cluster/status"
)

func newHoldingCluster(t *testing.T, forMembers, forArchiver bool) *testCluster {
	c := newShortLogCluster(t)
	shortLog := c.opts
	c.opts = func(id string, o *nodeOptions) {
		shortLog(id, o)
		o.HoldForMembers = forMembers
		o.HoldForArchiver = forArchiver
	}
	return c
}

func TestTheLogIsHeldForAMemberAcrossARestart(t *testing.T) {
	c := newHoldingCluster(t, true, false)
	leader := c.start("n1", 0)
	follower := c.start("n2", 0, "n1")
	c.write("d", "x")
	follower.waitTitle(t, "x")
	c.stop("n2")
	for i := range 5 {
		c.write("d", fmt.Sprint(i))
	}
	snapshot, err := leader.Snapshot(t.Context())
	must(t, err)
	c.stop("n1")
	leader = c.start("n1", 0)
	_, err = leader.snapshots.hold.Truncate(t.Context())
	must(t, err)

	follower = c.start("n2", 0)
	follower.waitTitle(t, "4")
	if follower.snapshots.index() != 0 {
		t.Error("the follower got a snapshot")
	}
	waitFor(t, "truncation without another snapshot", func() bool { return leader.OldestEntry() >= snapshot })
}

func TestAllMembersHoldTheLogForTheArchiver(t *testing.T) {
	c := newHoldingCluster(t, false, true)
	archiver := c.start("n1", 0)
	follower := c.start("n2", 0, "n1")
	for i := range 5 {
		c.write("d", fmt.Sprint(i))
	}
	follower.waitTitle(t, "4")
	snapshot, err := follower.Snapshot(t.Context())
	must(t, err)
	if oldest := follower.OldestEntry(); oldest != 1 {
		t.Fatalf("nothing is archived, and the log begins at %d", oldest)
	}
	archiver.LogHold().NoteArchived(snapshot - 3)
	waitFor(t, "truncation up to the archiver", func() bool { return follower.OldestEntry() == snapshot-3 })
}

func TestTheBackupNodeKeepsItsTurnIfItHasTheLog(t *testing.T) {
	nodes := []status.NodeStatus{
		{ID: "leader", Role: "leader", Reachable: true},
		{ID: "follower", Role: "follower", Reachable: true},
		{ID: "learner", Role: "learner", Reachable: true},
	}
	type member struct{ oldest, archived, backedUp uint64 }
	for _, c := range []struct {
		what, want string
		backups    []member
	}{
		{"it was elected", "leader", []member{{1, 50, 40}, {1, 50, 30}}},
		{"it has installed a snapshot", "follower", []member{{52, 0, 40}, {1, 50, 0}}},
		{"no log continues the archive", "leader", []member{{70, 50, 40}, {60, 50, 0}}},
		{"it has no schedule", "follower", []member{{0, 0, 40}, {1, 50, 30}}},
		{"a new learner lacks the log", "leader", []member{{1, 50, 40}, {1, 50, 0}, {60, 0, 0}}},
		{"the archive has reached its log", "learner", []member{{1, 59, 40}, {1, 50, 0}, {60, 0, 0}}},
	} {
		backups := make([]backupStatus, len(c.backups))
		for i, m := range c.backups {
			backups[i] = backupStatus{OldestEntry: m.oldest, BackedUp: m.backedUp}
			backups[i].Archived = m.archived
		}
		if got := backupNode(nodes[:len(backups)], backups); got != c.want {
			t.Errorf("%s: got %q, want %q", c.what, got, c.want)
		}
	}
}

func TestEntriesThatWereNeverCommittedAreNotHeld(t *testing.T) {
	for what, c := range map[string]struct {
		snapshotTerm  uint64
		deleted, want [2]uint64
	}{
		"committed entries":          {1, [2]uint64{1, 8}, [2]uint64{1, 12}},
		"a conflicting end":          {1, [2]uint64{10, 12}, [2]uint64{1, 9}},
		"a conflict with a snapshot": {2, [2]uint64{1, 8}, [2]uint64{9, 12}},
	} {
		d := newDisk(t)
		d.logs(1, 12, 1, raft.LogCommand)
		d.snapshot(8, c.snapshotTerm, 8)
		state, _ := d.guarded()
		store := &recordingSnapshots{SnapshotStore: d.parts.Snapshots}
		s := &snapshots{log: state.log, store: store, hold: loghold.New(loghold.Options{})}
		must(t, leaderLog{Log: s.log, snapshots: s}.DeleteRange(c.deleted[0], c.deleted[1]))
		first, _ := s.log.FirstIndex()
		last, _ := s.log.LastIndex()
		if got := [2]uint64{first, last}; got != c.want {
			t.Errorf("%s: the log has %v, want %v", what, got, c.want)
		}
	}
}

// The gate refuses a write unless the disk has room for it and for all writes in flight. So the log hold must leave
// room for the writes in flight too.
func TestTheHoldGivesWayToWritesInFlight(t *testing.T) {
	const threshold, inFlight = 100 << 20, 40 << 20
	c := newHoldingCluster(t, false, true)
	holding := c.opts
	c.opts = func(id string, o *nodeOptions) {
		holding(id, o)
		o.Admission.DiskLowBytes = threshold
		o.Admission.DiskFree = func() (uint64, uint64, error) { return threshold + 3*inFlight + 1<<20, 1 << 40, nil }
	}
	n := c.start("n1", 0)
	for i := range 5 {
		c.write("d", fmt.Sprint(i))
	}
	snapshot, err := n.Snapshot(t.Context())
	must(t, err)
	if oldest := n.OldestEntry(); oldest != 1 {
		t.Fatalf("the disk has room, and the log begins at %d", oldest)
	}
	must(t, n.gate.AcquireFor("", inFlight, false))
	defer n.gate.ReleaseFor("", inFlight)
	_, err = n.snapshots.hold.Truncate(t.Context())
	must(t, err)
	if oldest := n.OldestEntry(); oldest < snapshot {
		t.Errorf("the log is still held from %d on", oldest)
	}
}
