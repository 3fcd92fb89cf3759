package vectorcache

import (
	"context"

	"github.com/snipdb/snipdb/storage/search/vector"
)

// loadToYieldTo returns the value of Snapshot.YieldTo. The caller holds c.mu.
func (c *Cache) loadToYieldTo(r Request, scopes []vector.Scope) context.Context {
	// A search that has waited for a load has already used up part of its time.
	if r.Retried || r.Vectors < vector.ParallelRows {
		return nil
	}
	if len(scopes) == 1 && scopes[0].Index != nil { // an approximate search doesn't scan the rows
		return nil
	}
	for key, load := range c.loads {
		// No search waits for a load whose old set still serves.
		if key.all && c.sets[key] == nil && load.awaited.Err() == nil {
			return load.awaited
		}
	}
	if r.Approximate { // such a search scans only until its index is built
		return c.runningBuild(r.Collection.VectorSpace())
	}
	return nil
}

// runningBuild returns a context that ends with the build of a collection's missing index, or nil. The caller holds
// c.mu.
func (c *Cache) runningBuild(coll uint32) context.Context {
	if set := c.sets[setKey{coll: coll, all: true}]; set != nil && set.index == nil && set.stopIndexing != nil {
		return set.indexing
	}
	return nil
}
