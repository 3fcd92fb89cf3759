package transport

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/fair"
)

// Gate bounds the requests of one class. Up to limit are served at once, up to
// room wait in a queue, and the rest is refused immediately. Owners share both fairly.
//
// A slow client holds its permit for minutes, so a fair queue is not enough. There is also a reserve of
// permits beyond the limit, for owners who hold few permits. An owner who holds all permits up to the limit gets
// none of the reserve.
//
// A request that has waited longer than wait is refused, but at most one for each
// request that is served: a refusal costs a large part of what a small write costs,
// and under overload that time is taken from the writes that are served. After
// holdFactor times wait it is refused in any case.
type Gate struct {
	class   string
	permits int // the highest limit
	wait    time.Duration
	// target is how long a permit should be held on average; 0: no target.
	target time.Duration
	// The metrics of the class.
	inFlight, waiting prometheus.Gauge
	refused, expired  prometheus.Counter

	semaphore      *fair.Semaphore
	served, queued atomic.Int64

	mu sync.Mutex // guards all below; taken before the lock of semaphore
	// limit is how many requests may be served now. It is lower than permits while
	// these are held longer than target (adaptLocked).
	limit int
	// avgHeld is the moving average of the time for which a request holds its permit.
	avgHeld time.Duration
	// avgInFlight is the moving average of concurrent requests, as each request has found them at its start.
	avgInFlight float64
}

// holdFactor times wait is the longest that a request stays in the queue.
const holdFactor = 4

// minPermits is the lower bound of the adaptive limit. With fewer concurrent writes, log entries get
// smaller and each write gets slower, which would lower the limit further.
const minPermits = 256

// The reserve is an eighth of the permits, within these bounds. maxReserve is below minPermits.
const (
	minReserve = 8
	maxReserve = 128
)

// NewGate returns the gate of a class.
func NewGate(class string, permits, room int, wait time.Duration, m *Metrics) *Gate {
	reserve := min(max(permits/8, minReserve), maxReserve, permits)
	return &Gate{
		class:     class,
		permits:   permits,
		limit:     permits,
		semaphore: fair.NewSemaphore(fair.Limits{Capacity: int64(permits), Reserve: int64(reserve), Waiters: room}),
		wait:      wait,
		inFlight:  m.inFlight.WithLabelValues(class),
		waiting:   m.waiting.WithLabelValues(class),
		refused:   m.refused.WithLabelValues(class, string(contract.Concurrency)),
		expired:   m.refused.WithLabelValues(class, reasonDeadline),
	}
}

// Adapt makes the gate lower its limit while permits are held longer than a request may wait. It must be called before
// the first Enter.
func (g *Gate) Adapt() { g.target = holdFactor * g.wait }

// Load returns how many requests are served and how many wait.
func (g *Gate) Load() (served, waiting int) {
	_, waiting = g.semaphore.Load()
	return int(g.served.Load()), waiting
}

// Enter waits until the request may start. leave must be called when it ends. The error is a
// *contract.OverloadError, or contract.ErrExpired if ctx ended first.
func (g *Gate) Enter(ctx context.Context) (leave func(), err error) {
	owner := fair.OwnerOf(ctx)
	if !g.semaphore.TryAcquire(owner, 1) {
		if err := g.await(ctx, owner); err != nil {
			return nil, err
		}
	}
	g.inFlight.Inc()
	start := time.Now()
	inFlight := int(g.served.Add(1))
	return func() {
		g.inFlight.Dec()
		g.served.Add(-1)
		g.mu.Lock()
		defer g.mu.Unlock()
		before := g.limit
		g.learnLocked(time.Since(start), inFlight)
		if g.limit != before {
			g.semaphore.SetCapacity(int64(g.limit))
		}
		g.semaphore.Release(owner, 1)
		if g.queued.Load() > 0 {
			g.semaphore.Shed(g.wait) // the one refusal that each served request allows
		}
	}, nil
}

// await waits in the queue for a permit.
func (g *Gate) await(ctx context.Context, owner fair.Owner) error {
	wait, cancel := context.WithTimeout(ctx, holdFactor*g.wait)
	defer cancel()
	g.waiting.Inc()
	g.queued.Add(1)
	err := g.semaphore.Acquire(wait, owner, 1)
	g.queued.Add(-1)
	g.waiting.Dec()
	switch {
	case err == nil:
		return nil
	case errors.Is(err, fair.ErrQueueFull):
		return g.refuse("the queue is full")
	case ctx.Err() != nil:
		g.expired.Inc()
		return contract.ErrExpired
	}
	return g.refuse("none became free in time")
}

// learnLocked adds a finished request to the exponential moving averages, and adapts the limit.
func (g *Gate) learnLocked(held time.Duration, inFlight int) {
	const smoothing = 16 // each request moves an average by a sixteenth of its distance
	g.avgHeld += (held - g.avgHeld) / smoothing
	g.avgInFlight += (float64(inFlight) - g.avgInFlight) / smoothing
	g.adaptLocked()
}

// adaptLocked sets the limit to the number of requests that can be served within target. By Little's law,
// avgInFlight/avgHeld requests end per second. (With served instead of avgInFlight the limit would oscillate, because
// served drops before the slow requests end.)
//
// A thousand small writes take a quarter of a second. A thousand documents with vectors take seconds and a
// lot of memory, and with fewer at a time the throughput is the same.
func (g *Gate) adaptLocked() {
	g.limit = g.permits
	if g.target == 0 || g.avgHeld <= g.target/2 { // using the target itself makes the limit oscillate
		return
	}
	fit := g.avgInFlight * float64(g.target) / float64(g.avgHeld)
	g.limit = min(g.permits, max(int(fit), minPermits))
}

// refuse returns the refusal. Requests end at a rate of limit/avgHeld, which gives the time until the
// queue is empty.
func (g *Gate) refuse(why string) error {
	g.refused.Inc()
	ahead := time.Duration(g.queued.Load() + g.served.Load())
	g.mu.Lock()
	defer g.mu.Unlock()
	return &contract.OverloadError{
		Reason:     contract.Concurrency,
		RetryAfter: g.avgHeld * ahead / time.Duration(g.limit),
		Detail:     "all places for requests of class " + g.class + " are taken, and " + why,
	}
}
