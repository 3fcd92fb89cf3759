package embedder

import (
	"cmp"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/cenkalti/backoff/v7"
)

const (
	// firstPause and longestPause bound the backoff after failures. A server may ask for a longer pause.
	firstPause   = 200 * time.Millisecond
	longestPause = 2 * time.Second
	// firstLimited and longestLimited bound the pause after a 429. Providers count refused calls against the rate
	// limit too, so frequent retries would use it up.
	firstLimited   = time.Second
	longestLimited = time.Minute
	// longestAfter caps the pause that a server asks for. Azure OpenAI asks for a day when a limit per minute is
	// exceeded, and the pause stops all collections.
	longestAfter = time.Minute
)

// gate is a circuit breaker: it holds back all calls to a failing server, with exponential backoff. The gate is closed
// while the breaker has tripped. Occasional failures don't trip it, and are retried at once.
type gate struct {
	// parallel is the number of concurrent calls. The breaker trips after more than that many consecutive failures.
	// Fewer can come from a healthy server, because a call that fails returns sooner than one that succeeds.
	parallel int

	mu       sync.Mutex
	pause    *backoff.ExponentialBackOff
	limits   *backoff.ExponentialBackOff // the pauses of a rate limit
	until    time.Time
	err      error // of the last call
	failures int   // since the last success or pause
	// limitedSince is when the first call since the last success met a rate limit; zero if none did.
	limitedSince time.Time
}

func newGate(parallel int) *gate {
	return &gate{
		parallel: parallel,
		pause:    newPause(firstPause, longestPause),
		limits:   newPause(firstLimited, longestLimited),
	}
}

// newPause returns a backoff that doubles, with jitter.
func newPause(first, longest time.Duration) *backoff.ExponentialBackOff {
	b := backoff.NewExponentialBackOff()
	b.InitialInterval, b.MaxInterval, b.Multiplier = first, longest, 2
	b.Reset()
	return b
}

func (g *gate) succeeded() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.pause.Reset()
	g.limits.Reset()
	g.limitedSince = time.Time{}
	g.err = nil
	g.failures = 0
}

// open lets calls through again at once, by ending the circuit breaker's current pause.
func (g *gate) open() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.until = time.Time{}
}

func (g *gate) failed(err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.err = err
	var e *callError
	if !errors.As(err, &e) {
		e = &callError{}
	}
	now, next := time.Now(), time.Duration(0)
	during := now.Before(g.until) // calls that began before the pause don't lengthen it
	switch {
	case e.limited:
		g.limitedSince = cmp.Or(g.limitedSince, now)
		if !during {
			next = min(g.limits.NextBackOff(), longestLimited)
		}
	case !during:
		g.failures++
	}
	if g.failures > g.parallel {
		next = g.pause.NextBackOff()
		g.failures = 0
	}
	next = max(next, e.after)
	if until := now.Add(next); until.After(g.until) {
		g.until = until
	}
}

// ignoreFailure takes back a failure that was the fault of the texts, not of the server.
func (g *gate) ignoreFailure(err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.err == err {
		g.err = nil
		g.failures = 0
	}
}

// closed returns the error that keeps the gate closed, or nil if it is open.
func (g *gate) closed() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if time.Now().Before(g.until) {
		return g.err
	}
	return nil
}

// allowedCalls returns how many calls may run concurrently. After a 429, a single call at a time probes whether the
// rate limit has ended.
func (g *gate) allowedCalls(usual int) int {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case time.Now().Before(g.until):
		return 0
	case !g.limitedSince.IsZero():
		return 1
	}
	return usual
}

// opens returns when the gate lets calls through again. That time is in the past if the gate is open.
func (g *gate) opens() time.Time {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.until
}

// lastingLimit returns an error if calls have met a rate limit for longer than the longest pause, twice over.
func (g *gate) lastingLimit() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	lasted := time.Since(g.limitedSince)
	isStillCalled := time.Since(g.until) < longestLimited // otherwise the limit may have ended unnoticed
	if !isLimited(g.err) || !isStillCalled || lasted < 2*longestLimited {
		return nil
	}
	return fmt.Errorf("no call has succeeded for %.0f minutes: %w", lasted.Minutes(), g.err)
}

// last returns the error of the last call.
func (g *gate) last() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.err
}
