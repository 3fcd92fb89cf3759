package cluster

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
)

// TestOnlyVotersOfTheTermVouch checks invariant G7. The leader loses its only other voter and keeps
// two learners. If they counted, they would be a majority.
func TestOnlyVotersOfTheTermVouch(t *testing.T) {
	c := newTestCluster(t)
	leader := c.start("n1", 0)
	c.start("n2", 0, "n1")
	c.voters("n1,n2", "")
	c.opts = func(id string, o *nodeOptions) { o.Learner = id == "n3" || id == "n4" }
	c.start("n3", 0, "n1")
	c.start("n4", 0, "n1")
	c.voters("n1,n2", "n3,n4")
	c.allReady()

	r := leader.replica.raft.Load()
	for range 5 {
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		if err := leader.reads.quorum.verify(ctx, r.CurrentTerm()-1); err == nil {
			t.Error("a voter confirmed an old term")
		}
		cancel()
	}

	c.net.isolate("n2", true)
	for range 50 {
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
		if stamp, err := leader.ReadIndex(ctx, linearizable); err == nil {
			t.Errorf("a leader without a voter answered with index %d", stamp.Index)
		}
		cancel()
	}
	c.net.isolate("n2", false)
	c.allReady()
}

// A leader may be replaced right before it starts a round. Then it is in the new leader's term like
// all others, but its commit index may be old.
func TestARoundOfANodeThatDoesNotLeadIsRefused(t *testing.T) {
	c := newTestCluster(t)
	c.three()
	c.write("d", "some")
	f := c.follower()
	r := f.replica.raft.Load()
	waitFor(t, "the leader's Tick is applied at the follower", func() bool { return f.sm.TickTerm() == r.CurrentTerm() })
	if stamp, err := f.reads.commitByQuorum(t.Context()); !errors.Is(err, contract.ErrNoLeader) {
		t.Errorf("a follower answered with index %d, %v", stamp.Index, err)
	}
}
