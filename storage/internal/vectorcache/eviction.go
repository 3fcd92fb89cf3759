package vectorcache

import (
	"os"
	"time"

	"github.com/snipdb/snipdb/storage/internal/vector"
	"github.com/snipdb/snipdb/storage/snippet"
)

// This file decides which vectors are resident in memory. Memory is freed in the order of least harm: first by dropping
// codes (codes.go), then by spilling rows that are also in a spill file, where searches still find them, then by
// dropping approximate indexes, and last by evicting whole sets. Within each step, the least recently searched set goes
// first. As an exception, the old set of a rewrite goes before any index once its own index has moved. The callers of
// the unexported methods hold Cache.mu.

// minResidency is how long after a search a set doesn't give way to the loads of others. Otherwise two collections that
// don't both fit would evict each other at each search.
const minResidency = time.Minute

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
	idle := c.now().Add(-minResidency)
	for key, set := range c.sets {
		// While memory is short, loads don't evict idle sets to make room, so idle owners' sets are removed here.
		inTheWay := residentShare < 1 && set.searched.Before(idle)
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
	c.evictDownTo(c.opts.LimitBytes, c.now())
}

// admit makes room for some bytes, at the expense of idle sets. It fails if recently searched sets take the room.
func (c *Cache) admit(bytes int64) bool {
	target := c.loadLimit() - bytes
	idle := c.now().Add(-minResidency)
	c.spillDownTo(target, idle)
	c.evictDownTo(target, idle)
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

// evictDownTo is spillDownTo for whole sets.
func (c *Cache) evictDownTo(target int64, before time.Time) {
	for c.used > target && c.lru.Len() > 0 {
		set := c.lru.Back().Value.(*cachedSet)
		if set.searched.After(before) {
			return
		}
		c.remove(set)
	}
}

// admitResident makes room for a set that needs some bytes to be resident, and reports whether it could.
func (c *Cache) admitResident(need int64) bool {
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
	return c.admit(need)
}

// startLoadIfRoom starts the load of a whole collection that needs some bytes, or returns nil if there is no room. A
// collection that doesn't fit into the memory is loaded into its spill file.
func (c *Cache) startLoadIfRoom(key setKey, coll *snippet.Collection, need int64) *load {
	if c.admitResident(need) {
		return c.startLoad(key, loading, need, false)
	}
	need = bytesIfSpilled(coll, need)
	if need > c.loadLimit() || c.now().Before(c.retrySpillAt) {
		return nil
	}
	// Even recently searched sets spill rows for this one. That only slows their searches down.
	c.spillDownTo(c.loadLimit()-need, c.now())
	if !c.admit(need) {
		return nil
	}
	return c.startLoad(key, loading, need, true)
}

// bytesIfSpilled returns the memory that a collection needs if its quantized values stay in the spill file, including
// a buffer for writing that. resident is what it needs otherwise.
func bytesIfSpilled(coll *snippet.Collection, resident int64) int64 {
	inFile := int64(coll.Embedded) * (vector.BytesPerVector(coll.Dimension) - vector.BytesPerSpilledVector)
	return resident - inFile + min(inFile>>Splits, writeBytes)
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
	if idle := set.searched.Before(c.now().Add(-minResidency)); idle {
		return false
	}
	fitsWhole := set.bytes+set.SpilledBytes() <= c.loadLimit()
	return fitsWhole && c.admit(bytes)
}

// wasteful reports whether so many rows of a set are deleted that it is worth loading the set again.
func wasteful(deleted, rows int) bool { return deleted > 100 && deleted > rows/3 }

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
	if !damaged && !lostFile && !wasteful(set.Deleted(), set.Len()) {
		return
	}
	if damaged || lostFile {
		_ = os.Remove(c.spillPath(set.coll)) // if that fails, the next set is found damaged too
	}
	if damaged {
		c.remove(set)
	}
	need := int64(set.Len()) * vector.BytesPerVector(set.dimension)
	if c.mayBeResident(need) && c.admit(need) {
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
	// There is no room for both sets. Unless the old one is still worth keeping, it goes, and the next search loads the
	// new one.
	if lostFile || set.Deleted() > set.Len()/2 {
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
