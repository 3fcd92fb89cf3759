package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

const testEntryMiB = 100

// costly returns a put whose title says what it costs.
func costly(id string, mib, ms int) *command.Command { return put(id, fmt.Sprint(mib, ms)) }

// chargingCluster is a cluster whose leader takes the cost of a put from its title.
type chargingCluster struct {
	*testCluster
	// full says that the process has no room. roomChecks counts how often it was asked.
	full       atomic.Bool
	roomChecks atomic.Int64
	// ceiling is the one with which the last put was estimated.
	ceiling atomic.Int64
}

func newChargingCluster(t *testing.T) *chargingCluster {
	c := &chargingCluster{testCluster: newTestCluster(t)}
	c.parts = func(_ string, p *Parts) {
		p.Costs = &EntryCosts{
			MemoryLimit: testEntryMiB << 20,
			Estimate: func(ctx context.Context, cmd *command.Command, _ int64) (command.Cost, error) {
				c.ceiling.Store(command.MemoryCeiling(ctx))
				var mib, ms int64
				_, _ = fmt.Sscan(cmd.GetMutation().GetPutDocument().GetTitle(), &mib, &ms) // other puts cost nothing
				return command.Cost{
					Memory:    mib << 20,
					Work:      time.Duration(ms) * time.Millisecond,
					Mandatory: cmd.GetIdempotency() != nil,
				}, nil
			},
			MakeRoom: func(int64) bool {
				c.roomChecks.Add(1)
				return !c.full.Load()
			},
		}
	}
	return c
}

func TestWhichCommandsAreRefusedForTheirCost(t *testing.T) {
	c := newChargingCluster(t)
	c.three()
	retry := costly("d", testEntryMiB+1, 0)
	retry.Idempotency = &command.Idempotency{Key: "k"}
	for _, n := range []*testNode{c.leader(), c.follower()} {
		for _, row := range []struct {
			name      string
			command   *command.Command
			divisible bool
			refused   bool
		}{
			{"all the memory of an entry", costly("d", testEntryMiB, 0), false, false},
			{"more memory", costly("d", testEntryMiB+1, 0), false, true},
			{"more memory for a retry", retry, false, false},
			{"much work", costly("d", 1, 5000), false, false},
			{"much work that can be divided", costly("d", 1, 5000), true, true},
			{"much memory that can be divided", costly("d", testEntryMiB, 0), true, true},
			{"a step", costly("d", 1, 200), true, false},
		} {
			_, err := n.ProposeFor(t.Context(), contract.Write{Authenticated: true, Divisible: row.divisible}, row.command)
			_, refused := errors.AsType[*contract.CostError](err)
			refused = refused && errors.Is(err, contract.ErrTooLarge) && contract.Outcome(err) == contract.OutcomeNotApplied
			if refused != row.refused || err != nil && !refused {
				t.Errorf("%s, at %s: %v", row.name, n.id, err)
			}
			want := int64(testEntryMiB << 20)
			if row.divisible {
				want = command.StepMemory
			}
			if got := c.ceiling.Load(); got != want {
				t.Errorf("%s, at %s: the estimate's ceiling is %d, want %d", row.name, n.id, got, want)
			}
		}
	}
}

func TestTheCommandsOfAnEntryAreOneStepTogether(t *testing.T) {
	c := newChargingCluster(t)
	n := c.start("n1", 0)
	c.allReady()
	release := n.holdClientWrites(t)
	defer release()
	const writes = 40
	var mu sync.Mutex
	entries := map[uint64]int{}
	var wg sync.WaitGroup
	for i := range writes {
		wg.Go(func() {
			r, err := n.Propose(t.Context(), costly(fmt.Sprint("d", i), 10, 0))
			if err != nil {
				t.Error(err)
			}
			mu.Lock()
			defer mu.Unlock()
			entries[r.GetIndex()]++
		})
	}
	waitFor(t, "all are accepted", func() bool {
		commands, _ := n.gate.InFlight()
		return commands == writes
	})
	release()
	wg.Wait()
	const fit = command.StepMemory / (10 << 20)
	for index, commands := range entries {
		if commands > fit {
			t.Errorf("entry %d has %d commands of 10 MiB", index, commands)
		}
	}
	if len(entries) > writes/fit+2 {
		t.Errorf("%d writes took %d entries", writes, len(entries))
	}
	if commands, bytes := n.gate.InFlight(); commands != 0 || bytes != 0 {
		t.Errorf("%d commands with %d bytes are still counted as in flight", commands, bytes)
	}
}

