package cluster

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/cluster/raftlog"
)

// sender sends a leader's requests again, or late, at a moment that the test chooses.
type sender struct {
	t         *testing.T
	leader    *testNode
	to        raft.Server
	header    raft.RPCHeader
	term      uint64
	transport *transport
}

func newSender(t *testing.T, leader, follower *testNode) *sender {
	t.Helper()
	unused, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	self, _ := leader.replica.server(leader.id)
	s := &sender{
		t:         t,
		leader:    leader,
		header:    timeoutNowRequest(leader.id, string(self.Address)).RPCHeader,
		term:      leader.replica.term(),
		transport: newTransport(streams{Listener: unused, endpoint: leader.endpoint, nodeID: leader.id}, patient()),
	}
	s.to, _ = leader.replica.server(follower.id)
	t.Cleanup(func() { _ = s.transport.Close() })
	return s
}

// patient returns the options of a transport whose requests don't time out on a busy machine.
func patient() transportOptions {
	o := testTransport()
	o.Timeout = waitLimit
	o.InstallStallTimeout = waitLimit
	return o
}

// entries returns a request with the leader's entries after one index, up to another.
func (s *sender) entries(after, end uint64) *raft.AppendEntriesRequest {
	request := &raft.AppendEntriesRequest{
		RPCHeader: s.header, Term: s.term, PrevLogEntry: after, PrevLogTerm: s.leader.replica.entry(after).Term,
	}
	for index := after + 1; index <= end; index++ {
		request.Entries = append(request.Entries, s.leader.replica.entry(index))
	}
	return request
}

// append sends a request, and reports whether the follower has accepted it.
func (s *sender) append(request *raft.AppendEntriesRequest) bool {
	s.t.Helper()
	var response raft.AppendEntriesResponse
	must(s.t, s.transport.NetworkTransport.AppendEntries(s.to.ID, s.to.Address, request, &response))
	return response.Success
}

// snapshot sends the leader's newest snapshot, which the follower must accept.
func (s *sender) snapshot() {
	s.t.Helper()
	store := s.leader.parts.Snapshots
	meta, data, err := store.Open(mustNewest(s.t, store).ID)
	must(s.t, err)
	defer data.Close()
	request := &raft.InstallSnapshotRequest{
		RPCHeader:          s.header,
		SnapshotVersion:    meta.Version,
		Term:               s.term,
		LastLogIndex:       meta.Index,
		LastLogTerm:        meta.Term,
		Size:               meta.Size,
		Configuration:      raft.EncodeConfiguration(meta.Configuration),
		ConfigurationIndex: meta.ConfigurationIndex,
	}
	var response raft.InstallSnapshotResponse
	must(s.t, s.transport.InstallSnapshot(s.to.ID, s.to.Address, request, &response, data))
	if !response.Success {
		s.t.Fatal("the snapshot is refused")
	}
}

// cutOffLearner returns a leader and a learner that it can't reach, and the index at which the learner's log ends.
func cutOffLearner(t *testing.T) (c *testCluster, leader, learner *testNode, end uint64) {
	t.Helper()
	c, leader, learner = leaderAndLearner(t, waitLimit)
	leader.waitForAddresses(t)
	c.write("d", "x")
	learner.waitTitle(t, "x")
	c.net.isolate(learner.id, true)
	return c, leader, learner, learner.replica.raft.Load().LastIndex()
}

// changeMembers commits a change of the membership, and returns its index.
func changeMembers(t *testing.T, change raft.IndexFuture) uint64 {
	t.Helper()
	must(t, change.Error())
	return change.Index()
}

// The leader has missed the response to an append, and sends a snapshot from before that append's last entry.
func TestANeedlessSnapshotKeepsTheMembership(t *testing.T) {
	c, leader, learner, end := cutOffLearner(t)
	c.write("d", "in the snapshot")
	_, err := leader.Snapshot(t.Context())
	must(t, err)
	added := changeMembers(t, leader.replica.raft.Load().AddNonvoter("n3", "n3@127.0.0.1:1", 0, 0))
	late := newSender(t, leader, learner)
	must(t, leader.stopRaft())
	c.net.isolate(learner.id, false)

	if !late.append(late.entries(end, added)) {
		t.Fatal("the entries are refused")
	}
	late.snapshot()
	if _, member := learner.replica.server("n3"); !member {
		t.Error("the learner has forgotten the member that was added after the snapshot")
	}
}

