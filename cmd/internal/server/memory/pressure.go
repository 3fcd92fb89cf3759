package memory

import (
	"context"
	"time"

	"github.com/snipdb/snipdb/storage"
)

// levels are the steps in which memory is given up. Each has the fractions of their budgets that the caches and the
// indexes may still use: see storage.MemoryLimits.
var levels = [...]struct{ caches, indexes float64 }{
	{1, 1},
	{0.75, 1},
	{0.5, 1},
	{0.25, 1},
	noCaches: {0, 1},
	{0, 0.5},
	noIndexes: {0, 0},
}

const (
	noCaches  = 4
	noIndexes = 6
)

const (
	// flushWait bounds the wait for a flush, which doesn't end on a full disk.
	flushWait = 2 * time.Second
	// roomWait and backlogWait bound the waits of AwaitRoom for requests and for the text index.
	roomWait    = 2 * time.Second
	backlogWait = 30 * time.Second
	// These keep flushes from being too frequent or too small. Lasting memory pressure would otherwise fill RocksDB's
	// level 0 with tiny files. A flush of largeFlushBytes, as after a large write, needn't wait for the interval.
	flushInterval   = 10 * time.Second
	minFlushBytes   = 4 * mebibyte
	largeFlushBytes = 16 * mebibyte
	// Once the caches haven't shrunk for calmTime, they may grow until the process reaches goPercent instead of
	// lowPercent.
	calmTime = time.Minute
	// Forced garbage collections may take at most 1/collectionShare of the time, except while caches are being shrunk.
	collectionShare = 10
	// smallJobBytes is what a child process needs for a small file.
	smallJobBytes = 16 * mebibyte
)

// MakeRoom frees memory so that the process can grow by the given number of bytes. It reports whether the process would
// then stay within gatePercent of its limit.
func (g *Governor) MakeRoom(bytes int64) bool {
	if g.limit == 0 || g.fits(bytes, highPercent) {
		return true
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.fits(bytes, highPercent) { // another caller has made room
		return true
	}
	// Force a garbage collection, because a node that refuses work allocates too little to trigger one. Forced
	// collections are rate-limited, except when a cache or an index is about to be dropped: collecting the garbage may
	// make that unnecessary.
	if len(g.freed) < noCaches || g.mustDropIndexes(bytes) || !time.Now().Before(g.nextCollection) {
		g.collect()
	}
	g.shrinkCaches(bytes)
	for g.mustDropIndexes(bytes) {
		g.shrinkOneLevel()
	}
	return g.fits(bytes, gatePercent)
}

// MakeRoomForEntry is MakeRoom for applying a log entry. It also counts what the text index has yet to take for earlier
// entries, which no measurement shows.
func (g *Governor) MakeRoomForEntry(bytes int64) bool {
	return g.MakeRoom(bytes + g.store.IndexBacklog())
}

// AwaitRoom is MakeRoomForEntry for an entry that is committed, and so can't be refused. If there is no room, it may
// wait until the text index has flushed its backlog, and for much memory also briefly for running requests.
func (g *Governor) AwaitRoom(bytes int64, mayWait bool) {
	if !mayWait {
		g.MakeRoom(bytes)
		return
	}
	began := time.Now()
	isLarge := bytes >= percent(g.limit, 100-goPercent)
	for !g.MakeRoomForEntry(bytes) {
		var longest time.Duration
		switch {
		case g.store.IndexBacklog() > 0:
			longest = backlogWait
		case isLarge:
			longest = roomWait
		}
		if longest == 0 || began.UnixNano() < g.nextRoomWait.Load() {
			return
		}
		if waited := time.Since(began); waited >= longest {
			// A node that stays short of memory must still keep up with the log, so it waits at most half of the time.
			g.nextRoomWait.Store(time.Now().Add(min(waited, longest)).UnixNano())
			return
		}
		<-time.After(minInterval)
	}
}

// DropCaches empties the caches, but keeps the indexes. It is for an operation that has run out of memory, and doesn't
// know how much more it needs.
func (g *Governor) DropCaches() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.shrinkCaches(g.limit)
}

// Free returns how many bytes child processes may use: the room below lowPercent, because a child can grow faster than
// it is measured. If that is less than wanted, Free first collects garbage, subject to the rate limit.
func (g *Governor) Free(wanted int64) int64 {
	if !g.fits(wanted, lowPercent) {
		g.mu.Lock()
		defer g.mu.Unlock()
		if !time.Now().Before(g.nextCollection) {
			g.collect()
		}
	}
	used := g.used()
	// Full caches or large indexes keep a healthy node above lowPercent. A small job must neither cost it its caches
	// nor be refused.
	small := min(max(percent(g.limit, gatePercent-highPercent), smallJobBytes), Gate(g.limit)-used)
	return max(percent(g.limit, lowPercent)-used, small)
}

