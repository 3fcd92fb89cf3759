package memory

import (
	"context"
	"time"

	"github.com/snipdb/snipdb/storage"
)

// levels are the steps in which memory is given up, as the shares of storage.MemoryLimits.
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
	// These keep lasting pressure from filling RocksDB's level 0 with tiny files.
	flushInterval = 10 * time.Second
	minFlushBytes = 4 * mebibyte
	// calmTime is how long after they have shrunk the caches may grow beyond the low watermark.
	calmTime = time.Minute
	// Collections that follow no shrinking take at most 1/collectionShare of the time.
	collectionShare = 10
)

// MakeRoom frees memory so that the process can grow by some bytes, and reports whether it then stays below the gate.
func (g *Governor) MakeRoom(bytes int64) bool {
	if g.limit == 0 || g.fits(bytes, highPercent) {
		return true
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.fits(bytes, highPercent) { // another caller has made room
		return true
	}
	// A node that refuses work allocates too little for Go to collect by itself. And garbage must not cost a cache or
	// an index, so the rate limit applies only if nothing would be given up.
	if len(g.freed) < noCaches || g.mustDropIndexes(bytes) || !time.Now().Before(g.nextCollection) {
		g.collect()
	}
	g.shrinkCaches(bytes)
	for g.mustDropIndexes(bytes) {
		g.stepDown()
	}
	return g.fits(bytes, gatePercent)
}

// DropCaches gives up the caches, but not the indexes, for work of unknown size that has run out of memory.
func (g *Governor) DropCaches() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.shrinkCaches(g.limit)
}

// Free returns by how much the process can grow below the gate. If that seems to be less than wanted, it collects
// garbage first.
func (g *Governor) Free(wanted int64) int64 {
	if !g.fits(wanted, gatePercent) {
		g.mu.Lock()
		defer g.mu.Unlock()
		if !time.Now().Before(g.nextCollection) {
			g.collect()
		}
	}
	return Gate(g.limit) - g.used()
}

// fits reports whether the process stays within a watermark if it grows by some bytes.
func (g *Governor) fits(bytes, watermark int64) bool {
	return g.used()+bytes <= percent(g.limit, watermark)
}

// The callers of the following methods hold mu, except for those of review and keepFlushing.

// shrinkCaches makes room for some bytes below the low watermark, as far as the caches and memtables have it.
func (g *Governor) shrinkCaches(bytes int64) {
	for len(g.freed) < noCaches && !g.fits(bytes, lowPercent) {
		g.stepDown()
	}
	// RocksDB enforces the limit of the memtables only when it gets a write (M1).
	if g.fits(bytes, lowPercent) || time.Since(g.flushed) < flushInterval {
		return
	}
	if g.store.Unflushed() >= minFlushBytes || !g.fits(0, gatePercent) {
		g.flush()
	}
}

// mustDropIndexes reports whether the indexes stand between some work and the gate. They stay for a request that
// wouldn't fit without them either.
func (g *Governor) mustDropIndexes(bytes int64) bool {
	if len(g.freed) == noIndexes || g.fits(bytes, gatePercent) {
		return false
	}
	return !g.fits(0, gatePercent) || g.fits(bytes-g.store.MemoryUse().Caches, gatePercent)
}

// stepDown goes to the next level.
func (g *Governor) stepDown() {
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

// keepFlushing serves flush until ctx ends.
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
		g.stepUp()
	}
	g.warnOfShortage()
}

// stepUp takes back each step for whose bytes there is room below the watermark under the one that has caused it.
func (g *Governor) stepUp() {
	g.collect()
	used := g.used()
	for level := len(g.freed); level > 0; level-- {
		watermark := int64(lowPercent)
		switch {
		case level > noCaches:
			watermark = highPercent
		case time.Since(g.shrunk) >= calmTime: // otherwise one spike would cost a full node its caches for good
			watermark = goPercent
		}
		if used+g.freed[level-1] > percent(g.limit, watermark) {
			break
		}
		used += g.freed[level-1]
		g.freed = g.freed[:level-1]
	}
	g.resize() // also at the same level, because vocabularies and vectors may have become idle (M1)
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
