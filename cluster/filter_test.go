package cluster

import (
	"fmt"
	"log/slog"
	"reflect"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/cluster/raftlog"
)

// The log has the entries 164 to 183 of term 2. Raft alone would refuse each request that begins before them.
func TestLogIsJoinedToTheSnapshot(t *testing.T) {
	inner := openTestLog(t, t.TempDir())
	for i := uint64(164); i <= 183; i++ {
		must(t, inner.StoreLog(&raft.Log{Index: i, Term: 2, Type: raft.LogNoop}))
	}
	logs, err := raftlog.Open(inner, raftlog.Options{Fatal: func(err error) { t.Error(err) }})
	must(t, err)
	for _, c := range []struct {
		name                   string
		snapshot, snapshotTerm uint64
		applied                uint64
		prev, prevTerm         uint64
		// The request has three entries. Raft must get it unchanged, or without a previous entry and with wantLeft.
		joined   bool
		wantLeft int
	}{
		{"after the snapshot's last entry", 163, 2, 163, 163, 2, true, 3},
		{"the same with a newer state", 163, 2, 170, 163, 2, true, 3},
		{"another term", 163, 2, 163, 163, 1, false, 3},
		{"a snapshot that isn't restored yet", 163, 2, 162, 163, 2, false, 3},
		{"across the snapshot's end", 163, 2, 163, 161, 2, true, 1},
		{"the same in another term", 163, 2, 163, 161, 1, false, 3},
		{"within the snapshot", 163, 2, 163, 150, 2, true, 0},
		{"from the first entry on", 163, 2, 163, 0, 0, true, 0},
		{"within the log", 163, 2, 163, 170, 2, false, 3},
		{"after the log's last entry", 163, 2, 163, 183, 2, false, 3},
		{"beyond the log", 163, 2, 163, 190, 2, false, 3},
		{"a trailing log", 164, 2, 164, 162, 2, true, 2},
		{"within a trailing log", 170, 2, 170, 165, 2, true, 0},
		{"a trailing log, and another term at the snapshot", 164, 2, 164, 162, 1, false, 3},
		{"after a log that ends before the snapshot", 190, 2, 190, 183, 2, true, 0},
		{"the same before the snapshot is restored", 190, 2, 183, 183, 2, false, 3},
		{"across the end of such a snapshot", 184, 2, 184, 183, 2, false, 3},
		{"within a log that conflicts with the snapshot", 170, 3, 170, 161, 2, false, 3},
		{"across the end of a snapshot that conflicts", 164, 3, 164, 162, 3, false, 3},
		{"a gap between the snapshot and the log", 160, 2, 170, 161, 2, false, 3},
	} {
		snaps := raft.NewInmemSnapshotStore()
		sink, err := snaps.Create(raft.SnapshotVersionMax, c.snapshot, c.snapshotTerm, raft.Configuration{}, 1, nil)
		must(t, err)
		must(t, sink.Close())
		f := &requestFilter{log: slog.New(slog.DiscardHandler), entries: logs, snapshots: snaps}
		a := &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: c.prev, PrevLogTerm: c.prevTerm, LeaderCommitIndex: 180}
		for i := range uint64(3) {
			a.Entries = append(a.Entries, &raft.Log{Index: c.prev + 1 + i, Term: c.prevTerm})
		}
		want := *a
		if c.joined {
			want.PrevLogEntry, want.PrevLogTerm = 0, 0
			want.Entries = a.Entries[3-c.wantLeft:]
		}
		if c.wantLeft == 0 {
			want.Entries = nil
			want.LeaderCommitIndex = 0
		}
		f.joinAt(c.applied, a)
		if !reflect.DeepEqual(*a, want) {
			t.Errorf("%s: Raft gets %+v, want %+v", c.name, *a, want)
		}
	}
}

// The follower stores an append, and has truncated its log by the time that the leader repeats the request.
func TestAFollowerAcceptsEntriesThatItsSnapshotHasReplaced(t *testing.T) {
	c := newTestCluster(t)
	c.opts = func(id string, o *nodeOptions) {
		o.useDefaultTimers()
		o.Learner = id == "n2"
		if o.Learner {
			o.TrailingBytes = 1
			o.HoldForMembers = false
		}
	}
	leader := c.start("n1", 1)
	follower := c.start("n2", 0, "n1")
	for i := range 20 {
		c.write("d", fmt.Sprint(i))
	}
	follower.waitTitle(t, "19")
	_, err := follower.Snapshot(t.Context())
	must(t, err)
	const truncated = 10
	waitFor(t, "the follower has truncated its log", func() bool {
		first, err := follower.entries.FirstIndex()
		return err == nil && first > truncated
	})
	last := c.write("d", "last")
	follower.waitTitle(t, "last")

	sender := newSender(t, leader, follower)
	for _, end := range []uint64{truncated, last.GetIndex()} {
		if !sender.append(sender.entries(5, end)) {
			t.Errorf("the entries up to %d are refused", end)
		}
	}
	c.write("d", "after")
	follower.waitTitle(t, "after")
}

// If this test fails after an update of the library, a part of joinToSnapshot may no longer be needed.
func TestRaftIgnoresTheSnapshotWhenItChecksThePreviousEntry(t *testing.T) {
	for _, term := range []uint64{2, 3} { // the same entries, and others
		log := raft.NewInmemStore()
		for i := uint64(164); i <= 183; i++ {
			must(t, log.StoreLog(&raft.Log{Index: i, Term: 2, Type: raft.LogNoop}))
		}
		addr, trans := raft.NewInmemTransport("f")
		_, leader := raft.NewInmemTransport("l")
		leader.Connect(addr, trans)
		servers := raft.Configuration{Servers: []raft.Server{
			{ID: "f", Address: addr},
			{ID: "l", Address: leader.LocalAddr()},
		}}
		snaps := raft.NewInmemSnapshotStore()
		sink, err := snaps.Create(raft.SnapshotVersionMax, 163, 2, servers, 1, trans)
		must(t, err)
		must(t, sink.Close())
		conf := raft.DefaultConfig()
		conf.LocalID = "f"
		conf.Logger = newRaftLogger(slog.New(slog.DiscardHandler))
		conf.NoSnapshotRestoreOnStart = true
		r, err := raft.NewRaft(conf, newMachine(), log, raft.NewInmemStore(), snaps, trans)
		must(t, err)
		ask := func(prev uint64) bool {
			request := &raft.AppendEntriesRequest{
				ProtocolVersion: raft.ProtocolVersionMax,
				ID:              []byte("l"),
				Addr:            []byte(leader.LocalAddr()),
				Term:            3,
				PrevLogEntry:    prev,
				Entries:         []*raft.Log{{Index: 164, Term: term, Type: raft.LogNoop}},
			}
			if prev > 0 {
				request.PrevLogTerm = 2
			}
			var response raft.AppendEntriesResponse
			must(t, leader.AppendEntries("f", addr, request, &response))
			return response.Success
		}
		if ask(163) {
			t.Error("the library found the previous entry in its snapshot")
		}
		if !ask(0) {
			t.Error("a request without a previous entry is refused")
		}
		if last, _ := log.LastIndex(); last != map[uint64]uint64{2: 183, 3: 164}[term] {
			t.Errorf("entries of term %d: the log ends at %d", term, last)
		}
		if err := r.Shutdown().Error(); err != nil {
			t.Error(err)
		}
		_ = leader.Close()
	}
}
