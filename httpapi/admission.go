package httpapi

import (
	"context"

	"github.com/snipdb/snipdb/cluster/contract"
)

// Admission decides whether the node takes a request now, before its body is
// read. A request passes these methods in this order:
//
//	admitConnection  the last connections are reserved for operators
//	enter            a place of the request's class (gate.go)
//	admitWrite       at the leader: what will decide again when the write is proposed (guard.go, package cluster)
//	reserveMemory    memory for the body

// newGates makes a gate for each class but health.
func newGates(o settings, m *metrics) map[class]*gate {
	gates := map[class]*gate{
		classRead:  newGate(classRead, o.ReadConcurrency, o.ReadConcurrency, o.QueueWait, m),
		classBulk:  newGate(classBulk, o.BulkConcurrency, o.BulkConcurrency, o.QueueWait, m),
		classAdmin: newGate(classAdmin, o.AdminConcurrency, o.AdminConcurrency, o.QueueWait, m),
		// One change can wake all consumers at once, so all of them may wait, and not in the queue of other reads.
		classFeed: newGate(classFeed, o.ReadConcurrency, o.MaxConnections, o.QueueWait, m),
		// All writes may wait. They have a connection already, and refused clients would
		// only retry sooner.
		classWrite: newGate(classWrite, o.WriteConcurrency, max(o.WriteConcurrency, o.MaxConnections), o.QueueWait, m),
	}
	gates[classWrite].target = holdFactor * o.QueueWait
	return gates
}

type reservedKey struct{}

// admitConnection refuses a request on a reserved connection, unless it is an
// operator's or a probe.
func (x *exchange) admitConnection() error {
	if x.route.Class == classAdmin || x.route.Class == classHealth {
		return nil
	}
	if reserved, _ := x.ctx().Value(reservedKey{}).(bool); !reserved {
		return nil
	}
	x.s.metrics.refused.WithLabelValues(reasonConnections, string(contract.Concurrency)).Inc()
	x.g.Writer.Header().Set("Connection", "close")
	return &contract.OverloadError{
		Reason:     contract.Concurrency,
		RetryAfter: minRetryAfter,
		Detail:     "the node has no more connections for clients; the rest is reserved for health and admin routes",
	}
}

// enter waits for a place of the request's class, and returns the function that
// gives it back.
func (x *exchange) enter() (leave func(), err error) {
	gate, bounded := x.s.gates[x.route.Class]
	if !bounded {
		return func() {}, nil
	}
	return gate.enter(x.ctx())
}

// admitWrite refuses a write that exceeds a rate limit, or that the overloaded node would refuse later
// anyway. Admin routes always pass, because operators need them to end an overload.
func (x *exchange) admitWrite() error {
	if x.route.Class == classAdmin {
		return nil
	}
	err := x.s.backend.AdmitWrite(x.origin(1), max(x.g.Request.ContentLength, 0), x.route.mayOnlyDelete())
	x.s.countRate(err)
	return err
}

// countRate counts a write's error in the metrics if the write exceeded a rate limit.
func (s *service) countRate(err error) {
	if overRate(err) > 0 {
		s.metrics.refused.WithLabelValues("rate", string(contract.RateLimited)).Inc()
	}
}

// reserveMemory reserves memory for n bytes of the body, and returns the function
// that gives it back. Bodies of admin routes are few and small: they never wait (H9).
func (x *exchange) reserveMemory(n int64) (free func(), err error) {
	if x.route.Class == classAdmin {
		return func() {}, nil
	}
	if x.route.Body.File {
		return x.s.reserveFileMemory(x.ctx(), n)
	}
	return x.s.reserveMemory(x.ctx(), n)
}

// noMemory counts and returns a refusal for lack of memory.
func (s *service) noMemory(detail string) error {
	s.metrics.refused.WithLabelValues("body_memory", string(contract.MemoryLow)).Inc()
	return &contract.OverloadError{Reason: contract.MemoryLow, RetryAfter: minRetryAfter, Detail: detail}
}

func (s *service) reserveMemory(ctx context.Context, n int64) (free func(), err error) {
	if !s.bodies.TryAcquire(n) {
		wait, cancel := context.WithTimeout(ctx, s.opts.QueueWait)
		defer cancel()
		err = s.bodies.Acquire(wait, n)
	}
	switch {
	case err != nil && ctx.Err() != nil:
		return nil, contract.ErrExpired
	case err != nil:
		return nil, s.noMemory("the memory for request bodies is used up")
	}
	s.metrics.bodyBytes.Add(float64(n))
	return func() {
		s.bodies.Release(n)
		s.metrics.bodyBytes.Sub(float64(n))
	}, nil
}
