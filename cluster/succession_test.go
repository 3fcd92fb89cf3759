package cluster

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"
)

// useLongTimers makes the timeouts longer than any wait of a test.
func (o *Options) useLongTimers() {
	o.HeartbeatTimeout = 4 * waitLimit
	o.ElectionTimeout = 4 * waitLimit
}

// withLongTimers starts three nodes that use them.
func withLongTimers(t *testing.T) *testCluster {
	t.Helper()
	c := newTestCluster(t)
	c.opts = func(_ string, o *nodeOptions) { o.useLongTimers() }
	c.three()
	return c
}

// fiveWithLongTimers starts five.
func fiveWithLongTimers(t *testing.T) *testCluster {
	t.Helper()
	c := newTestCluster(t)
	c.opts = func(_ string, o *nodeOptions) { o.useLongTimers() }
	ids := []string{"n1", "n2", "n3", "n4", "n5"}
	for _, id := range ids {
		c.start(id, len(ids), ids...)
	}
	c.allReady()
	return c
}

// kill makes a leader look as if its process had ended: its port refuses connections, and its own are closed. First it
// waits for the leader's own entries. One that reached a follower late could make that follower refuse the successor,
// and the long timers would not end before the test. TestTheLibraryElectsIfTheSuccessorIsRefused has that case.
func (c *testCluster) kill(n *testNode) {
	c.t.Helper()
	n.waitForAddresses(c.t)
	for _, other := range c.running() {
		if other.Leader().ID == n.id {
			waitFor(c.t, other.id+" has the leader's log", func() bool {
				return other.replica.raft.Load().LastIndex() >= n.replica.raft.Load().LastIndex()
			})
		}
	}
	n.proxy.close()
	c.net.isolate(n.id, true)
}

func TestAKilledLeaderIsReplacedAtOnce_Race(t *testing.T) {
	c := withLongTimers(t)
	old := c.leader()
	term := old.replica.term()
	c.kill(old)
	if next := c.leader(old.id); next.replica.term() != term+1 {
		t.Errorf("the leader of term %d was succeeded in term %d", term, next.replica.term())
	}
}

// Two voters are gone, and the three others are just a majority.
func TestFiveVotersElectOneSuccessor(t *testing.T) {
	c := fiveWithLongTimers(t)
	first := c.leader()
	term := first.replica.term()
	c.kill(first)
	second := c.leader(first.id)
	for _, id := range c.others(first.id) {
		waitFor(t, id+" follows", func() bool { return c.nodes[id].Leader().ID == second.id })
	}
	c.kill(second)
	third := c.leader(first.id, second.id)
	if third.replica.term() != term+2 {
		t.Errorf("two elections led from term %d to %d", term, third.replica.term())
	}
	// In the cleanup, a leader without a majority would wait for a successor until its long election timeout.
	c.kill(third)
}

// silence makes a node look frozen: its port accepts connections, and nothing answers them.
func (c *testCluster) silence(n *testNode) {
	c.t.Helper()
	mute, err := net.Listen("tcp", "127.0.0.1:0")
	must(c.t, err)
	c.t.Cleanup(func() { _ = mute.Close() })
	c.stop(n.id)
	n.proxy.setTarget(mute.Addr().String())
}

// A question that waits for the silent voter can't end before pollTimeout. So one quicker answer proves that it doesn't
// wait, however busy the machine is during the other attempts.
func TestDecisionsByMajorityDoNotWaitForASilentVoter(t *testing.T) {
	c := fiveWithLongTimers(t)
	leader := c.leader()
	followers := c.others(leader.id)
	follower := c.nodes[followers[0]]
	leader.waitForAddresses(t)
	c.silence(c.nodes[followers[3]])
	ctx, cancel := context.WithTimeout(t.Context(), 10*waitLimit)
	defer cancel()
	for name, decide := range map[string]func(){
		"who succeeds":      func() { follower.succession.isSuccessor(ctx, leader.id, &candidacy{}) },
		"may a voter go":    func() { _ = leader.membership.checkQuorumWithout(ctx, follower.id, false) },
		"may one take over": func() { _ = leader.membership.awaitCatchUp(ctx, leader.replica.otherVoters()) },
		"is the time known": func() {
			leader.clock.compared.Store(false)
			leader.leadership.compareClockOnce(ctx)
		},
	} {
		waitFor(t, name, func() bool {
			begun := time.Now()
			decide()
			return time.Since(begun) < pollTimeout
		})
	}

	c.kill(leader)
	c.kill(c.leader(leader.id)) // or the cleanup would wait, as in TestFiveVotersElectOneSuccessor
}

