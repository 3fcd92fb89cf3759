package vectorcache

import (
	"cmp"
	"slices"

	"github.com/snipdb/snipdb/storage/internal/vector"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Warm loads whole collections in the background, as far as there is room: the small ones first, so that most are ready
// soon. Then it calls done. It also starts the goroutines that write the spill files and drop unused codes.
func (c *Cache) Warm(colls []snippet.Collection, done func()) {
	c.sweep(colls)
	colls = slices.DeleteFunc(colls, func(c snippet.Collection) bool { return c.Embedded == 0 })
	slices.SortFunc(colls, func(a, b snippet.Collection) int { return cmp.Compare(a.Embedded, b.Embedded) })
	c.mu.Lock()
	c.warming = uint64(len(colls))
	c.mu.Unlock()
	c.background.Go(func() {
		for i := range colls {
			c.warmOne(&colls[i])
			c.countWarmed(colls)
		}
		done()
	})
	c.background.Go(c.writeFiles)
	c.background.Go(c.expireCodes)
}

// startWarming starts the load of a collection if that evicts nothing. It returns the collection's running load, or
// nil. The caller holds c.mu.
func (c *Cache) startWarming(coll *snippet.Collection) *load {
	key := setKey{coll: coll.VectorSpace(), all: true}
	bytes := int64(coll.Embedded) * vector.BytesPerVector(coll.Dimension)
	switch {
	case c.cachedOrLoading(key) || c.ctx.Err() != nil:
		return c.loads[key]
	case c.used+bytes <= c.loadLimit() && c.mayBeResident(bytes):
		return c.startLoad(key, loading, bytes, false)
	case c.used+bytesIfSpilled(coll, bytes) <= c.loadLimit():
		return c.startLoad(key, loading, bytesIfSpilled(coll, bytes), true)
	}
	return nil
}

// warmOne loads a collection if that evicts nothing, and waits until as much of it is resident as will be.
func (c *Cache) warmOne(coll *snippet.Collection) {
	key := setKey{coll: coll.VectorSpace(), all: true}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.startWarming(coll) == nil {
		return
	}
	for c.arriving(key) { // after a failure, a search that needs the vectors reports the error
		c.stateChanged.Wait()
	}
}

// arriving reports whether a set is being loaded or paged in. The copy of a rewrite doesn't count: the old set serves.
func (c *Cache) arriving(key setKey) bool {
	load, set := c.loads[key], c.sets[key]
	return load != nil && !load.isCopying() || set != nil && set.state == pagingIn
}

// countWarmed records that Warm has finished with one more collection. After the last collection it starts the indexes,
// under the same lock, so that rewriteScattered finds their builds running.
func (c *Cache) countWarmed(colls []snippet.Collection) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.warming--
	if c.warming == 0 {
		c.warmIndexes(colls)
	}
}

// warmIndexes starts to build the indexes of the collections whose searches are approximate by default. The caller
// holds c.mu.
func (c *Cache) warmIndexes(colls []snippet.Collection) {
	for i := range colls {
		set := c.sets[setKey{coll: colls[i].VectorSpace(), all: true}]
		if set != nil && colls[i].Approximate && CanApproximate(&colls[i]) {
			set.indexWanted = true
			// If a set doesn't fit, its rows have filled the memory by now. Spill some of them, because the index
			// speeds up searches more than resident rows do.
			if set.SpilledChunks() > 0 && set.index == nil && c.mayIndex(set) {
				need, _ := c.indexSize(set)
				c.spillForIndex(set, need)
			}
			c.maintainIndex(set, false)
		}
	}
}
