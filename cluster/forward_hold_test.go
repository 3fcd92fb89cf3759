package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/internal/peers"
	"github.com/snipdb/snipdb/fsm/command"
)

func TestWhichFailedWritesAreRepeated(t *testing.T) {
	plain, keyed := put("d", "x"), put("d", "x")
	keyed.Idempotency = &command.Idempotency{Key: "k"}
	unknown := &contract.OutcomeUnknownError{Cause: contract.ErrNoLeader}
	for name, row := range map[string]struct {
		c    *command.Command
		errs []error
		want bool // after the last error
	}{
		"no leader":                   {plain, []error{contract.ErrNoLeader}, true},
		"another leader":              {plain, []error{&contract.NotLeaderError{}}, true},
		"a leader that is stopping":   {plain, []error{peers.EncodeError(contract.ErrShutdown)}, true},
		"this node is stopping":       {plain, []error{contract.ErrShutdown}, false},
		"overload":                    {keyed, []error{&contract.OverloadError{Reason: contract.QueueFull}}, false},
		"unknown without a key":       {plain, []error{unknown}, false},
		"unclassified without a key":  {plain, []error{errors.New("something else")}, false},
		"unknown with a key":          {keyed, []error{unknown}, true},
		"then a refused connection":   {keyed, []error{unknown, contract.ErrNoLeader}, true},
		"unknown twice at one leader": {keyed, []error{unknown, unknown}, false},
	} {
		var tried attempts
		var again bool
		for _, err := range row.errs {
			again = tried.mayRepeat("n1", row.c, err)
		}
		if again != row.want {
			t.Errorf("%s: repeated: %v", name, again)
		}
	}
}

// The writes come when the follower still knows the old leader, whose port is closed already.
func TestARefusedWriteWaitsForTheNextLeader_Race(t *testing.T) {
	c := withLongTimers(t)
	old, follower := c.leader(), c.follower()
	var refusals atomic.Int32
	follower.forwarder.outbox.Deliver = func(ctx context.Context, body []byte) ([]byte, error) {
		if leader, _ := follower.replica.leader(); leader == old.id {
			refusals.Add(1)
			return nil, peers.ErrNotSent
		}
		return follower.forwarder.deliver(ctx, body)
	}
	const writes = 20
	done := make(chan error, writes)
	for i := range writes {
		go func() {
			_, err := follower.Propose(t.Context(), put(fmt.Sprint(i), "x"))
			done <- err
		}()
	}
	waitFor(t, "writes are refused", func() bool { return refusals.Load() > 0 })
	c.kill(old)
	for range writes {
		must(t, <-done)
	}
	c.leader(old.id).sm.get(func(s *machineState) {
		if s.Changes != writes {
			t.Errorf("%d writes made %d changes", writes, s.Changes)
		}
	})
}

func TestAHeldWritePaysItsRateLimitOnce(t *testing.T) {
	c := newTestCluster(t)
	c.opts = func(_ string, o *nodeOptions) { o.ElectionTimeout = waitLimit }
	var attempts, paid atomic.Int64
	c.parts = func(_ string, p *Parts) {
		p.Admit = func(w contract.Write, _ bool) error {
			paid.Add(int64(w.Operations))
			if attempts.Add(1) < 3 {
				return errCatchingUp
			}
			return nil
		}
	}
	c.start("n1", 1)
	_, err := c.leader().ProposeFor(t.Context(), contract.Write{Operations: 5}, put("d", "x"))
	if err != nil || paid.Load() != 5 {
		t.Errorf("%d attempts have paid for %d operations: %v", attempts.Load(), paid.Load(), err)
	}
}

func TestTheWaitForALeaderIsBounded(t *testing.T) {
	c := newTestCluster(t)
	c.three()
	n := c.follower()
	c.net.isolate(n.id, true)
	waitFor(t, "it has no leader", func() bool { return n.Leader().ID == "" })
	_, err := n.Propose(t.Context(), put("d", "x"))
	if !errors.Is(err, contract.ErrNoLeader) || contract.Outcome(err) != contract.OutcomeNotApplied {
		t.Errorf("a write at a node that is cut off: %v", err)
	}
	waitFor(t, "in a long outage, new writes don't wait", func() bool {
		return !n.forwarder.awaitLeader(t.Context(), &attempts{failedAt: time.Now()})
	})
}