// Closed connections alone prove nothing. A proxy or a firewall may close them while the leader is well.
func TestALeaderWhosePortIsOpenKeepsItsLease(t *testing.T) {
	c := withLongTimers(t)
	leader, follower := c.leader(), c.follower()
	_, at := follower.replica.otherLeader()
	c.net.isolate(leader.id, true)
	waitFor(t, "the follower notices", func() bool { return follower.replica.silence.read().hungUp })
	if follower.succession.refusesConnections(t.Context(), at, waitLimit) {
		t.Error("a port that accepts connections counts as closed")
	}
	if loss := follower.replica.silence.lossIn(follower.replica.term()); loss != nil {
		t.Errorf("the follower has lost its leader: %+v", loss)
	}
}

// slowLibrary lengthens the library's own timers, so that only succession can start an election.
func (n *testNode) slowLibrary() {
	n.timers.mu.Lock()
	n.timers.o.useLongTimers()
	n.timers.mu.Unlock()
	n.timers.update()
}

// restoreLibrary undoes slowLibrary.
func (n *testNode) restoreLibrary() {
	n.timers.mu.Lock()
	n.timers.o.HeartbeatTimeout = n.o.HeartbeatTimeout
	n.timers.o.ElectionTimeout = n.o.ElectionTimeout
	n.timers.mu.Unlock()
	n.timers.update()
}

// The follower with the lower id lacks an entry. If it stood, the other would refuse it, and nobody would stand again.
func TestTheLongestLogSucceedsASilentLeader_Race(t *testing.T) {
	c := newTestCluster(t)
	c.opts = func(_ string, o *nodeOptions) { o.useDefaultTimers() }
	c.three()
	old := c.leader()
	term := old.replica.term()
	followers := c.others(old.id)
	short, long := c.nodes[followers[0]], c.nodes[followers[1]]
	short.slowLibrary()
	long.slowLibrary()
	c.net.block(old, short, true)
	c.write("d", "x")

	// One follower is no majority.
	waitFor(t, "it has lost the leader", func() bool { return short.replica.silence.lossIn(term) != nil })
	if successor, _ := short.succession.isSuccessor(t.Context(), old.id, short.replica.silence.lossIn(term)); successor {
		t.Error("one follower deposes the leader")
	}

	c.net.isolate(old.id, true)
	waitFor(t, "the longest log leads", long.replica.leads)
	if long.replica.term() != term+1 {
		t.Errorf("the leader of term %d was succeeded in term %d", term, long.replica.term())
	}
}

// The leader's last entry reaches one follower just after that follower has reported its log. So the other one stands,
// and is refused. The entry may have been committed, and must survive.
func TestTheLibraryElectsIfTheSuccessorIsRefused_Race(t *testing.T) {
	c, held, _ := hangingDisks(t, &logSearch{}, waitLimit)
	old := c.leader()
	old.waitForAddresses(t)
	term := old.replica.term()
	followers := c.others(old.id)
	short, long := c.nodes[followers[0]], c.nodes[followers[1]]
	short.slowLibrary()
	long.slowLibrary()
	c.net.block(old, short, true)
	waitFor(t, "it has lost the leader", func() bool { return short.replica.silence.lossIn(term) != nil })
	before := *short.replica.silence.lossIn(term)
	before.Stands = false

	// While the follower stores the entry, it doesn't renew its report. So the test can set the one from before.
	held[long.id].set(true)
	go func() { _, _ = old.Propose(t.Context(), put("d", "late")) }()
	waitFor(t, "the entry arrives", func() bool { return long.disk.waiting() > 0 })
	old.proxy.close()
	c.net.isolate(old.id, true)
	waitFor(t, "the shorter log stands", func() bool {
		long.replica.silence.noteLoss(long.replica.silence.read(), &before)
		return short.replica.term() > term
	})
	held[long.id].set(false)
	waitFor(t, "the request for a vote arrives", func() bool { return long.replica.term() > term })

	short.restoreLibrary()
	long.restoreLibrary()
	if next := c.leader(old.id); next != long || next.replica.term() < term+2 {
		t.Errorf("%s leads in term %d, after term %d; the longest log is %s's",
			next.id, next.replica.term(), term, long.id)
	}
	c.write("after", "x")
	waitFor(t, "the follower has the late entry", func() bool { return short.sm.title("d") == "late" })
}

