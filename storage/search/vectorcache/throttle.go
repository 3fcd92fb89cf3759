package vectorcache

import (
	"cmp"
	"context"

	"github.com/snipdb/snipdb/storage/search/searchqueue"
	"github.com/snipdb/snipdb/storage/search/vector"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Go's scheduler shares the CPUs equally among goroutines, and a large scan has one goroutine for each CPU. So a dozen
// such scans would leave the loads almost no CPU time, and the searches that wait for these loads would time out. Large
// scans are therefore throttled while a collection is being loaded.

// Throttle makes a large search leave CPU time to a load. A nil Throttle admits every search at once.
type Throttle struct {
	queue searchqueue.Queue
	until context.Context
}

// Wait waits until a search among some owners may run. The caller calls end after the search. After an error, which is
// ctx's, nothing is held.
func (t *Throttle) Wait(ctx context.Context, owners []snippet.Owner) (end func(), err error) {
	if t == nil {
		return func() {}, nil
	}
	// The end of the load admits all waiting searches. Otherwise later searches, which aren't throttled, would starve
	// them.
	waiting, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := context.AfterFunc(t.until, cancel)
	defer stop()
	holder, err := t.queue.Acquire(waiting, owners)
	if err != nil && t.until.Err() != nil && ctx.Err() == nil {
		return func() {}, nil
	}
	if err != nil {
		return nil, cmp.Or(ctx.Err(), err)
	}
	return func() { t.queue.Release(holder) }, nil
}

// throttleFor returns the value of Snapshot.Throttle. The caller holds c.mu.
func (c *Cache) throttleFor(r Request, scopes []vector.Scope) *Throttle {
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
			return &Throttle{queue: c.scansDuringLoads, until: load.awaited}
		}
	}
	return nil
}
