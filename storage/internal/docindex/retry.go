package docindex

import "time"

// This file decides when a load is tried again after the index didn't fit. Each attempt reads the collection's
// documents, so time alone is no reason: there must be more room, or less to index.

// shrinkShare says by how much a collection must shrink for another attempt: by a sixteenth of what the last one read.
const shrinkShare = 16

// shortfall is what a load has found out before it ran out of memory. The zero value prevents no load.
type shortfall struct {
	// indexBytes is the size that the unfinished index had reached.
	indexBytes int64
	// excessWeight is the weight of documents (see weight) that the collection must still lose. Commits update it.
	excessWeight int64
}

// mayLoad reports whether a load of a collection's index should start now. The caller holds w.mu.
func (w *Indexes) mayLoad(c *collection, now time.Time) bool {
	if c.load != nil || now.Before(c.retry) {
		return false
	}
	if c.shortfall.excessWeight <= 0 || w.roomFor(c, now) >= c.shortfall.indexBytes {
		return true
	}
	c.retry = now.Add(idleAfter) // roomFor looks at all collections, which is too slow for each query
	return false
}

// roomFor returns the memory that a load could get, by evicting the idle indexes and the one that it replaces.
func (w *Indexes) roomFor(c *collection, now time.Time) int64 {
	room := w.o.LimitBytes
	for _, other := range w.collections {
		if other != c && now.Sub(other.queried) < idleAfter {
			room -= other.bytes
		}
	}
	return min(room, maxIndexBytes)
}

// noteGrowth tells the collections whose indexes didn't fit how a commit changes their weight. The caller holds w.mu.
func (w *Indexes) noteGrowth(changes *Changes) {
	for i := range changes.documents {
		change := &changes.documents[i]
		if c := w.collections[change.coll]; c != nil && c.shortfall.indexBytes > 0 {
			c.shortfall.excessWeight += change.growth
		}
	}
}
