package chaos

import (
	"fmt"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/cmd/internal/test/workload"
)

// escapes checks that the clients behind the balancer get away from a node that is cut off. The balancer leaves their
// connections alone, so it is the node that must end them.
type escapes struct {
	balancer *balancer
	load     *workload.Workload

	isolations int
	took       []time.Duration // until the last client wrote again, for each check that passed
}

// isolate calls cut, which must cut the node off and leave a connected majority, and returns when it is time to heal.
//
// Every other isolation, starting with the first, lasts until each client behind the balancer has written again. The
// others last only for hold, so that some partitions still heal in the middle of an election.
func (e *escapes) isolate(n *proctest.Node, hold time.Duration, cut func()) error {
	e.isolations++
	if e.isolations%2 == 0 {
		cut()
		time.Sleep(hold)
		return nil
	}
	e.balancer.favor(n.HTTPAddr) // there may be fewer connections than nodes
	err := proctest.Until(recoverWait, func() error { return e.attractClient(n) })
	e.balancer.favor("")
	if err != nil {
		return fmt.Errorf("for %v without a fault, %w", recoverWait, err)
	}
	began := time.Now()
	cut()
	since := e.load.History.Now()
	if err := proctest.Until(recoverWait, func() error { return e.load.BalancedWroteSince(since) }); err != nil {
		return fmt.Errorf("%s was cut off for %v, and %w", n.ID, recoverWait, err)
	}
	e.took = append(e.took, time.Since(began).Round(100*time.Millisecond))
	time.Sleep(hold - time.Since(began))
	return nil
}

// attractClient returns nil if a client is connected to the node through the balancer, and otherwise makes the clients
// reconnect. They have no reason to return to a node after an earlier fault, and cutting it off would show nothing.
func (e *escapes) attractClient(n *proctest.Node) error {
	state := e.balancer.stateOf(n.HTTPAddr)
	switch {
	case !state.ready:
		return fmt.Errorf("%s fails the balancer's probe", n.ID)
	case state.connections == 0:
		e.load.Reconnect()
		return fmt.Errorf("%s gets no connection from the balancer", n.ID)
	}
	return nil
}

// String is a line for the report of a run.
func (e *escapes) String() string {
	stats := e.balancer.counts()
	return fmt.Sprintf("%d connections, %d redispatched, %d dropped; after a node was cut off, all clients wrote within %v",
		stats.routed, stats.redispatched, stats.dropped, e.took)
}
