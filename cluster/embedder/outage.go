package embedder

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/embedder/bert"
	"github.com/snipdb/snipdb/storage/snippet"
)

// A usual reason to change a model is that its provider retires it. So a collection that is changing must work without
// its old model: searches use words, and writes wait only for the new vector. Each node detects such an outage from its
// own calls. Nothing is stored, so the first call that succeeds ends the outage.

const (
	// A failure is lasting once lastingFailures calls have failed one after another, over at least lastingTime.
	lastingFailures = 3
	lastingTime     = 4 * time.Second
	// healthValidity is how long a successful call proves that the server is up. A follower may make no calls for a
	// long time, so OldModelOutage starts a probe if the last success is older.
	healthValidity = 2 * time.Second
	// probeInterval is the time between the starts of two probes of a failing server.
	probeInterval = time.Second
)

// health is a failure detector for a model server.
type health struct {
	mu sync.Mutex
	// last is the error of the last call, or nil after a success. lastAt is when that call ended.
	last   *callError
	lastAt time.Time
	// failures counts the failures since the last success. The first was at firstAt, and the latest at countedAt.
	failures           int
	firstAt, countedAt time.Time
	// down is true during an outage, and probing while a goroutine runs probeUntilDecided.
	down, probing bool
}

// record notes the outcome of a call.
func (h *health) record(began time.Time, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.last, _ = errors.AsType[*callError](err)
	h.lastAt = time.Now()
	if h.last == nil {
		h.failures = 0
		h.down = false
		return
	}
	if h.failures == 0 {
		h.firstAt = h.lastAt
	}
	// Concurrent calls count as one, because a single hiccup fails them all.
	if h.failures == 0 || !began.Before(h.countedAt) {
		h.failures++
		h.countedAt = h.lastAt
	}
	lasting := h.failures >= lastingFailures && h.lastAt.Sub(h.firstAt) >= lastingTime
	h.down = h.down || h.last.denied || lasting
}

// outage returns the last error of a server that is down, and otherwise nil.
func (h *health) outage() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.down {
		return h.last
	}
	return nil
}

// beginProbing reports whether the caller must start probeUntilDecided.
func (h *health) beginProbing() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	validity := healthValidity
	if h.last != nil {
		validity = h.last.after // the server may have asked for a pause
		if h.down || h.last.limited {
			validity = max(validity, probeInterval)
		}
	}
	if h.probing || time.Since(h.lastAt) < validity {
		return false
	}
	h.probing = true
	return true
}

// continueProbing reports whether another probe is needed: the last call has failed, but the server doesn't count as
// down yet. It returns false if the server has asked for a pause longer than probeInterval.
func (h *health) continueProbing() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.probing = h.last != nil && !h.down && h.last.after <= probeInterval
	return h.probing
}

// recordHealth reports the outcome of a call to the failure detector, if the outcome says anything about the server.
func (m *model) recordHealth(ctx context.Context, began time.Time, texts []string, err error) {
	isProbe := len(texts) == 1 && texts[0] == probeText
	blamesTexts := !isProbe && (isRefused(err) || err == errNoVector)
	callerLeft := err != nil && ctx.Err() != nil
	if err == nil && m.health.outage() != nil {
		// The outage is over, so searches no longer fall back on words. The circuit breaker must not reject them.
		m.queries.close()
	}
	if !blamesTexts && !callerLeft {
		m.health.record(began, err)
	}
}

// probeUntilDecided calls a server until it has answered, or is known to be down.
func (m *model) probeUntilDecided(ctx context.Context) {
	for {
		next := time.Now().Add(probeInterval)
		_, _ = m.call(ctx, bert.Interactive, queryTimeout, []string{probeText}) // call records the outcome
		if !m.health.continueProbing() || !contract.Pause(ctx, time.Until(next)) {
			return
		}
	}
}

// OldModelOutage returns an error if a collection is changing its model, and the server of the old model is down. It
// doesn't wait, but may start a probe whose result later calls get. The error is meant to be shown to clients.
func (e *Embedders) OldModelOutage(c *snippet.Collection) error {
	if !c.Changing() {
		return nil
	}
	m := e.models[e.withKnownStandIn(c).Embedder]
	if m == nil || m.local != nil || m.fits(c) != nil {
		return nil // no server is called for the old vectors
	}
	if m.health.beginProbing() {
		e.spawn(func() { m.probeUntilDecided(e.ctx) })
	}
	if err := m.health.outage(); err != nil {
		return fmt.Errorf("the old embedder %q fails: %w", m.name, err)
	}
	return nil
}

// queryDuringChange is query for the old model of a collection that is changing. During an outage, the error wraps
// contract.ErrOtherModel, which makes the search use its words.
func (e *Embedders) queryDuringChange(
	ctx context.Context, m *model, c *snippet.Collection, text string,
) (snippet.Vector, error) {
	outage := e.OldModelOutage(c)
	// During an outage, drop the cached query vectors, so that all searches use words. A search by vector would miss
	// the texts that were written since the outage began.
	if outage != nil {
		m.mu.Lock()
		clear(m.cache)
		m.mu.Unlock()
	}
	// Call the server even during an outage, to notice its recovery at once. The exception is a server that hangs: it
	// would delay every search, so only probes call it.
	if !isSlow(outage) {
		v, err := e.query(ctx, m, c, text)
		if err == nil {
			return v, nil
		}
		outage = cmp.Or(e.OldModelOutage(c), outage) // the outage may have begun or ended during the call
		if outage == nil {
			return nil, noVector(c, err)
		}
	}
	return nil, fmt.Errorf("%w, which are being replaced: %w", contract.ErrOtherModel, outage)
}
