package vectorcache

import (
	"os"
	"time"

	"github.com/snipdb/snipdb/storage/internal/vector"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Which vectors are in memory. What is also in a file gives way first, because searches still find it there.

// inUse is how long a set keeps its memory after a search. Otherwise two collections that don't both
// fit would be loaded anew by each search.
const inUse = time.Minute

// shrink frees memory until the rest fits.
func (c *Cache) shrink() {
	c.release(0, c.limit, c.now())
	c.evict(0, c.limit, c.now())
}

// admit makes room for some bytes. It fails if the room is taken by sets in use.
func (c *Cache) admit(bytes int64) bool {
	idle := c.now().Add(-inUse)
	c.release(bytes, c.roomy(), idle)
	c.evict(bytes, c.roomy(), idle)
	return c.used+bytes <= c.roomy()
}

// release frees what is also in files until so many bytes fit below a limit: first that of the sets that were not
// searched for longest, and only if that was before a time.
func (c *Cache) release(bytes, limit int64, before time.Time) {
	for place := c.recent.Back(); place != nil && c.used+bytes > limit; place = place.Prev() {
		set := place.Value.(*vectorSet)
		if set.searched.After(before) {
			return
		}
		set.Release(c.used + bytes - limit)
		c.resize(set)
	}
}

// evict is release for whole sets.
func (c *Cache) evict(bytes, limit int64, before time.Time) {
	for c.used+bytes > limit && c.recent.Len() > 0 {
		set := c.recent.Back().Value.(*vectorSet)
		if set.searched.After(before) {
			return
		}
		c.remove(set)
	}
}

// roomy is how much of the memory loads may take. The rest is for new vectors.
func (c *Cache) roomy() int64 { return c.limit / 10 * 9 }

// beginIfRoom starts a load, unless there is no room. If there is none for a whole collection, it may stay in its file.
func (c *Cache) beginIfRoom(key ownerOf, coll *snippet.Collection, need int64) *vectorLoad {
	for place := c.recent.Back(); place != nil && need <= c.roomy() && c.used+need > c.roomy(); place = place.Prev() {
		// A set that doesn't fit anyway gives way to one that does.
		if set := place.Value.(*vectorSet); set.AwayBytes() > 0 {
			set.Release(c.used + need - c.roomy())
			c.resize(set)
		}
	}
	if need <= c.roomy() && c.admit(need) {
		return c.begin(key, need, false)
	}
	need = apart(coll, need)
	if !key.all || need > c.roomy() || c.now().Before(c.apartAfter) {
		return nil
	}
	c.release(need, c.roomy(), c.now())
	if !c.admit(need) {
		return nil
	}
	return c.begin(key, need, true)
}

// apart returns what a collection needs in memory if its vectors stay in a file, and to write that. all is what it
// needs otherwise.
func apart(coll *snippet.Collection, all int64) int64 {
	inFile := int64(coll.Embedded) * (vector.BytesPerVector(coll.Dimension) - vector.BytesPerVector(0))
	return all - inFile + inFile>>Splits
}

// fill reads chunks of a set back into memory, in the background, as long as there is room. The caller holds c.mu.
func (c *Cache) fill(set *vectorSet) {
	if set.filled != nil || !c.fillable(set) {
		return
	}
	set.filled = make(chan struct{})
	c.wait.Go(func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		for c.ctx.Err() == nil && c.fillable(set) {
			chunk, _ := set.Away()
			c.mu.Unlock()
			bytes := chunk.Read(nil)
			c.mu.Lock()
			if next, _ := set.Away(); bytes != nil && next == chunk {
				set.Hold(bytes)
				c.resize(set)
			}
		}
		close(set.filled)
		set.filled = nil
		c.renew(set)
	})
}

// fillable reports whether there is room for another chunk of a set that is not in memory.
func (c *Cache) fillable(set *vectorSet) bool {
	chunk, bytes := set.Away()
	if chunk == nil || c.sets[set.ownerOf] != set || set.file.Damaged() {
		return false
	}
	if c.used+bytes <= c.roomy() {
		return true
	}
	// Others give way only to a set that fits as a whole then.
	return !set.searched.Before(c.now().Add(-inUse)) && set.bytes+set.AwayBytes() <= c.roomy() && c.admit(bytes)
}

// renew loads a set again if many of its vectors are gone, or if its file is damaged. Searches use the old one
// meanwhile, if there is room for both.
func (c *Cache) renew(set *vectorSet) {
	damaged := set.file.File != nil && set.file.Damaged()
	if c.sets[set.ownerOf] != set || c.loads[set.ownerOf] != nil || !damaged && !wasteful(set.gone, set.Len()) {
		return
	}
	if damaged {
		_ = os.Remove(c.savedPath(set.coll)) // if that fails, this happens again
	}
	if whole := int64(set.Len()) * vector.BytesPerVector(set.dimension); whole <= c.roomy() && c.admit(whole) {
		c.begin(set.ownerOf, whole, false)
	} else if damaged || set.gone > set.Len()/2 {
		c.remove(set)
	}
}

// Unheld returns how much memory the vectors of collections lack, by the collection's name. Searches in all of a
// collection read these from disk.
func (c *Cache) Unheld(colls []snippet.Collection) map[string]uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	lack := map[string]uint64{}
	for i := range colls {
		coll, key := &colls[i], ownerOf{coll: colls[i].ID, all: true}
		switch set := c.sets[key]; {
		case set != nil && set.filled == nil && set.AwayBytes() > 0:
			lack[coll.Name] = uint64(set.AwayBytes())
		case set == nil && c.loads[key] == nil && c.warming == 0 && coll.Embedded > 0:
			lack[coll.Name] = coll.Embedded * uint64(vector.BytesPerVector(coll.Dimension))
		}
	}
	return lack
}