// An append has timed out, and arrives after the snapshot that the leader has sent since.
func TestALateAppendKeepsTheSnapshotsMembership(t *testing.T) {
	c, leader, learner, end := cutOffLearner(t)
	added := changeMembers(t, leader.replica.raft.Load().AddNonvoter("n3", "n3@127.0.0.1:1", 0, 0))
	changeMembers(t, leader.replica.raft.Load().RemoveServer("n3", 0, 0))
	c.write("d", "in the snapshot")
	_, err := leader.Snapshot(t.Context())
	must(t, err)
	late := newSender(t, leader, learner)
	must(t, leader.stopRaft())
	c.net.isolate(learner.id, false)

	late.snapshot()
	learner.wantTitle(t, "in the snapshot")
	late.append(late.entries(end, added))
	if _, member := learner.replica.server("n3"); member {
		t.Error("the learner has a member again that was removed before the snapshot")
	}
}

func TestASnapshotEndsACandidacy(t *testing.T) {
	c := newTestCluster(t)
	c.opts = func(_ string, o *nodeOptions) { o.useDefaultTimers() }
	c.three()
	leader, behind := c.leader(), c.follower()
	leader.waitForAddresses(t)
	c.net.isolate(behind.id, true)
	c.write("d", "in the snapshot")
	leader = c.leader(behind.id)
	_, err := leader.Snapshot(t.Context())
	must(t, err)
	late := newSender(t, leader, behind)
	for _, id := range c.others(behind.id) {
		must(t, c.nodes[id].stopRaft())
	}
	instance := behind.replica.raft.Load()
	waitFor(t, "it is a candidate", func() bool { return instance.State() == raft.Candidate })
	behind.slowLibrary()

	c.net.connect(leader, behind)
	late.snapshot()
	if state := instance.State(); state != raft.Follower {
		t.Errorf("after the snapshot, the node is a %v", state)
	}
}

// A former leader's uncommitted entries reach beyond the snapshot that it gets. The library never drops them, so the
// node must ask for the restart that does.
func TestALogThatConflictsWithTheSnapshotIsNoticed(t *testing.T) {
	c := newTestCluster(t)
	var fatal atomic.Bool
	c.opts = func(id string, o *nodeOptions) {
		o.useLongTimers()
		o.Fatal = func(error) { fatal.Store(true) }
		if id != "n1" {
			o.TrailingBytes = 1
		}
	}
	c.three()
	old, next := c.nodes["n1"], c.nodes["n2"]
	if leader := c.leader(); leader != old {
		must(t, leader.TransferLeadership(t.Context(), old.id))
	}
	old.waitForAddresses(t)
	c.write("d", "before")
	for _, n := range c.running() {
		n.waitTitle(t, "before")
	}
	_, err := old.Snapshot(t.Context()) // from now on, it keeps a trailing log
	must(t, err)

	c.net.isolate(old.id, true)
	instance := old.replica.raft.Load()
	const uncommitted = 60
	end := instance.LastIndex() + uncommitted
	for range uncommitted {
		instance.Barrier(0)
	}
	waitFor(t, "the log is long", func() bool { return instance.LastIndex() >= end })
	next.replica.standForElection(t.Context(), next.roster.self.RaftAddr, waitLimit)
	c.leader(old.id)
	for range 10 {
		_, err = next.Propose(t.Context(), put("d", "in the snapshot"))
		must(t, err)
	}
	_, err = next.Snapshot(t.Context())
	must(t, err)
	_, err = next.Propose(t.Context(), put("d", "after"))
	must(t, err)

	c.net.isolate(old.id, false)
	waitFor(t, "it catches up, or asks for a restart",
		func() bool { return fatal.Load() || old.sm.title("d") == "after" })
	c.kill(next) // or the cleanup would wait, as in TestFiveVotersElectOneSuccessor
}