// fits reports whether the process stays within a watermark if it grows by some bytes.
func (g *Governor) fits(bytes, watermark int64) bool {
	return g.used()+bytes <= percent(g.limit, watermark)
}

// The following methods must be called with mu held, except for review and keepFlushing.

// shrinkCaches shrinks the caches until the process could grow by bytes and stay below the low watermark. If that isn't
// enough, it flushes the memtables.
func (g *Governor) shrinkCaches(bytes int64) {
	for len(g.freed) < noCaches && !g.fits(bytes, lowPercent) {
		g.shrinkOneLevel()
	}
	// RocksDB enforces the memtables' limit only during a write. So flush them here, because memory must be freed on an
	// idle node too (invariant M1).
	if g.fits(bytes, lowPercent) {
		return
	}
	unflushed := g.store.Unflushed()
	if unflushed < largeFlushBytes && time.Since(g.flushed) < flushInterval {
		return
	}
	if unflushed >= minFlushBytes || !g.fits(0, gatePercent) {
		g.flush()
	}
}

// mustDropIndexes reports whether indexes must be dropped. That is so if the process is already above gatePercent, or
// if dropping them would let it grow by bytes without exceeding gatePercent. The indexes are kept if the request
// wouldn't fit even without them.
func (g *Governor) mustDropIndexes(bytes int64) bool {
	if len(g.freed) == noIndexes || g.fits(bytes, gatePercent) {
		return false
	}
	return !g.fits(0, gatePercent) || g.fits(bytes-g.store.MemoryUse().Caches, gatePercent)
}

// shrinkOneLevel shrinks the caches or indexes to the next entry of levels, and records how much that has freed.
func (g *Governor) shrinkOneLevel() {
	if len(g.freed) == 0 {
		g.log.Info("shrinking the caches, because memory is short", "used", inMiB(g.used()), "limit", inMiB(g.limit))
	}
	before := g.store.MemoryUse().Caches
	g.freed = append(g.freed, 0)
	g.resize()
	g.freed[len(g.freed)-1] = max(before-g.store.MemoryUse().Caches, 0)
	g.shrunk = time.Now()
	g.collect()
}

// resize gives the store the limits of the present level.
func (g *Governor) resize() {
	g.level.Store(int64(len(g.freed)))
	level := levels[len(g.freed)]
	err := g.store.SetMemoryLimits(storage.MemoryLimits{
		MemoryBytes: g.budget.RocksDB,
		VectorBytes: g.budget.Vectors,
		CacheShare:  level.caches,
		IndexShare:  level.indexes,
	})
	if err != nil {
		g.log.Error("can't resize the caches", "error", err)
	}
}

func (g *Governor) collect() {
	start := time.Now()
	g.release()
	g.nextCollection = start.Add(collectionShare * time.Since(start))
}

// flush frees the memtables.
func (g *Governor) flush() {
	g.flushed = time.Now()
	done := make(chan struct{})
	select {
	case g.flushes <- done:
	default: // an earlier flush is stuck
		return
	}
	select {
	case <-done:
		g.collect()
	case <-time.After(flushWait):
	}
}

// keepFlushing performs the flushes that the method flush requests, until ctx ends.
func (g *Governor) keepFlushing(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case done := <-g.flushes:
			if err := g.store.Flush(); err != nil {
				g.log.Warn("can't flush the memtables to free their memory", "error", err)
			}
			close(done)
		}
	}
}

// review lets the caches grow again as far as there is room, and says so if the node needs more memory.
func (g *Governor) review() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.freed) > 0 && time.Since(g.shrunk) >= reviewInterval {
		g.restoreLevels()
	}
	g.warnOfShortage()
}

// restoreLevels undoes the calls of shrinkOneLevel, latest first, as long as there is room for the bytes that each has
// freed. To avoid oscillation, the process must stay below a lower watermark than the one that triggers the shrinking.
// For example, indexes are dropped above gatePercent, and come back only if they fit below highPercent.
func (g *Governor) restoreLevels() {
	g.collect()
	used := g.used()
	for level := len(g.freed); level > 0; level-- {
		watermark := int64(lowPercent)
		switch {
		case level > noCaches:
			watermark = highPercent
		case time.Since(g.shrunk) >= calmTime:
			// Otherwise a node that normally runs above lowPercent would never get its caches back after one spike.
			watermark = goPercent
		}
		if used+g.freed[level-1] > percent(g.limit, watermark) {
			break
		}
		used += g.freed[level-1]
		g.freed = g.freed[:level-1]
	}
	// Resize even if the level is unchanged, to evict vocabularies and vectors that have become idle since (invariant
	// M1).
	g.resize()
	if len(g.freed) == 0 {
		g.log.Info("the caches have their full size again")
	}
	if len(g.freed) < noCaches {
		g.shortage.Store(0)
		return
	}
	// The node needs room for its indexes and for the smallest caches.
	for _, bytes := range g.freed[noCaches-1:] {
		used += bytes
	}
	g.shortage.Store(limitFor(used, lowPercent))
}