func TestTheLogDecidesWhoStands(t *testing.T) {
	for name, row := range map[string]struct{ better, worse candidacy }{
		"a later term beats a longer log": {candidacy{LastTerm: 3, LastIndex: 5}, candidacy{LastTerm: 2, LastIndex: 9}},
		"a low disk beats a filling one":  {candidacy{Handicap: handicapDiskLow}, candidacy{Handicap: handicapMayFillDisk}},
		"a longer log beats a handicap":   {candidacy{LastIndex: 6, Handicap: handicapDiskLow}, candidacy{LastIndex: 5}},
		"of equal logs, the applied one":  {candidacy{LastIndex: 5}, candidacy{LastIndex: 5, Handicap: handicapBacklog}},
	} {
		if row.better.compare(&row.worse) <= 0 || row.worse.compare(&row.better) >= 0 {
			t.Error(name)
		}
	}
}

func TestAFollowerBlamesNoLeaderForItsOwnDisk(t *testing.T) {
	s := &leaderSilence{}
	s.setDeaf(true)
	s.since = time.Now().Add(-time.Hour)
	if length := s.read().length; length != 0 {
		t.Errorf("while Raft is busy: %v of silence", length)
	}
	s.setDeaf(false)
	if length := s.read().length; length >= time.Hour {
		t.Errorf("afterwards: %v of silence", length)
	}
}

func TestALeaderThatIsHeardAgainIsNotLost(t *testing.T) {
	s := &leaderSilence{}
	own := &candidacy{Term: 7}
	before := s.read()
	s.heard(7)
	if s.noteLoss(before, own) {
		t.Error("a request during the check doesn't count")
	}
	s.noteLoss(s.read(), own)
	s.heard(7)
	if s.lossIn(7) != nil {
		t.Error("a request after the loss doesn't count")
	}
}

func TestTheSilenceLimitFollowsTheHeartbeats(t *testing.T) {
	const ms = time.Millisecond
	o := DefaultOptions()
	s := &leaderSilence{}
	now := time.Now()
	for _, step := range []struct {
		name       string
		term       uint64
		heartbeats int
		gap, want  time.Duration
	}{
		{"a first heartbeat", 1, 1, 0, 500 * ms},
		{"a near leader", 1, 10, 300 * ms, 500 * ms},
		{"a lost packet", 1, 1, 540 * ms, 900 * ms},
		{"a long outage", 1, 1, time.Hour, 1250 * ms},
		{"a quiet minute", 1, 267, 225 * ms, 500 * ms},
		{"a new leader", 2, 1, 3000 * ms, 500 * ms},
		{"that leader is far", 2, 10, 600 * ms, 1000 * ms},
	} {
		for range step.heartbeats {
			now = now.Add(step.gap)
			s.noteHeartbeat(step.term, now, o.HeartbeatTimeout/2)
		}
		if got := o.silenceLimit(s.read().longestGap); got != step.want {
			t.Errorf("after %s: the limit is %v, want %v", step.name, got, step.want)
		}
	}
}

// The lease and the library's timers are longer than the test, so only the silence limit can end the term.
func TestASilentLeaderIsSucceededBeforeItsLeaseEnds(t *testing.T) {
	c := withLongTimers(t)
	old := c.leader()
	old.waitForAddresses(t)
	term := old.replica.term()
	last := c.write("d", "x").GetIndex()
	for _, id := range c.others(old.id) {
		waitFor(t, id+" has the log", func() bool { return c.nodes[id].replica.raft.Load().LastIndex() >= last })
	}
	c.net.isolate(old.id, true)
	waitFor(t, "a follower stands", func() bool {
		for _, id := range c.others(old.id) {
			if c.nodes[id].replica.term() > term {
				return true
			}
			c.nodes[id].replica.silence.pretend(old.o.HeartbeatTimeout / 3)
		}
		return false
	})
	c.net.isolate(old.id, false) // or the cleanup would wait, as in TestFiveVotersElectOneSuccessor
}

// pretend sets the length of the silence, and wakes succession.
func (s *leaderSilence) pretend(length time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.since = time.Now().Add(-length)
	select {
	case s.streamClosed <- struct{}{}:
	default:
	}
}

// An election on slow disks gets more time, and the next one doesn't inherit it.
func TestASlowVoteLengthensOnlyItsOwnElection(t *testing.T) {
	c := newTestCluster(t)
	c.three()
	n := c.follower()
	timeout := func() time.Duration { return n.replica.raft.Load().ReloadableConfig().ElectionTimeout }
	c.net.isolate(n.id, true)
	eventually(t, "the timeout grows", func() error {
		n.timers.wroteVote(time.Second)
		if timeout() != electionWrites*time.Second {
			return errors.New(timeout().String())
		}
		return nil
	})
	c.net.isolate(n.id, false)
	waitFor(t, "it shrinks again", func() bool { return timeout() == n.o.ElectionTimeout })
}
