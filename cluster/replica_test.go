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
		err := n.replica.wait(ctx, n.replica.raft.Load().LeadershipTransfer())
		if !errors.Is(err, raft.ErrRaftShutdown) {
			t.Fatalf("a transfer of a stopped Raft ends with %v", err)
		}
	}
}

// pendingFuture is like a future of Raft that is never completed.
type pendingFuture struct{ ShutdownCh chan struct{} }

func (f *pendingFuture) Error() error {
	<-f.ShutdownCh
	return raft.ErrRaftShutdown
}

func TestAWaitEndsWithItsContext(t *testing.T) {
	r := &replica{stopped: make(chan struct{})}
	defer close(r.stopped)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := r.wait(ctx, &pendingFuture{}); !errors.Is(err, context.Canceled) {
		t.Errorf("the wait ends with %v", err)
	}
}
