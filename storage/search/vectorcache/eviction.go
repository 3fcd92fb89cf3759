package vectorcache

import (
	"os"
	"time"

	"github.com/snipdb/snipdb/storage/search/vector"
	"github.com/snipdb/snipdb/storage/snippet"
)

// This file decides which vectors are resident in memory. Memory is freed in the order of least harm: first by dropping
// codes (codes.go), then by spilling rows that are also in a spill file, where searches still find them, then by
// dropping approximate indexes, and last by evicting whole sets. Within each step, the least recently searched set goes
// first. As an exception, the old set of a rewrite goes before any index once its own index has moved. The callers of
// the unexported methods hold Cache.mu.

// A set isn't evicted for another for some time after a search. Otherwise two collections that don't both fit would
// evict each other in turn.
const (
	// minResidency is that time for all sets.
	minResidency = time.Minute
	// longResidency replaces it for a collection that is large enough for a spill file, unless a search of another whole
	// collection has no other way to get room. Anything else gains too little to pay for loading such a set again.
	longResidency = 15 * time.Minute
)

// inUse reports whether a collection was searched within a residency. A small collection gets only minResidency.
func (c *Cache) inUse(searched time.Time, vectors int64, residency time.Duration) bool {
	if vectors < minWriteRows {
		residency = minResidency
	}
	return searched.After(c.now().Add(-residency))
}

// isIdle reports whether a set may be evicted for another. An owner's set gets only minResidency.
func (c *Cache) isIdle(set *cachedSet, residency time.Duration) bool {
	if !set.all {
		residency = minResidency
	}
	return !c.inUse(set.searched, int64(set.vectors()), residency)
}

// givesWayToReturn reports whether a set may be evicted for a collection that comes back.
func (c *Cache) givesWayToReturn(set *cachedSet) bool {
	return !set.all || c.isIdle(set, longResidency)
}

// reclaimableBytes returns the memory that evicting some sets and spilling the others would free.
func (c *Cache) reclaimableBytes(mayEvict func(*cachedSet) bool) (bytes int64) {
	for _, set := range c.sets {
		if mayEvict(set) {
			bytes += set.bytes
		} else {
			bytes += set.SpillableBytes()
		}
	}
	return bytes
}

// loadLimit is how much of the memory loads and index builds may fill. The rest is for new vectors.
func (c *Cache) loadLimit() int64 { return c.opts.LimitBytes / 10 * snippet.VectorLoadTenths }

// SetLimit changes Options.LimitBytes. residentShare, from 0 to 1, sets a lower limit for the data that is cheap to
// read again: the rows that are also in a spill file, and the sets of single owners. Such data stays in memory only
// while the cache uses at most residentShare*bytes.
func (c *Cache) SetLimit(bytes int64, residentShare float64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.opts.LimitBytes = bytes
	c.residentShare = residentShare
	c.shrinkCodes()
	c.spillDownTo(c.residentLimit(), c.now())
	for key, set := range c.sets {
		// While memory is short, loads don't evict idle sets to make room, so idle owners' sets are removed here.
		inTheWay := residentShare < 1 && c.isIdle(set, minResidency)
		if !key.all && (inTheWay || c.used > c.residentLimit()) {
			c.remove(set)
		}
	}
	c.shrink()
	for _, set := range c.sets {
		c.pageIn(set)
	}
}

func (c *Cache) residentLimit() int64 { return int64(c.residentShare * float64(c.opts.LimitBytes)) }

// mayBeResident reports whether rows of the given size may be loaded into memory. Usually other sets can be evicted for
// them, so they only have to fit into loadLimit. While the node is short of memory, they must also fit beside all that
// is cached already.
func (c *Cache) mayBeResident(bytes int64) bool {
	if c.residentShare < 1 && c.used+bytes > c.residentLimit() {
		return false
	}
	return bytes <= c.loadLimit()
}

