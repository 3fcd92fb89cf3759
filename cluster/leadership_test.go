package cluster

import (
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/cluster/contract"
)

// After a failed transfer, Raft may refuse every entry for good (hashicorp/raft #696).
func TestAStuckTransferEndsTheProcess(t *testing.T) {
	c := newTestCluster(t)
	var fatal atomic.Int32
	c.opts = func(_ string, o *nodeOptions) { o.Fatal = func(error) { fatal.Add(1) } }
	n := c.start("n1", 0)
	c.allReady()
	n.proposals.noteTransfer(raft.ErrLeadershipTransferInProgress)
	first := n.proposals.transferSince.Load()
	n.proposals.noteTransfer(raft.ErrLeadershipTransferInProgress)
	if n.proposals.transferSince.Load() != first {
		t.Error("the time of the first refusal was overwritten")
	}
	waitFor(t, "the refusal is forgotten", func() bool { return n.proposals.transferSince.Load() == 0 })
	if fatal.Load() != 0 {
		t.Fatal("the process ended although entries are accepted again")
	}
	eventually(t, "an old refusal ends the process", func() error {
		n.proposals.transferSince.Store(time.Now().Add(-time.Hour).UnixNano())
		if fatal.Load() == 0 {
			return errors.New("not yet")
		}
		return nil
	})
}

func TestAnErrorOfRaftSaysWhatItMeans(t *testing.T) {
	c := newTestCluster(t)
	n := c.start("n1", 0)
	c.allReady()
	for err, want := range map[error]string{
		raft.ErrNotLeader:                    contract.OutcomeNotApplied,
		raft.ErrEnqueueTimeout:               contract.OutcomeNotApplied,
		raft.ErrLeadershipTransferInProgress: contract.OutcomeNotApplied,
		raft.ErrLeadershipLost:               contract.OutcomeUnknown,
		raft.ErrRaftShutdown:                 contract.OutcomeUnknown,
		raft.ErrAbortedByRestore:             contract.OutcomeUnknown,
		errors.New("an error of the log"):    contract.OutcomeUnknown,
	} {
		if got := contract.Outcome(n.proposals.classify(err)); got != want {
			t.Errorf("%v: %s, want %s", err, got, want)
		}
	}
}

// logSearch is the output of a log, and notes whether a line has contained a text.
type logSearch struct {
	text  string
	found atomic.Bool
}

func (s *logSearch) Write(line []byte) (int, error) {
	if strings.Contains(string(line), s.text) {
		s.found.Store(true)
	}
	return len(line), nil
}

// Raft reports nothing while a candidate stays one, so this takes a timer.
func TestANodeLogsThatItHasNoLeader(t *testing.T) {
	log := &logSearch{text: "there is no leader"}
	c := newTestCluster(t)
	c.opts = func(_ string, o *nodeOptions) { o.Logger = slog.New(slog.NewTextHandler(log, nil)) }
	c.three()
	follower := c.follower()
	log.found.Store(false) // the first election may have been slow
	c.net.isolate(follower.id, true)
	waitFor(t, "the warning", log.found.Load)
}
