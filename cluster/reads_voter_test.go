package cluster

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/internal/peers"
)

// These tests check invariant G11. The table of mutants has the shortcut that each of them keeps out.

// steadyCluster returns the voters n1, n2 and n3, and the learners. n1 leads, also while it is cut off, because no
// timer fires during a test.
func steadyCluster(t *testing.T, learners ...string) (c *testCluster, leader *testNode) {
	t.Helper()
	c = newTestCluster(t)
	c.opts = func(id string, o *nodeOptions) {
		o.HeartbeatTimeout = 4 * waitLimit
		o.ElectionTimeout = 4 * waitLimit
		o.Learner = id > "n3"
	}
	leader = c.start("n1", 0)
	for _, id := range append([]string{"n2", "n3"}, learners...) {
		c.start(id, 0, "n1")
	}
	c.voters("n1,n2,n3", strings.Join(learners, ","))
	c.allReady()
	t.Cleanup(func() { // the leader stops last, or it would wait for an election that nobody can win
		for _, n := range c.running() {
			if !n.replica.leads() {
				c.stop(n.id)
			}
		}
	})
	return c, leader
}

// blockCalls keeps a node from calling the others, which can still call it.
func (c *testCluster) blockCalls(n *testNode) (unblock func()) {
	set := func(off bool) {
		for _, other := range c.running() {
			c.net.block(n, other, off)
		}
	}
	set(true)
	return func() { set(false) }
}

// askReadIndex delivers a request for the read index to a node, whatever the state of the network is.
func (n *testNode) askReadIndex(ctx context.Context, caller string, voterTerm uint64) error {
	ctx, cancel := context.WithTimeout(peers.WithCaller(ctx, caller), 100*time.Millisecond)
	defer cancel()
	_, err := n.reads.onReadIndex(ctx, &readIndexRequest{VoterTerm: voterTerm})
	return err
}

// The leader can't run a round, so it responds only if the request itself makes a majority.
func TestOnlyAVoterOfTheTermSparesTheLeaderARound(t *testing.T) {
	c, leader := steadyCluster(t, "n4")
	term := leader.replica.term()
	defer c.blockCalls(leader)()
	must(t, leader.askReadIndex(t.Context(), "n2", term))
	for _, tc := range []struct {
		who, caller string
		term        uint64
	}{
		{"an older release", "n2", 0},
		{"a voter of an earlier term", "n2", term - 1},
		{"a voter of a later term", "n2", term + 1},
		{"a learner that believes that it votes", "n4", term},
		{"a node that is no member", "n5", term},
		{"a node with the leader's id", leader.id, term},
	} {
		if leader.askReadIndex(t.Context(), tc.caller, tc.term) == nil {
			t.Errorf("%s got an index without a round", tc.who)
		}
	}
}

func TestTwoOfFourVotersNeedARound(t *testing.T) {
	c, leader := steadyCluster(t, "n4")
	eventually(t, "n4 votes", func() error { return leader.PromoteMember(t.Context(), "n4") })
	defer c.blockCalls(leader)()
	if leader.askReadIndex(t.Context(), "n2", leader.replica.term()) == nil {
		t.Error("two of four voters counted as a majority")
	}
}

// A request may have been delayed for so long that its sender has elected another leader meanwhile.
func TestAVotersRequestConfirmsNothingForTheLeadersReaders(t *testing.T) {
	c, leader := steadyCluster(t)
	// The leader's connections hang, so that its round stays open.
	pass := c.net.hold(t, 0)
	defer pass()
	c.net.isolate(leader.id, true)
	c.net.isolate(leader.id, false)
	cut := time.Now()

	ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
	defer cancel()
	read := make(chan error, 1)
	go func() {
		_, err := leader.ReadIndex(ctx, linearizable)
		read <- err
	}()
	waitFor(t, "the read ends", func() bool {
		for _, voter := range []string{"n2", "n3"} { // the round may have given up on one of them
			must(t, leader.askReadIndex(t.Context(), voter, leader.replica.term()))
		}
		return len(read) > 0
	})
	if <-read == nil {
		t.Error("the request of a voter served a linearizable read at the leader")
	}
	if _, fresh := leader.reads.within(time.Since(cut)); fresh {
		t.Error("the request of a voter made the leader's state fresh for bounded reads")
	}
}

// A term from before the last reader joined would confirm a leader that this reader may know to be replaced.
func TestAVoterReadsItsTermAfterItsRoundIsClosed(t *testing.T) {
	c, old := steadyCluster(t)
	voter, next := c.nodes["n2"], c.nodes["n3"]
	g := voter.newReads() // a separate one, so that the test decides when its round begins
	defer g.caller.mux.Close(t.Context())
	r, err := g.enter(1)
	must(t, err)

	g.mu.Lock() // keeps the round open
	closeRound := sync.OnceFunc(g.mu.Unlock)
	defer closeRound()
	voter.tasks.run(g.run)
	must(t, old.TransferLeadership(t.Context(), next.id))
	waitFor(t, "n3 leads", func() bool { return voter.Leader().ID == next.id && next.Ready() == nil })
	// The new leader can't run a round, so it responds only to a request with its own term.
	defer c.blockCalls(next)()
	closeRound()
	<-r.done
	if r.err != nil || r.stamp.Term != next.replica.term() {
		t.Errorf("the round got term %d of %d: %v", r.stamp.Term, next.replica.term(), r.err)
	}
}

// A round begins with the voter that confirmed the last one, and must not wait for its timeout.
func TestARoundAsksTheOtherVotersIfTheQuickestHangs(t *testing.T) {
	c, leader := steadyCluster(t)
	q := leader.reads.quorum
	c.net.block(leader, c.nodes["n2"], true)
	for range 2 { // opens both kinds of connection to n3
		leader.mustRead(t, linearizable)
	}
	pass := c.net.hold(t, 0)
	defer pass()
	c.net.block(leader, c.nodes["n2"], false)
	q.mu.Lock()
	q.quickest = append(q.quickest[:0], "n2")
	q.askedAll = time.Now().Add(time.Hour)
	q.mu.Unlock()
	leader.mustRead(t, linearizable)
}

// After a downgrade, a node no longer serves the multiplexed connection that it has offered.
func TestRoundsReturnToHTTPAfterAFailure(t *testing.T) {
	c, leader := steadyCluster(t)
	voter := c.nodes["n2"]
	_, addr := voter.replica.otherLeader()
	offered := func() error {
		if _, ok := voter.reads.caller.offered.Load(addr); !ok {
			return errors.New("the rounds use HTTP")
		}
		return nil
	}
	voter.mustRead(t, linearizable)
	must(t, offered())
	c.net.block(voter, leader, true)
	defer c.net.block(voter, leader, false)
	waitFor(t, "the rounds use HTTP", func() bool {
		_, err := voter.reads.join(t.Context())
		return err != nil && offered() != nil
	})
}