// shrink frees memory until the rest is within the limit.
func (c *Cache) shrink() {
	if c.used <= c.opts.LimitBytes {
		return
	}
	c.spillDownTo(c.opts.LimitBytes, c.now())
	for key, load := range c.loads {
		// Dropping an index that a rewrite shares would free nothing, so the old set goes instead.
		if old := c.sets[key]; old != nil && load.sharedBytes > 0 && c.used > c.opts.LimitBytes {
			c.remove(old)
		}
	}
	for e := c.lru.Back(); e != nil && c.used > c.opts.LimitBytes; e = e.Prev() {
		set := e.Value.(*cachedSet)
		set.index = nil
		c.account(set)
	}
	c.evictDownTo(c.opts.LimitBytes, anySet)
}

// admit makes room for some bytes, at the expense of idle sets. It fails if recently searched sets take the room, and
// then evicts nothing: the idle sets would come back, only to be evicted by the next attempt.
func (c *Cache) admit(bytes int64, residency time.Duration) bool {
	target := c.loadLimit() - bytes
	c.spillDownTo(target, c.now().Add(-minResidency))
	isIdle := func(set *cachedSet) bool { return c.isIdle(set, residency) }
	excess := c.used - target
	for e := c.lru.Back(); e != nil && excess > 0; e = e.Prev() {
		if set := e.Value.(*cachedSet); isIdle(set) {
			excess -= set.bytes
		}
	}
	if excess <= 0 {
		c.evictDownTo(target, isIdle)
	}
	return c.used <= target
}

// spillDownTo spills rows until at most target bytes are used. It spares the sets that were searched after a time.
func (c *Cache) spillDownTo(target int64, before time.Time) {
	for e := c.lru.Back(); e != nil && c.used > target; e = e.Prev() {
		set := e.Value.(*cachedSet)
		if set.searched.After(before) {
			return
		}
		set.Spill(c.used - target)
		c.account(set)
	}
}

// evictDownTo evicts sets for which mayEvict is true, until at most target bytes are used.
func (c *Cache) evictDownTo(target int64, mayEvict func(*cachedSet) bool) {
	for e := c.lru.Back(); e != nil && c.used > target; {
		set := e.Value.(*cachedSet)
		e = e.Prev()
		if mayEvict(set) {
			c.remove(set)
		}
	}
}

// admitResident makes room for a set that needs some bytes to be resident, and reports whether it could.
func (c *Cache) admitResident(need int64, residency time.Duration) bool {
	if !c.mayBeResident(need) {
		return false
	}
	// A set that is partly spilled anyway gives way to one that fits.
	for e := c.lru.Back(); e != nil && c.used+need > c.loadLimit(); e = e.Prev() {
		if set := e.Value.(*cachedSet); set.SpilledBytes() > 0 {
			set.Spill(c.used + need - c.loadLimit())
			c.account(set)
		}
	}
	return c.admit(need, residency)
}

// startLoadIfRoom starts the load for a search of a whole collection, or returns nil if there is no room. A collection
// that doesn't fit into the memory is loaded into its spill file. It also prefers that file to evicting a collection
// within longResidency, whose next search would evict this one in turn.
func (c *Cache) startLoadIfRoom(a *absentee) *load {
	for _, residency := range []time.Duration{longResidency, minResidency} {
		if c.admitResident(a.residentBytes(), residency) {
			return c.startLoad(a.setKey, loading, a.residentBytes(), false)
		}
		need := a.spilledBytes()
		if need > c.loadLimit() || a.lacksDisk {
			continue
		}
		// Even recently searched sets spill rows for this one. That only slows their searches down.
		c.spillDownTo(c.loadLimit()-need, c.now())
		if c.admit(need, residency) {
			return c.startLoad(a.setKey, loading, need, true)
		}
	}
	return nil
}

// pageIn makes the spilled chunks of a set resident, in the background, as long as there is room.
func (c *Cache) pageIn(set *cachedSet) {
	if set.state != serving || !c.mayPageIn(set) {
		return
	}
	c.enter(set, pagingIn)
	c.background.Go(func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		for c.ctx.Err() == nil && set.state == pagingIn && c.mayPageIn(set) {
			chunk, _ := set.NextSpilled()
			c.mu.Unlock() // commits and searches must not wait for the disk
			bytes := chunk.Read(nil)
			c.mu.Lock()
			// Meanwhile, the set may have been evicted, or have spilled further chunks.
			next, _ := set.NextSpilled()
			stillWanted := next == chunk && set.state == pagingIn
			if bytes != nil && stillWanted {
				set.MakeResident(bytes)
				c.account(set)
			}
		}
		if set.state == pagingIn {
			c.enter(set, serving)
		}
		c.reloadIfNeeded(set) // a read may have found the file damaged
	})
}

