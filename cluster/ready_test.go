package cluster

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
)

// Kubernetes stops the next node as soon as this one is ready. If this one had no vote yet, that would cost the
// majority.
func TestAnEmptiedNodeIsReadyOnlyOnceItVotes(t *testing.T) {
	c := newTestCluster(t)
	c.opts = func(id string, o *nodeOptions) { o.PromoteAfter, o.Learner = time.Hour, id == "n4" }
	c.three()
	c.bootstrapped()
	leader := c.leader()
	emptied, other := c.nodes[c.others(leader.id)[0]], c.nodes[c.others(leader.id)[1]]
	c.stop(emptied.id)
	c.wipe(emptied.id)
	c.startOfThree(emptied.id)
	eventually(t, "it has caught up", func() error {
		_, err := emptied.ReadIndex(t.Context(), linearizable)
		return err
	})
	waitFor(t, "it knows that it has caught up", emptied.reads.caughtUp.Load)
	if err := emptied.Ready(); !errors.Is(err, contract.ErrNotReady) || !strings.Contains(err.Error(), "no vote") {
		t.Fatalf("without a vote: %v", err)
	}

	learner := c.start("n4", 0, leader.id)
	eventually(t, "a learner is ready without a vote", learner.Ready)

	must(t, leader.PromoteMember(t.Context(), emptied.id))
	eventually(t, "it is ready with its vote", emptied.Ready)
	c.stop(other.id)
	c.write("d", "x")
	for _, n := range c.running() {
		eventually(t, n.id+" is ready while another member is down", n.Ready)
	}
}

func TestARunningLearnerCatchesUpAfterAnInstall_Race(t *testing.T) {
	c := newTestCluster(t)
	c.opts = func(id string, o *nodeOptions) {
		o.TrailingBytes = 1
		o.TickInterval = time.Hour // no entry may be pending when the state machine is held
		o.Learner = id == "n2"
	}
	leader := c.start("n1", 0)
	learner := c.start("n2", 0, "n1")
	c.allReady()
	waitFor(t, "the addresses are recorded", func() bool { return len(learner.sm.Members()) == 2 })
	c.write("d", "before")
	learner.waitTitle(t, "before")
	c.net.isolate("n2", true)
	c.write("d", "in the snapshot")
	c.truncate(leader)
	c.write("d", "after the snapshot")
	release := learner.sm.setHold()
	defer release()
	c.net.isolate("n2", false)
	learner.waitTitle(t, "in the snapshot")
	learner.waitRefusal(t, "catches up")
	release()
	eventually(t, "it is ready", learner.Ready)
	learner.wantTitle(t, "after the snapshot")
}
