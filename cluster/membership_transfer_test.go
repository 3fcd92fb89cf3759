package cluster

import (
	"context"
	"errors"
	"strings"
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
