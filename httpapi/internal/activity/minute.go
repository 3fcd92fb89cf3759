package activity

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// The limits of one minute.
const (
	// maxSums bounds the sums of deletions. At that number they are logged early, so none is lost.
	maxSums = 1024
	// maxSlowLines bounds the lines about slow requests. One source gets maxSlowLinesEach, so it can't hide the others.
	maxSlowLines     = 100
	maxSlowLinesEach = 10
)

// minute holds the sums of deletions and the counts of slow requests for one wall-clock minute.
type minute struct {
	sums map[sumKey]*sum
	// slowLines counts the logged slow requests of each source, and slowLogged is their total. slowOmitted counts the
	// slow requests that weren't logged.
	slowLines               map[source]int
	slowLogged, slowOmitted int
}

type sumKey struct{ token, owner, collection, action string }

// sum is the deletions by id of one token and owner.
type sum struct {
	Counts
	// began and requestID identify the earliest request. index is the lowest known Raft index of the deletions.
	began     time.Time
	requestID string
	index     uint64
}

// minuteLocked returns the current minute.
func (r *Recorder) minuteLocked() *minute {
	if r.minute != nil {
		return r.minute
	}
	m := &minute{sums: map[sumKey]*sum{}, slowLines: map[source]int{}}
	now := r.opts.Now()
	r.minute = m
	r.timer = time.AfterFunc(now.Truncate(time.Minute).Add(time.Minute).Sub(now), func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.minute == m { // the timer may have fired just before flushLocked stopped it
			r.flushLocked()
		}
	})
	return m
}

// flushLocked ends the current minute.
func (r *Recorder) flushLocked() {
	if r.minute == nil {
		return
	}
	r.logSums(r.minute.sums)
	if n := r.minute.slowOmitted; n > 0 {
		r.opts.Log.Info("more requests were slow; snipctl top counts them all", "count", n)
	}
	r.timer.Stop()
	r.minute = nil
	r.timer = nil
}

// logSums logs the sums, the earliest first, and removes them.
func (r *Recorder) logSums(sums map[sumKey]*sum) {
	byTime := func(a, b sumKey) int { return sums[a].began.Compare(sums[b].began) }
	for _, key := range slices.SortedFunc(maps.Keys(sums), byTime) {
		s := sums[key]
		line := []any{
			"request_id", s.requestID, "who", key.token, "owner", key.owner, "collection", key.collection,
			"began", timeText(s.began), "action", key.action, "index", s.index,
		}
		r.opts.Audit.Info("changes", append(line, s.attributes()...)...)
	}
	clear(sums)
}

// Summed adds a change to the line that its token and owner get at the end of the minute. It is for changes that are
// too frequent for a line each.
func (r *Request) Summed(c Change) {
	rec := r.Recorder
	if rec == nil {
		return
	}
	key := sumKey{token: r.Token, owner: nameOf(c.Owner), collection: r.Collection, action: c.Action}
	rec.mu.Lock()
	defer rec.mu.Unlock()
	sums := rec.minuteLocked().sums
	s := sums[key]
	if s == nil {
		key.collection = detach(key.collection)
		s = &sum{}
		sums[key] = s
	}
	s.add(c.Counts)
	if s.began.IsZero() || r.Start.Before(s.began) { // concurrent requests end in any order
		s.began = r.Start
		s.requestID = r.ID
	}
	s.index = min(cmp.Or(s.index, c.Index), cmp.Or(c.Index, s.index))
	switch {
	case rec.closed:
		rec.flushLocked()
	case len(sums) >= maxSums:
		rec.logSums(sums)
	}
}

// admitSlow reports whether a slow request gets a line.
func (r *Recorder) admitSlow(who source) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return false
	}
	m := r.minuteLocked()
	if m.slowLogged == maxSlowLines || m.slowLines[who] == maxSlowLinesEach {
		m.slowOmitted++
		return false
	}
	m.slowLogged++
	who.collection = detach(who.collection)
	m.slowLines[who]++
	return true
}
