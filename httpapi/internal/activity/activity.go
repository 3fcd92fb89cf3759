// Package activity records who did what on a node, for its operator: log lines about deletions and slow requests, the
// owners that keep the node busy, and the tokens that are in use near their expiry. All of it takes bounded memory.
//
// A purge can't reach the log output. So this package is given no text, no document id and no value of a filter.
package activity

import (
	"log/slog"
	"sync"
	"time"
)

// Options are the settings of a Recorder. All are required.
type Options struct {
	// Audit receives the log lines about changes. Log receives the lines about slow requests.
	Audit, Log *slog.Logger
	// Slow is the duration above which a request counts as slow. If Slow is negative, no request does.
	Slow time.Duration
	Now  func() time.Time
}

// Recorder collects the activity of all requests on a node. It is safe for concurrent use.
type Recorder struct {
	opts   Options
	busy   busyOwners
	tokens expiringTokens

	mu sync.Mutex // guards all below
	// minute collects what is logged when timer fires. Both are nil until the minute's first entry.
	minute *minute
	timer  *time.Timer
	closed bool
}

// New returns a Recorder. The caller must close it.
func New(o Options) *Recorder {
	return &Recorder{opts: o, busy: busyOwners{current: newWindow(o.Now())}}
}

// Close logs the sums of the current minute. Later deletions are logged at once.
func (r *Recorder) Close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closed = true
	r.flushLocked()
}

// timeText formats a time as `snipdb restore --to-time` takes it.
func timeText(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000Z") }
