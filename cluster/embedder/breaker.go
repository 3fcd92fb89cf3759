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

// breaker is a circuit breaker. While it is open, it holds back all calls to a failing server. Its pauses grow
// exponentially until a call succeeds. Occasional failures leave it closed, and are retried at once.
type breaker struct {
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

func newBreaker(parallel int) *breaker {
	return &breaker{
		parallel: parallel,
		pause:    newPause(firstPause, longestPause),
		limits:   newPause(firstLimited, longestLimited),
	}
}

// newPause returns a backoff that doubles, with jitter.
func newPause(first, longest time.Duration) *backoff.ExponentialBackOff {
	pause := backoff.NewExponentialBackOff()
	pause.InitialInterval = first
	pause.MaxInterval = longest
	pause.Multiplier = 2
	pause.Reset()
	return pause
}

func (b *breaker) succeeded() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.pause.Reset()
	b.limits.Reset()
	b.limitedSince = time.Time{}
	b.err = nil
	b.failures = 0
}

// close lets calls through again at once, by ending the current pause.
func (b *breaker) close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.until = time.Time{}
}

func (b *breaker) failed(err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.err = err
	var e *callError
	if !errors.As(err, &e) {
		e = &callError{}
	}
	now, next := time.Now(), time.Duration(0)
	during := now.Before(b.until) // calls that began before the pause don't lengthen it
	switch {
	case e.limited:
		b.limitedSince = cmp.Or(b.limitedSince, now)
		if !during {
			next = min(b.limits.NextBackOff(), longestLimited)
		}
	case !during:
		b.failures++
	}
	if b.failures > b.parallel {
		next = b.pause.NextBackOff()
		b.failures = 0
	}
	next = max(next, e.after)
	if until := now.Add(next); until.After(b.until) {
		b.until = until
	}
}

// ignoreFailure takes back a failure that was the fault of the texts, not of the server.
func (b *breaker) ignoreFailure(err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.err == err {
		b.err = nil
		b.failures = 0
	}
}

// openError returns the error of the last call while the breaker is open, and nil while it is closed.
func (b *breaker) openError() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if time.Now().Before(b.until) {
		return b.err
	}
	return nil
}

// allowedCalls returns how many calls may run concurrently. After a 429, a single call at a time probes whether the
// rate limit has ended.
func (b *breaker) allowedCalls(usual int) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case time.Now().Before(b.until):
		return 0
	case !b.limitedSince.IsZero():
		return 1
	}
	return usual
}

// openUntil returns when the breaker lets calls through again. That time is in the past if the breaker is closed.
func (b *breaker) openUntil() time.Time {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.until
}

// lastingLimit returns an error if calls have met a rate limit for longer than the longest pause, twice over.
func (b *breaker) lastingLimit() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	lasted := time.Since(b.limitedSince)
	isStillCalled := time.Since(b.until) < longestLimited // otherwise the limit may have ended unnoticed
	if !isLimited(b.err) || !isStillCalled || lasted < 2*longestLimited {
		return nil
	}
	return fmt.Errorf("no call has succeeded for %.0f minutes: %w", lasted.Minutes(), b.err)
}

// last returns the error of the last call.
func (b *breaker) last() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.err
}
