// Package memory keeps a node within its memory limit. It measures the whole process, because much of the memory is
// RocksDB's, which Go's runtime doesn't see. As the process grows, it gives up garbage, then caches, then indexes, and
// only then refuses writes.
//
// Invariant M1: whatever can be freed is freed without a write, so a refusal ends on an idle node too.
//
//	governor.go      the watermarks, and the background loop
//	pressure.go      shrinking the caches, and letting them grow again
//	heap.go          Go's soft memory limit
//	malloc_linux.go  the C allocator
//	process.go       measuring the process and the machine
package memory

import (
	"context"
	"fmt"
	"log/slog"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/storage"
)

const mebibyte = 1 << 20

// The watermarks, in percent of the limit.
const (
	// Above highPercent, the caches shrink until the process is below lowPercent. The gap is hysteresis.
	lowPercent  = 80
	highPercent = 90
	// goPercent is how far Go's garbage may take the process.
	goPercent = 85
	// Above gatePercent, the indexes go, and then writes are refused. The rest is for bursts between two checks.
	gatePercent = 95
	// Up to gracePercent, the gate stays open for graceTime while memory is being freed.
	gracePercent = 98
)

const (
	// The process is measured before it can reach the high watermark at maxGrowth bytes a second, so a node with much
	// free memory seldom wakes up.
	maxGrowth   = 1 << 30
	minInterval = 50 * time.Millisecond
	// reviewInterval is how often the caches may grow again, and the longest pause between two measurements.
	reviewInterval = 10 * time.Second
	// See gracePercent. The process is measured after each gracePause.
	graceTime, gracePause = 500 * time.Millisecond, 10 * time.Millisecond
)

func percent(limit, n int64) int64 { return int64(float64(limit) * float64(n) / 100) }

// limitFor returns the lowest limit, in whole MiB, of which so many bytes are less than n percent.
func limitFor(bytes, n int64) int64 { return (bytes/n*100/mebibyte + 1) * mebibyte }

// Gate returns how much of a limit the process may use before writes are refused.
func Gate(limit int64) int64 { return percent(limit, gatePercent) }

// LimitFor returns the lowest limit with which a process of some size needn't give anything up.
func LimitFor(bytes int64) int64 { return limitFor(bytes, highPercent) }

// Store has the caches. It is a *storage.Store.
type Store interface {
	SetMemoryLimits(storage.MemoryLimits) error
	MemoryUse() storage.MemoryUse
	Unflushed() uint64
	Flush() error
}

// Budget is what a node has planned, in bytes.
type Budget struct {
	// RocksDB and Vectors are the store's MemoryBytes and VectorBytes.
	RocksDB, Vectors int64
	// Reserved is what the node needs without any data.
	Reserved int64
}

// Governor trades caches for free memory. Its methods may be called from any goroutine.
type Governor struct {
	limit int64 // 0: unknown, so the governor does nothing
	store Store
	log   *slog.Logger
	// used measures the process, and release returns its garbage to the system.
	used    func() int64
	release func()

	// reserved is Budget.Reserved. shortage is the limit that a node needs that can't keep any cache; otherwise 0.
	reserved, shortage atomic.Int64
	// level is len(freed), for readers who must not wait for mu.
	level atomic.Int64
	// exhausted says that watch has last failed to get below the gate.
	exhausted atomic.Bool
	// flushes has at most one request for keepFlushing, which closes it when the flush has ended.
	flushes chan chan struct{}
	stop    context.CancelFunc
	loops   sync.WaitGroup

	// mu is held while memory is freed, and guards the rest.
	mu     sync.Mutex
	budget Budget
	// freed has the bytes that each step down the levels has freed, so its length is the present level.
	freed []int64
	// shrunk is when the level last went down, and flushed when the memtables were last flushed.
	shrunk, flushed time.Time
	// nextCollection is when garbage may be collected again although no cache has shrunk.
	nextCollection time.Time
	// warned is the highest need that the log has named.
	warned int64
}

// Start starts the governor of a store that was opened with the budget. The caller must call Close.
func Start(limit int64, store Store, budget Budget, log *slog.Logger) *Governor {
	g := &Governor{
		limit:   limit,
		store:   store,
		log:     log,
		used:    func() int64 { return int64(Used()) },
		release: releaseGarbage,
	}
	g.start(budget)
	return g
}

func releaseGarbage() {
	debug.FreeOSMemory()
	trimMalloc()
}

func (g *Governor) start(budget Budget) {
	ctx, stop := context.WithCancel(context.Background())
	g.stop = stop
	g.flushes = make(chan chan struct{}, 1)
	g.SetBudget(budget)
	g.loops.Go(func() { keepTrimmingMalloc(ctx) })
	if g.limit == 0 {
		return
	}
	heap := newGoHeap()
	g.loops.Go(func() { g.watch(ctx, heap) })
	g.loops.Go(func() { g.keepFlushing(ctx) })
}

// Close ends the background work, and restores Go's soft limit.
func (g *Governor) Close() {
	g.stop()
	g.loops.Wait()
}

// SetBudget replaces the budget.
func (g *Governor) SetBudget(b Budget) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.budget = b
	g.reserved.Store(b.Reserved)
	g.warned = LimitFor(b.Reserved) // the node warns of that itself, because it knows the settings
	g.resize()
}

// watch measures the process and frees memory, until ctx ends.
func (g *Governor) watch(ctx context.Context, heap *goHeap) {
	defer heap.restore()
	reviewed := time.Now()
	for {
		heap.adjust(g.limit, g.used())
		g.exhausted.Store(!g.MakeRoom(0))
		if time.Since(reviewed) >= reviewInterval {
			g.review()
			reviewed = time.Now()
		}
		seconds := min(float64(percent(g.limit, highPercent)-g.used())/maxGrowth, reviewInterval.Seconds())
		if !contract.Pause(ctx, max(time.Duration(seconds*float64(time.Second)), minInterval)) {
			return
		}
	}
}

// Low reports whether writes must be refused. Above the gate, it gives watch a moment to free memory. It frees none
// itself, because that can take seconds, in which writes would go on unchecked.
func (g *Governor) Low() (low bool, detail string) {
	deadline := time.Now().Add(graceTime)
	for g.limit > 0 && !g.fits(0, gatePercent) {
		if g.exhausted.Load() || !g.fits(0, gracePercent) || time.Now().After(deadline) {
			return true, fmt.Sprintf("the process uses %d bytes of %d", g.used(), g.limit)
		}
		<-time.After(gracePause)
	}
	return false, ""
}

// CacheShare returns the share of their budgets that the caches may use now, from 0 to 1.
func (g *Governor) CacheShare() float64 { return levels[g.level.Load()].caches }

// Needed returns the lowest limit that has room for what the node can't give up.
func (g *Governor) Needed() int64 {
	return max(LimitFor(g.reserved.Load()+g.store.MemoryUse().Required), g.shortage.Load())
}

// warnOfShortage logs what the node needs if that is more than it has, and again whenever it has grown by a tenth.
func (g *Governor) warnOfShortage() {
	needed := g.Needed()
	alreadySaid := g.warned > g.limit && needed < g.warned+g.warned/10
	if needed <= g.limit || alreadySaid {
		return
	}
	g.warned = needed
	g.log.Warn("the node needs more memory than it may use, so searches get slower, and it may refuse writes: "+
		"raise --memory-limit and the container's limit, or add a shard",
		"needed", inMiB(needed), "limit", inMiB(g.limit))
}

func inMiB(bytes int64) string { return fmt.Sprintf("%dMiB", bytes/mebibyte) }
