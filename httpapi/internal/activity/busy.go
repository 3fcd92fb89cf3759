package activity

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/snipdb/snipdb/httpapi/wire"
)

const (
	// windowLength is the time that one window covers. A report sums the current and the previous window.
	windowLength = 5 * time.Minute
	// maxSources bounds the sources in a window. A source with more than 2/maxSources of the total running time is
	// guaranteed to be among them.
	maxSources = 1024
	// maxReported bounds the sources in a report.
	maxReported = 100
)

// source is who a request is attributed to, within a collection: its owner, or its token if it names no owner.
type source struct{ owner, token, collection string }

// detach copies a substring of the HTTP request line. Keeping the substring would keep the whole line in memory.
func detach(s string) string { return strings.Clone(s) }

// usage sums the requests of a source since the source was added to a window.
type usage struct {
	requests, slow           int64
	queued, running, longest time.Duration
	// weight is the running time minus what prune has subtracted.
	weight time.Duration
}

func (u *usage) add(other *usage) {
	u.requests += other.requests
	u.slow += other.slow
	u.queued += other.queued
	u.running += other.running
	u.longest = max(u.longest, other.longest)
	u.weight += other.running
}

// window is a weighted Misra-Gries summary of the running time.
type window struct {
	since   time.Time
	sources map[source]*usage
}

func newWindow(since time.Time) window { return window{since: since, sources: map[source]*usage{}} }

// prune removes at least half of the sources. It subtracts the median weight from every source, and drops the sources
// that have no weight left. Without the subtraction, old sources would keep their lead, and a new source with many
// short requests would be dropped every time.
func (w window) prune() {
	weights := make([]time.Duration, 0, len(w.sources))
	for _, u := range w.sources {
		weights = append(weights, u.weight)
	}
	slices.Sort(weights)
	median := weights[len(weights)/2]
	for who, u := range w.sources {
		u.weight -= median
		if u.weight <= 0 {
			delete(w.sources, who)
		}
	}
}

// busyOwners counts each request in the window in which it ends.
type busyOwners struct {
	mu sync.Mutex
	// previous is zero during the first window.
	previous, current window
}

func (b *busyOwners) advanceLocked(now time.Time) {
	passed := now.Sub(b.current.since) / windowLength
	if passed < 1 {
		return
	}
	since := b.current.since.Add(passed * windowLength)
	b.previous = b.current
	if passed > 1 { // the node was idle
		b.previous = window{since: since.Add(-windowLength)}
	}
	b.current = newWindow(since)
}

func (b *busyOwners) add(who source, now time.Time, queued, running time.Duration, slow bool) {
	one := usage{requests: 1, queued: queued, running: running, longest: queued + running}
	if slow {
		one.slow = 1
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.advanceLocked(now)
	u := b.current.sources[who]
	if u == nil {
		if len(b.current.sources) == maxSources {
			b.current.prune()
		}
		who.collection = detach(who.collection)
		u = &usage{}
		b.current.sources[who] = u
	}
	u.add(&one)
}

// totals returns the sums of both windows.
func (b *busyOwners) totals(now time.Time) (since time.Time, totals map[source]usage) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.advanceLocked(now)
	totals = map[source]usage{}
	for _, w := range []window{b.current, b.previous} {
		if !w.since.IsZero() {
			since = w.since
		}
		for who, u := range w.sources {
			total := totals[who]
			total.add(u)
			totals[who] = total
		}
	}
	return since, totals
}

// Busiest returns the sources whose requests have run longest in the last five to ten minutes, the busiest first.
func (r *Recorder) Busiest() wire.Activity {
	since, totals := r.busy.totals(r.opts.Now())
	ms := func(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }
	items := make([]wire.OwnerActivity, 0, len(totals))
	for who, u := range totals {
		items = append(items, wire.OwnerActivity{
			Owner: who.owner, Token: who.token, Collection: who.collection, Requests: u.requests, Slow: u.slow,
			RunningMS: ms(u.running), QueuedMS: ms(u.queued), LongestMS: ms(u.longest),
		})
	}
	slices.SortFunc(items, func(a, b wire.OwnerActivity) int { return cmp.Compare(b.RunningMS, a.RunningMS) })
	return wire.Activity{Since: wire.Time{Time: since}, Items: items[:min(len(items), maxReported)]}
}
