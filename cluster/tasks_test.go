package cluster

import (
	"context"
	"testing"
)

// A Raft that has been shut down sometimes still accepts a leadership transfer, and never completes it. That happens
// when a replaced leader is closed.
func TestAWaitForAStoppedRaftEndsWithItsContext(t *testing.T) {
	c := newTestCluster(t)
	n := c.start("n1", 0)
	c.allReady()
	must(t, n.stopRaft())
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for range 20 {
		if err := wait(ctx, n.replica.raft.Load().LeadershipTransfer()); err == nil {
			t.Error("a stopped Raft has transferred the leadership")
		}
	}
}
