package fair

import (
	"context"
	"sync"
	"time"
)

// Waits measures how long a request has waited in Semaphores. Waits that overlap count once. The zero value is ready
// for use, from any goroutine.
type Waits struct {
	mu      sync.Mutex
	waiting int           // the number of goroutines that are waiting now
	since   time.Time     // when waiting rose above 0
	ended   time.Duration // the total of the earlier periods of waiting
}

type waitsKey struct{}

// WithWaits returns a context whose waits are added to w.
func WithWaits(ctx context.Context, w *Waits) context.Context {
	return context.WithValue(ctx, waitsKey{}, w)
}

// Total returns the time of the waits so far.
func (w *Waits) Total() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.waiting > 0 {
		return w.ended + time.Since(w.since)
	}
	return w.ended
}

func (w *Waits) begin() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.waiting == 0 {
		w.since = time.Now()
	}
	w.waiting++
}

func (w *Waits) end() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.waiting--
	if w.waiting == 0 {
		w.ended += time.Since(w.since)
	}
}
