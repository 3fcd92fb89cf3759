package cluster

import (
	"context"
	"errors"
	"testing"

	"github.com/hashicorp/raft"
)

// A Raft that has been shut down sometimes still accepts a leadership transfer, and never completes it. That happens
// when a replaced leader is closed.
func TestAWaitEndsOnceRaftHasStopped(t *testing.T) {
	c := newTestCluster(t)
	n := c.start("n1", 0)
	c.allReady()
	must(t, n.stopRaft())
	ctx, cancel := context.WithTimeout(t.Context(), waitLimit)
	defer cancel()
	for range 20 {
		if err := n.replica.wait(ctx, n.replica.raft.Load().LeadershipTransfer()); !errors.Is(err, raft.ErrRaftShutdown) {
			t.Fatalf("a transfer of a stopped Raft ends with %v", err)
		}
	}
}
