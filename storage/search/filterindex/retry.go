package filterindex

import "time"

// This file decides when to retry loading an index that didn't fit into memory. Each attempt reads the collection's
// documents, which is too costly to repeat on a timer. So a load is retried only once more memory is available or the
// collection has shrunk.

// shrinkShare sets how much a collection must shrink before a load is retried: by 1/16 of the weight that the failed
// load had read.
const shrinkShare = 16

// shortfall records how far a load got before it ran out of memory. With the zero value, a new load is allowed.
type shortfall struct {
	// indexBytes is the size that the unfinished index had reached.
	indexBytes int64
	// excessWeight is how much the collection must still shrink (see weight) before a retry. Commits update it.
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
	// Don't check again for a while: roomFor looks at all collections, which is too slow to do for each query.
	c.retry = now.Add(idleAfter)
	return false
}

// roomFor returns how much memory a new index for c could use if all idle indexes and c's current index were evicted.
func (w *Indexes) roomFor(c *collection, now time.Time) int64 {
	room := w.o.LimitBytes
	for _, other := range w.collections {
		if other != c && now.Sub(other.queried) < idleAfter {
			room -= other.bytes
		}
	}
	return min(room, maxIndexBytes)
}

// noteGrowth applies a commit's changes to the excessWeight of each collection whose index didn't fit. The caller holds
// w.mu.
func (w *Indexes) noteGrowth(changes *Changes) {
	for i := range changes.documents {
		change := &changes.documents[i]
		if c := w.collections[change.coll]; c != nil && c.shortfall.indexBytes > 0 {
			c.shortfall.excessWeight += change.growth
		}
	}
}