// stalledRead delays the return of one read from a log, as a slow disk or a busy machine may.
type stalledRead struct {
	raftlog.Store
	// index is that of the entry whose read stalls. The read sets it to 0.
	index   *atomic.Uint64
	release <-chan struct{}
}

func (s stalledRead) GetLog(index uint64, entry *raft.Log) error {
	err := s.Store.GetLog(index, entry)
	if s.index.CompareAndSwap(index, 0) {
		<-s.release
	}
	return err
}

// connect restores both directions between two nodes.
func (w *network) connect(a, b *testNode) {
	w.block(a, b, false)
	w.block(b, a, false)
}

// A leader stalls while it reads an uncommitted write for a learner. Meanwhile another leader replaces its log.
func TestAFormerLeaderSendsNoMixedEntries(t *testing.T) {
	c := newTestCluster(t)
	stallAt := map[string]*atomic.Uint64{"n1": {}, "n2": {}, "n3": {}, "n4": {}}
	released := make(chan struct{})
	release := sync.OnceFunc(func() { close(released) })
	t.Cleanup(release)
	c.parts = func(id string, p *Parts) { p.Log = stalledRead{p.Log, stallAt[id], released} }
	c.opts = func(id string, o *nodeOptions) {
		o.Learner = id == "n4"
		o.useLongTimers()
	}
	c.three()
	learner := c.start("n4", 0, "n1")
	c.voters("n1,n2,n3", "n4")
	old := c.leader()
	next, third := c.nodes[c.others(old.id)[0]], c.nodes[c.others(old.id)[1]]
	old.waitForAddresses(t)
	c.write("d", "acknowledged")
	for _, n := range c.running() {
		n.waitTitle(t, "acknowledged")
	}
	last := func(n *testNode) uint64 { return n.replica.raft.Load().LastIndex() }
	const filler = 2 * logCacheEntries // more entries than a request or the cache holds
	fill := func(n *testNode) {
		for range filler {
			n.replica.raft.Load().Barrier(0)
		}
	}

	c.net.isolate(old.id, true)
	c.net.isolate(learner.id, true)
	lost := last(old) + 1
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go func() { _, _ = old.Propose(ctx, put("d", "never committed")) }()
	waitFor(t, "the write is stored", func() bool { return last(old) >= lost })
	fill(old)
	waitFor(t, "the log is long", func() bool { return last(old) >= lost+filler })
	stallAt[old.id].Store(lost)
	c.net.connect(old, learner)
	waitFor(t, "the read stalls", func() bool { return stallAt[old.id].Load() == 0 })
	cancel()

	next.replica.standForElection(t.Context(), next.roster.self.RaftAddr, waitLimit)
	c.leader(old.id)
	fill(next)
	_, err := next.Propose(t.Context(), put("other", "x"))
	must(t, err)
	c.net.connect(old, next)
	waitFor(t, "the log is replaced", func() bool { return old.sm.title("other") == "x" })
	release()
	must(t, old.stopRaft()) // Raft waits for the goroutine that has stalled

	// The learner meets a later leader, which compares only the end of the learner's log.
	must(t, next.TransferLeadership(t.Context(), third.id))
	c.net.isolate(learner.id, false)
	_, err = c.leader(old.id, next.id).Propose(t.Context(), put("end", "x"))
	must(t, err)
	waitFor(t, "the learner has caught up", func() bool { return learner.sm.title("end") == "x" })
	learner.wantTitle(t, "acknowledged")
	c.kill(third) // or the cleanup would wait, as in TestFiveVotersElectOneSuccessor
}

// A former leader may hold a snapshot of a later term, which its follower would store without raising its own term.
func TestAFormerLeaderSendsNoSnapshot(t *testing.T) {
	o := testTransport()
	o.Term = func() uint64 { return 3 }
	former := newTransport(startStreams(t, "n1", "c1", "127.0.0.1:0"), o)
	defer func() { _ = former.Close() }()
	request := &raft.InstallSnapshotRequest{Term: 2, LastLogTerm: 3}
	if err := former.InstallSnapshot("n2", "", request, nil, nil); !errors.Is(err, raft.ErrLeadershipLost) {
		t.Errorf("sending the snapshot: %v", err)
	}
}
