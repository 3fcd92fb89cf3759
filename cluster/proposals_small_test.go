package cluster

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/internal/outbox"
	"github.com/snipdb/snipdb/cluster/internal/peers"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/testenv"
)

// stalledCluster has three nodes whose storage slows writes down. A put stores as many bytes as its title says.
type stalledCluster struct {
	*testCluster
	stopped atomic.Bool
	// stopPolls counts how often the leader has found its storage stopped.
	stopPolls atomic.Int64
}

func newStalledCluster(t *testing.T) *stalledCluster {
	c := &stalledCluster{testCluster: newTestCluster(t)}
	var leader atomic.Value
	c.parts = func(id string, p *Parts) {
		p.Pressure = func() (float64, string) { return 1, "slowdown" }
		p.Stopped = func() bool {
			stopped := c.stopped.Load()
			if stopped && leader.Load() == id {
				c.stopPolls.Add(1)
			}
			return stopped
		}
		p.Costs = &EntryCosts{Estimate: func(_ context.Context, cmd *command.Command, _ int64) (command.Cost, error) {
			stored, _ := strconv.ParseInt(cmd.GetMutation().GetPutDocument().GetTitle(), 10, 64)
			return command.Cost{Stored: stored}, nil
		}}
	}
	c.three()
	leader.Store(c.leader().id)
	return c
}

// stop stops the storage, and waits until the leader's gate knows it. That is so once the gate asks a second time.
func (c *stalledCluster) stop(t *testing.T) {
	c.stopPolls.Store(0)
	c.stopped.Store(true)
	waitFor(t, "the gate to see the stop", func() bool { return c.stopPolls.Load() >= 2 })
}

func writeOf(owner string) contract.Write {
	return contract.Write{Authenticated: true, Collection: "c", Owner: owner}
}

func isStalled(err error) bool {
	overload, ok := errors.AsType[*contract.OverloadError](err)
	return ok && overload.Reason == contract.StorageStalled && contract.Outcome(err) == contract.OutcomeNotApplied
}

func TestWhichWritesPassTheStoragesPressure(t *testing.T) {
	c := newStalledCluster(t)
	line := writeOf("ana")
	line.Line = true
	for _, n := range []*testNode{c.leader(), c.follower()} {
		for _, row := range []struct {
			name   string
			write  contract.Write
			title  string
			passes bool
		}{
			{"a small write", writeOf("ana"), "1000", true},
			{"a short write that stores a megabyte", writeOf("ben at " + n.id), "1000000", false},
			{"a long write", writeOf("ana"), strings.Repeat("x", maxSmallBytes), false},
			{"a line of an import", line, "1000", false},
			{"the node's own write", contract.Write{Authenticated: true}, "1000", false},
		} {
			_, err := n.ProposeFor(t.Context(), row.write, put("d", row.title))
			if row.passes && err != nil || !row.passes && !isStalled(err) {
				t.Errorf("%s, at %s: %v", row.name, n.id, err)
			}
		}
	}
	leader := c.leader()
	if err := leader.AdmitWrite(writeOf("ana"), 1000, false); err != nil {
		t.Errorf("a small body isn't read: %v", err)
	}
	if err := leader.AdmitWrite(writeOf("ana"), maxSmallBytes+1, false); !isStalled(err) {
		t.Errorf("a large body: %v", err)
	}
	if commands, bytes := leader.gate.InFlight(); commands != 0 || bytes != 0 {
		t.Errorf("%d commands with %d bytes are still counted as in flight", commands, bytes)
	}

	// The owners behind one follower have an allowance each.
	follower := c.follower()
	waitFor(t, "a flood to be refused", func() bool {
		_, err := follower.ProposeFor(t.Context(), writeOf("flood"), put("d", "250000"))
		return isStalled(err)
	})
	if _, err := follower.ProposeFor(t.Context(), writeOf("ana"), put("d", "50000")); err != nil {
		t.Errorf("a write beside the flood: %v", err)
	}
}

func TestASmallWriteWaitsWhileTheStorageHasStopped(t *testing.T) {
	testenv.Long(t)
	c := newStalledCluster(t)
	for _, n := range []*testNode{c.leader(), c.follower()} {
		c.stop(t)
		waiting := make(chan error, 1)
		go func() {
			_, err := n.ProposeFor(t.Context(), writeOf("ana"), put("patient", "1000"))
			waiting <- err
		}()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		_, err := c.leader().ProposeFor(ctx, writeOf("ben"), put("hasty", "1000"))
		cancel()
		if !isStalled(err) {
			t.Errorf("a write whose deadline comes first: %v", err)
		}
		if len(waiting) > 0 {
			t.Errorf("the write at %s has ended during the stop", n.id)
		}
		c.stopped.Store(false)
		if err := <-waiting; err != nil {
			t.Errorf("the write at %s after the stop: %v", n.id, err)
		}
	}
}

// forwarded returns a small write as it arrives in another node's batch.
func (c *stalledCluster) forwarded(t *testing.T, owner string, left time.Duration) outbox.Received {
	r := outbox.Received{Write: writeOf(owner), Left: left, Shared: true, Command: put("d", "1000")}
	var err error
	if r.Encoded, err = c.leader().proposals.encode(r.Command); err != nil {
		t.Fatal(err)
	}
	return r
}

func TestAHastyWriteDoesNotGetItsBatchRefusedDuringAStop(t *testing.T) {
	testenv.Long(t)
	c := newStalledCluster(t)
	c.stop(t)
	line := c.forwarded(t, "hasty", 200*time.Millisecond)
	line.Write.Line = true
	list := []outbox.Received{line, c.forwarded(t, "patient", time.Minute)}
	if err := c.leader().ProposeHere(t.Context(), list); err != nil {
		t.Fatal(err)
	}
	if !isStalled(list[0].Err) || !errors.Is(list[1].Err, peers.ErrSendAlone) {
		t.Errorf("the hasty write: %v; the patient one: %v", list[0].Err, list[1].Err)
	}
}

func TestOnlySomeWritesOfAFloodWaitForAStop(t *testing.T) {
	testenv.Long(t)
	c := newStalledCluster(t)
	c.stop(t)
	leader := c.leader()
	list := slices.Repeat([]outbox.Received{c.forwarded(t, "flood", time.Minute)}, 200)
	list = append(list, c.forwarded(t, "quiet", time.Minute))
	if err := leader.ProposeHere(t.Context(), list); err != nil {
		t.Fatal(err)
	}
	for i, r := range list {
		waits := i < 64 || r.Write.Owner == "quiet"
		if waits && !errors.Is(r.Err, peers.ErrSendAlone) || !waits && !isStalled(r.Err) {
			t.Fatalf("write %d, of %s: %v", i, r.Write.Owner, r.Err)
		}
	}
	_, err := leader.ProposeFor(t.Context(), writeOf("flood"), put("d", "1000"))
	if waited := !leader.gate.InShortStop(); waited || !isStalled(err) {
		t.Errorf("a further write at the leader: %v; it has waited out the stop: %v", err, waited)
	}
}
