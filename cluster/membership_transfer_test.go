package cluster

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
)

// The follower has the log, which is all that the library checks, but it hasn't applied it.
func TestATransferWaitsForItsTarget(t *testing.T) {
	c := newTestCluster(t)
	c.opts = func(_ string, o *nodeOptions) { o.useDefaultTimers() }
	c.three()
	leader, target := c.leader(), c.follower()
	release := target.holdClientWrites(t)
	defer release()
	c.write("d", "x")

	// The request goes through the follower, so the refusal has to arrive there before the deadline.
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
	defer cancel()
	err := target.TransferLeadership(ctx, target.id)
	refusal, refused := errors.AsType[*contract.MembershipError](err)
	if !refused || !strings.Contains(refusal.Detail, target.id+" is behind") || !leader.replica.leads() {
		t.Fatalf("a transfer to a node that stays behind: %v", err)
	}

	done := make(chan error, 1)
	go func() { done <- leader.TransferLeadership(t.Context(), target.id) }()
	c.write("meanwhile", "x")
	release()
	must(t, <-done)
	waitFor(t, "the target leads", target.replica.leads)
}

// The first voter to answer can't lead, so the leader must wait for the slower one.
func TestADivergedVoterDoesNotHideAFartherSuccessor(t *testing.T) {
	c := newTestCluster(t)
	delays := map[string]*atomic.Int64{"n1": {}, "n2": {}, "n3": {}}
	c.opts = func(id string, o *nodeOptions) {
		o.useDefaultTimers()
		o.TickInterval = 100 * time.Millisecond
		o.Now = func() time.Time { // a voter reads its clock for each report of its progress
			time.Sleep(time.Duration(delays[id].Load()))
			return time.Now()
		}
	}
	c.three()
	c.agreeBeyond(c.write("d", "x").GetIndex())
	leader := c.leader()
	followers := c.others(leader.id)
	diverged := c.nodes[followers[0]]
	diverged.sm.diverge()
	stopped(t, diverged)

	far := delays[followers[1]]
	far.Store(int64(pollTimeout / 3))
	defer far.Store(0)
	ctx, cancel := context.WithTimeout(t.Context(), 10*waitLimit)
	defer cancel()
	eventually(t, "a successor is found", func() error { // on a busy machine, a question may time out
		return leader.membership.awaitCatchUp(ctx, leader.replica.otherVoters())
	})
}