// More large writes wait than a follower has connections to its leader.
func TestALargeWriteWaitsForRoomAndHoldsUpNoOther_Race(t *testing.T) {
	c := newChargingCluster(t)
	c.three()
	for _, n := range []*testNode{c.leader(), c.follower()} {
		c.full.Store(true)
		var large sync.WaitGroup
		var applied atomic.Int64
		for i := range 20 {
			large.Go(func() {
				if _, err := n.Propose(t.Context(), costly(fmt.Sprint("d", i), testEntryMiB, 0)); err != nil {
					t.Error(err)
				}
				applied.Add(1)
			})
		}
		// Each round of the first large write leaves the others time to arrive.
		for checks := c.roomChecks.Load(); c.roomChecks.Load() < checks+3; {
			_, err := n.Propose(t.Context(), costly("small", 1, 10))
			must(t, err)
		}
		if applied.Load() != 0 {
			t.Errorf("at %s, a large write has not waited", n.id)
		}
		c.full.Store(false)
		large.Wait()
	}
}

func TestAWriteThatIsSentAgainCountsOnceForTheRateLimit(t *testing.T) {
	c := newChargingCluster(t)
	var operations atomic.Int64
	charge := c.parts
	c.parts = func(id string, p *Parts) {
		charge(id, p)
		p.Admit = func(w contract.Write, _ bool) error {
			operations.Add(int64(w.Operations))
			return nil
		}
	}
	c.three()
	for _, mib := range []int{1, testEntryMiB} {
		_, err := c.follower().ProposeFor(t.Context(), contract.Write{Operations: 100}, costly("d", mib, 10))
		must(t, err)
		if n := operations.Swap(0); n != 100 {
			t.Errorf("100 operations of %d MiB have counted as %d", mib, n)
		}
	}
}

func TestAWriteThatGetsNoRoomIsNotApplied(t *testing.T) {
	c := newChargingCluster(t)
	n := c.start("n1", 0)
	c.allReady()
	c.full.Store(true)
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		defer cancel()
		for c.roomChecks.Load() == 0 && contract.Pause(t.Context(), time.Millisecond) {
		}
	}()
	_, err := n.Propose(ctx, costly("d", testEntryMiB, 0))
	overload, ok := errors.AsType[*contract.OverloadError](err)
	if !ok || overload.Reason != contract.MemoryLow || contract.Outcome(err) != contract.OutcomeNotApplied {
		t.Errorf("the write has ended with %v", err)
	}
	c.full.Store(false)
	_, err = n.Propose(t.Context(), costly("d", testEntryMiB, 0)) // the reservation is free again
	must(t, err)
}

// A new leader that lags would find a document smaller than it is, or miss the stored result of a retry.
func TestANewLeaderEstimatesOnlyWhenItHasAppliedItsLog(t *testing.T) {
	c := newChargingCluster(t)
	c.three()
	old := c.leader()
	old.waitForAddresses(t)
	for _, n := range c.running() {
		if n != old {
			defer n.sm.setHold()()
		}
	}
	_, err := old.Propose(t.Context(), put("d", "x"))
	must(t, err)
	c.stop(old.id)
	var next *testNode
	waitFor(t, "another node leads", func() bool {
		for _, n := range c.running() {
			if n.replica.leads() {
				next = n
			}
		}
		return next != nil
	})
	// The leader's own commands wait for the state machine too, so this one can't go through the queue.
	eventually(t, "the leader has compared the clocks", func() error {
		_, err := next.proposals.prepare(put("d", "y"), nil)
		return err
	})
	if err := next.proposals.awaitInherited(t.Context()); !errors.Is(err, contract.ErrNotReady) {
		t.Errorf("the leader has not waited for its log: %v", err)
	}
}
