package transport

import (
	"container/list"
	"context"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/snipdb/snipdb/cluster/contract"
)

// Gate bounds the requests of one class. Up to limit are served at once, up to
// room wait in a queue, and the rest is refused immediately.
//
// A request that has waited longer than wait is refused, but at most one for each
// request that is served: a refusal costs a good part of what a small write costs,
// and under overload that time is taken from the writes that are served. After
// holdFactor times wait it is refused in any case.
type Gate struct {
	class  string
	places int // the highest limit
	room   int
	wait   time.Duration
	// target is how long a place should be held on average; 0: no target.
	target time.Duration
	// The metrics of the class.
	inFlight, waiting prometheus.Gauge
	refused, expired  prometheus.Counter

	mu sync.Mutex // guards all below
	// limit is how many requests may be served now. It is lower than places while
	// these are held longer than target (adaptLocked).
	limit, served int
	queue         list.List // of *waiter
	// mean is the moving average of the time that a place is held, and crowd that
	// of how many requests were served when these came in.
	mean  time.Duration
	crowd float64
}

// holdFactor times wait is the longest that a request stays in the queue.
const holdFactor = 4

// leastPlaces is the lower bound of the adaptive limit. With fewer concurrent writes, log entries get
// smaller and each write gets slower, which would lower the limit further.
const leastPlaces = 256

// waiter is a request in the queue.
type waiter struct {
	since time.Time
	// called is closed when the wait is over: with a refusal, or with a place and
	// the number of requests that are served then.
	called  chan struct{}
	refusal error
	crowd   int
}

// NewGate returns the gate of a class.
func NewGate(class string, places, room int, wait time.Duration, m *Metrics) *Gate {
	return &Gate{
		class:    class,
		places:   places,
		limit:    places,
		room:     room,
		wait:     wait,
		inFlight: m.inFlight.WithLabelValues(class),
		waiting:  m.waiting.WithLabelValues(class),
		refused:  m.refused.WithLabelValues(class, string(contract.Concurrency)),
		expired:  m.refused.WithLabelValues(class, reasonDeadline),
	}
}

// Adapt makes the gate lower its limit while places are held longer than a request may wait. It must be called before
// the first Enter.
func (g *Gate) Adapt() { g.target = holdFactor * g.wait }

// Load returns how many requests are served and how many wait.
func (g *Gate) Load() (served, waiting int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.served, g.queue.Len()
}

// Enter waits until the request may start. leave must be called when it ends. The error is a
// *contract.OverloadError, or contract.ErrExpired if ctx ended first.
func (g *Gate) Enter(ctx context.Context) (leave func(), err error) {
	g.mu.Lock()
	if g.served < g.limit && g.queue.Len() == 0 {
		g.served++
		crowd := g.served
		g.mu.Unlock()
		return g.entered(crowd), nil
	}
	if g.queue.Len() >= g.room {
		defer g.mu.Unlock()
		return nil, g.refuseLocked("the queue is full")
	}
	w := &waiter{since: time.Now(), called: make(chan struct{})}
	place := g.queue.PushBack(w)
	g.mu.Unlock()
	g.waiting.Inc()
	defer g.waiting.Dec()
	timer := time.NewTimer(holdFactor * g.wait)
	defer timer.Stop()
	select {
	case <-w.called:
		return g.called(w)
	case <-timer.C:
	case <-ctx.Done():
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	select {
	case <-w.called: // at the last moment
		return g.called(w)
	default:
	}
	g.queue.Remove(place)
	if ctx.Err() != nil {
		g.expired.Inc()
		return nil, contract.ErrExpired
	}
	return nil, g.refuseLocked("none became free in time")
}

// called returns what a waiter was called for.
func (g *Gate) called(w *waiter) (leave func(), err error) {
	if w.refusal != nil {
		return nil, w.refusal
	}
	return g.entered(w.crowd), nil
}

// entered counts a request that has a place, and returns the function that gives
// the place back. crowd is how many have one now.
func (g *Gate) entered(crowd int) (leave func()) {
	g.inFlight.Inc()
	start := time.Now()
	return func() {
		g.inFlight.Dec()
		g.mu.Lock()
		defer g.mu.Unlock()
		g.learnLocked(time.Since(start), crowd)
		g.served--
		g.callLocked()
		if first := g.queue.Front(); first != nil && time.Since(first.Value.(*waiter).since) > g.wait {
			g.endWaitLocked(g.refuseLocked("none became free in time"))
		}
	}
}

// callLocked gives the free places to the requests that have waited longest.
func (g *Gate) callLocked() {
	for g.served < g.limit && g.queue.Len() > 0 {
		g.served++
		g.endWaitLocked(nil)
	}
}

// endWaitLocked ends the wait of the first in the queue.
func (g *Gate) endWaitLocked(refusal error) {
	w := g.queue.Remove(g.queue.Front()).(*waiter)
	w.refusal = refusal
	w.crowd = g.served
	close(w.called)
}

// learnLocked notes how long a place was held.
func (g *Gate) learnLocked(held time.Duration, crowd int) {
	const weight = 16 // of the past
	g.mean += (held - g.mean) / weight
	g.crowd += (float64(crowd) - g.crowd) / weight
	g.adaptLocked()
}

// adaptLocked sets the limit to the number of requests that can be served within target. By Little's law,
// with crowd concurrent requests of mean duration, crowd/mean requests end per second. (With served instead
// of crowd the limit would oscillate, because served drops before the slow requests end.)
//
// A thousand small writes take a quarter of a second. A thousand documents with vectors take seconds and a
// lot of memory, and with fewer at a time the throughput is the same.
func (g *Gate) adaptLocked() {
	g.limit = g.places
	if g.target == 0 || g.mean <= g.target/2 { // using the target itself makes the limit oscillate
		return
	}
	fit := g.crowd * float64(g.target) / float64(g.mean)
	g.limit = min(g.places, max(int(fit), leastPlaces))
}

// refuseLocked returns the refusal. Requests end at a rate of limit/mean, which gives the time until the
// queue is empty.
func (g *Gate) refuseLocked(why string) error {
	g.refused.Inc()
	ahead := time.Duration(g.queue.Len() + g.served)
	return &contract.OverloadError{
		Reason:     contract.Concurrency,
		RetryAfter: g.mean * ahead / time.Duration(g.limit),
		Detail:     "all places for requests of class " + g.class + " are taken, and " + why,
	}
}