// mayPageIn reports whether a set has a spilled chunk, and there is room for it.
func (c *Cache) mayPageIn(set *cachedSet) bool {
	chunk, bytes := set.NextSpilled()
	if chunk == nil || set.file.damaged() || !c.mayBeResident(bytes) {
		return false
	}
	if c.used+bytes <= c.loadLimit() {
		return true
	}
	// Others give way only to a recently searched set that then fits as a whole.
	fitsWhole := set.bytes+set.SpilledBytes() <= c.loadLimit()
	return !c.isIdle(set, minResidency) && fitsWhole && c.admit(bytes, longResidency)
}

// wasteful reports whether so many rows of a set are deleted that it is worth loading the set again.
func wasteful(deleted, rows int) bool { return deleted > 100 && deleted > rows/3 }

// mostlyDeleted reports whether so many rows are deleted that they must leave the spill file, however few they are.
func mostlyDeleted(deleted, rows int) bool { return deleted > rows/2 }

// reloadIfNeeded loads a set again if it is wasteful, or if its spill file is damaged or purged. Searches use the old
// set meanwhile, if it is intact and there is room for both.
func (c *Cache) reloadIfNeeded(set *cachedSet) {
	if !set.inCache() || c.loads[set.setKey] != nil {
		return
	}
	if set.state == ownerBorrowed { // the collection's set will soon replace this one, so deleted rows don't matter
		if set.borrowed.Damaged() {
			c.remove(set)
		}
		return
	}
	damaged := set.file.damaged()
	lostFile := set.state == superseded
	staleFile := set.file.File != nil && mostlyDeleted(set.Deleted(), set.Len())
	if !damaged && !lostFile && !staleFile && !wasteful(set.Deleted(), set.Len()) {
		return
	}
	if damaged || lostFile {
		_ = os.Remove(c.spillPath(set.coll)) // if that fails, the next set is found damaged too
	}
	if damaged {
		c.opts.Log.Warn("a spill file is damaged, and is written again; check the disk", "file", c.spillPath(set.coll))
		c.remove(set)
	}
	need := int64(set.Len()) * vector.BytesPerVector(set.dimension)
	if c.mayBeResident(need) && c.admit(need, longResidency) {
		first := state(ownerReading)
		if set.all {
			first = loading
		}
		c.startLoad(set.setKey, first, need, false)
		return
	}
	if c.startRewrite(set) {
		return
	}
	// There is no room for both sets. Unless the old one is still worth keeping, it goes.
	if lostFile || mostlyDeleted(set.Deleted(), set.Len()) {
		c.remove(set)
	}
}

// NotResident returns, by collection name, how many bytes of vectors are not resident in memory. A search of the whole
// collection reads them from disk. The number includes what the approximate index of such a collection lacks.
func (c *Cache) NotResident(colls []snippet.Collection) map[string]uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	missing := map[string]uint64{}
	for i := range colls {
		coll := &colls[i]
		key := setKey{coll: coll.VectorSpace(), all: true}
		// Vectors that are being loaded or paged in don't count, because they aren't missing for lack of memory.
		leftOnDisk := !c.cachedOrLoading(key) && c.warming == 0
		switch set := c.sets[key]; {
		case set != nil && set.state != pagingIn && set.SpilledBytes() > 0:
			missing[coll.Name] = uint64(set.SpilledBytes() + c.missingIndexBytes(coll, set))
		case leftOnDisk && coll.Embedded > 0:
			missing[coll.Name] = coll.Embedded*uint64(vector.BytesPerVector(coll.Dimension)) +
				uint64(c.missingIndexBytes(coll, nil))
		}
	}
	return missing
}
