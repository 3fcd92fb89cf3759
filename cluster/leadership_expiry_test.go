package cluster

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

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

func TestALockedCollectionHoldsUpNoOtherInASweep(t *testing.T) {
	c := newTestCluster(t)
	c.opts = func(_ string, o *nodeOptions) { o.useDefaultTimers() }
	leader := c.start("n1", 1)
	c.allReady()
	const backlog = 25
	locked := put("d", "stands for a deletion")
	locked.GetMutation().Collection = lockedCollection
	calls := 0
	served := 0
	sweeper := *leader.leadership
	sweeper.expired = func(context.Context, int64) (*command.Command, error) {
		calls++
		if calls%2 == 1 || served == backlog {
			return proto.CloneOf(locked), nil
		}
		served++
		return put("d", "stands for a deletion"), nil
	}
	// On a slow machine, the backlog takes several checks.
	for range 3 {
		if served < backlog {
			sweeper.removeExpired(t.Context())
		}
	}
	if served != backlog || calls > 2*backlog+2 {
		t.Errorf("%d calls have served %d of %d commands", calls, served, backlog)
	}
}

func TestASweepEndsWithTheLastOldTombstones(t *testing.T) {
	c := newTestCluster(t)
	leader := c.start("n1", 1)
	c.allReady()
	commands := 0
	sweeper := *leader.leadership
	sweeper.expired = func(context.Context, int64) (*command.Command, error) {
		commands++ // another tombstone has always just passed its retention
		remove := &command.Command_RemoveTombstones{RemoveTombstones: &command.RemoveTombstones{}}
		return &command.Command{Op: remove}, nil
	}
	sweeper.removeExpired(t.Context())
	if commands != 1 {
		t.Errorf("one check made %d commands", commands)
	}
}

func TestASweepSlowsDownOnlyUnderPressure(t *testing.T) {
	const backlog = 25 // commands
	for _, row := range []struct {
		pressure            float64
		memory              int64
		documents, commands int
	}{
		{0, command.StepMemory, maxExpiredUnderPressure / 10, backlog},
		{expiryPressure, 0, maxExpiredUnderPressure / 10, 10},
		{expiryPressure, command.StepMemory, 10, maxCostUnderPressure + 1}, // few documents, but large ones
		{expiryPressure, 1000, 1, backlog},                                 // as for many small collections
	} {
		c := newTestCluster(t)
		c.opts = func(_ string, o *nodeOptions) { o.useDefaultTimers() }
		c.parts = func(_ string, p *Parts) {
			p.Pressure = func() (float64, string) { return row.pressure, "" }
			p.Costs = &EntryCosts{Estimate: func(context.Context, *command.Command, int64) (command.Cost, error) {
				return command.Cost{Memory: row.memory}, nil
			}}
		}
		leader := c.start("n1", 1)
		c.allReady()
		commands := 0
		sweeper := *leader.leadership
		sweeper.expired = func(context.Context, int64) (*command.Command, error) {
			if commands == backlog {
				return nil, nil
			}
			commands++
			found := slices.Repeat([]*command.FoundDocument{{Id: "d"}}, row.documents)
			deletion := put("d", "")
			deletion.GetMutation().Op = &command.Mutation_DeleteDocuments{
				DeleteDocuments: &command.DeleteDocuments{Documents: found},
			}
			return deletion, nil
		}
		began := time.Now()
		sweeper.removeExpired(t.Context())
		ranOutOfTime := time.Since(began) >= expiryInterval // as it may on a slow machine
		if commands > row.commands || commands < row.commands && !ranOutOfTime {
			t.Errorf("%+v: one check made %d commands", row, commands)
		}
	}
}

func TestASweepLeavesABacklogOfTombstonesToTheNext(t *testing.T) {
	c := newTestCluster(t)
	c.opts = func(_ string, o *nodeOptions) { o.useDefaultTimers() }
	leader := c.start("n1", 1)
	c.allReady()
	commands := 0
	sweeper := *leader.leadership
	sweeper.expired = func(context.Context, int64) (*command.Command, error) {
		commands++
		removal := &command.RemoveTombstones{BeforeMs: endlessTombstones}
		return &command.Command{Op: &command.Command_RemoveTombstones{RemoveTombstones: removal}}, nil
	}
	sweeper.removeExpired(t.Context())
	if commands < 2 || commands > maxTombstoneCommands {
		t.Errorf("one check made %d commands", commands)
	}
}
