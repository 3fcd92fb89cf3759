package cluster

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/snipdb/snipdb/fsm/command"
)

func TestASlowSweepDelaysNoPromotion(t *testing.T) {
	c := newTestCluster(t)
	var sweeping atomic.Bool
	c.parts = func(_ string, p *Parts) {
		p.Expired = func(ctx context.Context, _ int64) (*command.Command, error) {
			sweeping.Store(true)
			<-ctx.Done()
			return nil, ctx.Err()
		}
	}
	leader := c.start("n1", 1)
	waitFor(t, "the sweep has begun", sweeping.Load)
	c.start("n2", 0, "n1")
	waitFor(t, "the new member votes", func() bool { return len(leader.replica.otherVoters()) == 1 })
}

func TestASweepLeavesWhatExpiresMeanwhile(t *testing.T) {
	c := newTestCluster(t)
	leader := c.start("n1", 1)
	c.allReady()
	// A document expires in each millisecond, and a command deletes all that have expired.
	var deletedUpTo int64
	commands := 0
	sweeper := *leader.leadership
	sweeper.expired = func(_ context.Context, ms int64) (*command.Command, error) {
		if ms <= deletedUpTo {
			return nil, nil
		}
		deletedUpTo = ms
		commands++
		waitFor(t, "another document expires", func() bool { return leader.Now().UnixMilli() > ms })
		return put("d", "stands for a deletion"), nil
	}
	sweeper.removeExpired(t.Context())
	if commands != 1 {
		t.Errorf("one check made %d commands", commands)
	}
}
