package httpapi

import (
	"github.com/snipdb/snipdb/httpapi/internal/transport"
)

// Admission decides whether the node takes a request now, before its body is
// read. A request passes these methods in this order:
//
//	admitConnection  the last connections are reserved for operators
//	enter            a place of the request's class (transport.Gate)
//	admitWrite       at the leader: what will decide again when the write is proposed (Guard, package cluster)
//	reserveMemory    memory for the body

// newGates makes a gate for each class but health.
func newGates(o settings, m *metrics) map[class]*transport.Gate {
	gates := map[class]*transport.Gate{}
	add := func(c class, places, room int) {
		gates[c] = transport.NewGate(string(c), places, room, o.QueueWait, m.Metrics)
	}
	add(classRead, o.ReadConcurrency, o.ReadConcurrency)
	add(classBulk, o.BulkConcurrency, o.BulkConcurrency)
	add(classAdmin, o.AdminConcurrency, o.AdminConcurrency)
	// One change can wake all consumers at once, so all of them may wait, and not in the queue of other reads.
	add(classFeed, o.ReadConcurrency, o.MaxConnections)
	// All writes may wait. They have a connection already, and refused clients would
	// only retry sooner.
	add(classWrite, o.WriteConcurrency, max(o.WriteConcurrency, o.MaxConnections))
	gates[classWrite].Adapt()
	return gates
}

// admitConnection refuses a request on a reserved connection, unless it is an
// operator's or a probe.
func (x *exchange) admitConnection() error {
	if x.route.Class == classAdmin || x.route.Class == classHealth {
		return nil
	}
	return x.s.transport.AdmitConnection(x.g.Writer, x.g.Request)
}

// enter waits for a place of the request's class, and returns the function that
// gives it back.
func (x *exchange) enter() (leave func(), err error) {
	gate, bounded := x.s.gates[x.route.Class]
	if !bounded {
		return func() {}, nil
	}
	return gate.Enter(x.ctx())
}

// admitWrite refuses a write that exceeds a rate limit, or that the overloaded node would refuse later
// anyway. Admin routes always pass, because operators need them to end an overload.
func (x *exchange) admitWrite() error {
	if x.route.Class == classAdmin {
		return nil
	}
	err := x.s.backend.AdmitWrite(x.origin(1), max(x.g.Request.ContentLength, 0), x.route.mayOnlyDelete())
	x.s.metrics.CountRate(err)
	return err
}

// reserveMemory reserves memory for n bytes of the body, and returns the function
// that gives it back. Bodies of admin routes are few and small: they never wait (H9).
func (x *exchange) reserveMemory(n int64) (free func(), err error) {
	if x.route.Class == classAdmin {
		return func() {}, nil
	}
	if x.route.Body.File {
		return x.s.memory.ReserveFile(x.ctx(), n)
	}
	return x.s.memory.Reserve(x.ctx(), n)
}
