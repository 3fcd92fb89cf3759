package httpapi

import (
	"context"

	"github.com/snipdb/snipdb/cluster/fair"
	"github.com/snipdb/snipdb/httpapi/internal/budget"
	"github.com/snipdb/snipdb/httpapi/internal/transport"
)

// Admission decides whether the node takes a request now, before its body is
// read. A request passes these methods in this order:
//
//	queuedFor        whose share of each queue the request uses (request_queue.go)
//	AdmitReserved    the last connections are reserved for operators, and owners with few open (transport.Server)
//	enter            a permit of the request's class (transport.Gate)
//	admitWrite       at the leader: an early run of the checks for proposing a write (Guard, package cluster)
//	reserveMemory    memory for the body; its decoded form is charged later (openAccount)

// newGates makes a gate for each class but health.
func newGates(o settings, m *metrics) map[class]*transport.Gate {
	gates := map[class]*transport.Gate{}
	add := func(c class, permits, room int) {
		gates[c] = transport.NewGate(string(c), permits, room, o.QueueWait, m.Metrics)
	}
	add(classRead, o.ReadConcurrency, o.ReadConcurrency)
	add(classBulk, o.BulkConcurrency, o.BulkConcurrency)
	add(classAdmin, o.AdminConcurrency, o.AdminConcurrency)
	// One change can wake all consumers at once, so all of them may wait, and not in the queue of other reads.
	add(classFeed, o.ReadConcurrency, o.MaxConnections)
	// Applications send hundreds of texts at once, each in a request. They wait for the model in a class of their own.
	add(classEmbed, max(o.MaxConnections/4, 1), o.ReadConcurrency)
	// All writes may wait. They have a connection already, and refused clients would
	// only retry sooner.
	add(classWrite, o.WriteConcurrency, max(o.WriteConcurrency, o.MaxConnections))
	gates[classWrite].Adapt()
	return gates
}

// checkConnection notes a request on a reserved connection, unless it is an operator's or a probe. The connection is
// closed after such a request, whether it succeeds or not.
func (x *exchange) checkConnection() error {
	if x.route.Class != classAdmin && x.route.Class != classHealth && transport.OnReservedConnection(x.g.Request) {
		x.reserved = true
		x.g.Writer.Header().Set("Connection", "close")
	}
	return nil
}

// enter waits for a permit of the request's class, and returns the function that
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

// A request may allocate freeBytes plus the size of its body without a reservation, so that ordinary requests never
// wait for large ones. The total is bounded by the gates and by the memory limit for bodies.
const freeBytes = 32 << 10

// openAccount returns a context with the request's memory accounts. Admin routes get no account, because they must
// never wait (H9). An import gets none here, because it opens an account for each line.
func (x *exchange) openAccount(ctx context.Context, owner fair.Owner) context.Context {
	if x.route.Class == classAdmin || x.route.Kind == byStream {
		return ctx
	}
	x.account = x.s.accounts.Open(owner)
	x.account.Credit(freeBytes)
	if !x.route.Body.File {
		// Uploads get no account for rows. They write between their reads, and have reserved memory for their
		// documents.
		x.rows = x.s.rowPool.Open(owner)
		ctx = budget.WithRows(ctx, &x.rows)
	}
	return budget.With(ctx, &x.account)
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
	return x.s.memory.Reserve(fair.WithOwner(x.ctx(), x.queueOfBody(n)), n)
}
