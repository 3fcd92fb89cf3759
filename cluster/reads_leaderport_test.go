package cluster

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
)

// block cuts the connections that one node opens to another, or allows them again.
func (w *network) block(from, to *testNode, off bool) {
	w.mu.Lock()
	w.cut[from.id+">"+to.id] = off
	w.mu.Unlock()
	to.proxy.hangUp(func(caller string) bool { return w.isCut(caller, to.id) })
}

// leaderAndLearner returns two nodes whose roles can't change, however slow the machine is.
func leaderAndLearner(t *testing.T, limit time.Duration) (c *testCluster, leader, learner *testNode) {
	t.Helper()
	c = newTestCluster(t)
	c.opts = func(id string, o *nodeOptions) {
		o.useDefaultTimers()
		o.Learner = id == "n2"
		o.tuning.unreachableAfter = limit
	}
	leader = c.start("n1", 0)
	learner = c.start("n2", 0, "n1")
	c.allReady()
	return c, leader, learner
}

func TestANodeThatCannotConnectToItsLeaderIsNotReady(t *testing.T) {
	c, leader, learner := leaderAndLearner(t, time.Millisecond)
	c.net.block(learner, leader, true)
	learner.waitRefusal(t, "the Raft port of leader n1, "+leader.endpoint.Addr())
	must(t, leader.Ready())
	c.net.block(learner, leader, false)
	c.allReady()
}

func TestAShortOutageOfTheLeadersPortIsNamedOnlyAtAStart(t *testing.T) {
	c, leader, learner := leaderAndLearner(t, time.Hour)
	c.net.block(learner, leader, true)
	waitFor(t, "it has noticed", func() bool { return learner.reads.port.failingFor(0) != nil })
	if err := learner.Ready(); errors.Is(err, contract.ErrLeaderUnreachable) {
		t.Error(err)
	}
	c.stop("n2")
	c.start("n2", 0, "n1").waitRefusal(t, leader.endpoint.Addr())
}

// Requests to an overloaded leader time out, but it still takes connections.
func TestASlowLeaderIsNotUnreachable(t *testing.T) {
	_, _, learner := leaderAndLearner(t, 0)
	port := &leaderPort{roster: learner.roster, log: learner.log} // a separate one, so that no read round resets it
	_, addr := learner.replica.otherLeader()
	port.called(addr, time.Now().Add(-time.Hour), context.DeadlineExceeded)
	must(t, port.failingFor(0))
	learner.tasks.run(port.run)
	waitFor(t, "a handshake ends the suspicion", func() bool { return port.current() == nil })
}

func TestAFollowerTellsANewNodeThatTheLeaderHasItsID(t *testing.T) {
	c, leader, learner := leaderAndLearner(t, time.Hour)
	bothReport(t, leader, c.impostor(leader.id, t.TempDir(), learner.id))
}
