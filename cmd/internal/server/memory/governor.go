// Package memory keeps a node within its memory limit. It measures the whole process, because RocksDB allocates much of
// the memory, which Go's runtime doesn't see. As the process grows, the package collects garbage, then shrinks the
// caches, then drops indexes from memory, and only then refuses writes.
//
// Invariant M1: freeing memory never depends on a write. Otherwise a node that refuses writes, or is idle, would never
// recover.
//
//	governor.go      the watermarks, and the background loop
//	pressure.go      shrinking the caches, and letting them grow again
//	heap.go          Go's soft memory limit
//	quiet.go         returning the free heap of a quiet node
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
	// goPercent is the size to which uncollected garbage may grow the process. Go's soft memory limit is set from it.
	goPercent = 85
	// Above gatePercent, called the gate, the indexes are dropped from memory. If that isn't enough, writes are
	// refused. The memory above the gate is headroom for bursts between two measurements.
	gatePercent = 95
	// Between gatePercent and gracePercent, writes aren't refused at once: Low first waits up to graceTime for memory
	// to be freed.
	gracePercent = 98
)

const (
	// maxGrowth is the fastest growth that the governor expects, in bytes a second. It sleeps for as long as the
	// process would need to reach the high watermark at that rate, so it seldom wakes up on a node with much free
	// memory.
	maxGrowth   = 1 << 30
	minInterval = 50 * time.Millisecond
	// reviewInterval is how often the caches may grow again, and the longest pause between two measurements.
	reviewInterval = 10 * time.Second
	// Low waits up to graceTime for memory to be freed, and checks again every gracePause. See gracePercent.
	graceTime, gracePause = 500 * time.Millisecond, 10 * time.Millisecond
)

func percent(limit, n int64) int64 { return int64(float64(limit) * float64(n) / 100) }

// limitFor returns the lowest memory limit, rounded up to whole MiB, such that bytes is less than n percent of the
// limit.
func limitFor(bytes, n int64) int64 { return (bytes/n*100/mebibyte + 1) * mebibyte }

// Gate returns how much of a limit the process may use before writes are refused.
func Gate(limit int64) int64 { return percent(limit, gatePercent) }

// LimitFor returns the lowest memory limit under which a process of the given size doesn't have to shrink its caches.
func LimitFor(bytes int64) int64 { return limitFor(bytes, highPercent) }

// Store has the caches. It is a *storage.Store.
type Store interface {
	SetMemoryLimits(storage.MemoryLimits) error
	MemoryUse() storage.MemoryUse
	IndexBacklog() int64
	Unflushed() uint64
	Flush() error
}

// Budget is how a node plans to divide its memory, in bytes.
type Budget struct {
	// RocksDB and Vectors are the store's MemoryBytes and VectorBytes.
	RocksDB, Vectors int64
	// Reserved is what the node needs without any data.
	Reserved int64
}

// Governor shrinks the caches when memory is short, and lets them grow again later. Its methods may be called from any
// goroutine.
type Governor struct {
	limit int64 // 0: unknown, so the governor does nothing
	store Store
	log   *slog.Logger
	// used measures the process, and release returns its garbage to the system.
	used    func() int64
	release func()

	// charged is the memory of other processes that used includes.
	charged atomic.Int64
	// reserved is a copy of Budget.Reserved. shortage is usually 0. While the node has no room for any cache, shortage
	// is the memory limit that it would need.
	reserved, shortage atomic.Int64
	// level is len(freed), for readers who must not wait for mu.
	level atomic.Int64
	// exhausted is true if watch's last attempt to free memory left the process above gatePercent.
	exhausted atomic.Bool
	// nextRoomWait is when AwaitRoom may wait again, in Unix nanoseconds.
	nextRoomWait atomic.Int64
	// flushes holds at most one request for keepFlushing. A request is a channel, which is closed when the flush has
	// ended.
	flushes chan chan struct{}
	stop    context.CancelFunc
	loops   sync.WaitGroup

	// mu is held while memory is freed, and guards the rest.
	mu     sync.Mutex
	budget Budget
	// freed has one element for each shrinkOneLevel that is in effect: the bytes that it has freed. Its length is
	// therefore the current index into levels.
	freed []int64
	// shrunk is the time of the last shrinkOneLevel, and flushed is when the memtables were last flushed.
	shrunk, flushed time.Time
	// nextCollection is the earliest time for the next forced garbage collection. It doesn't apply while caches are
	// being shrunk.
	nextCollection time.Time
	// warned is the highest memory requirement that a warning has reported so far.
	warned int64
}

// Start starts the governor of a store that was opened with the budget. The caller must call Close.
func Start(limit int64, store Store, budget Budget, log *slog.Logger) *Governor {
	g := &Governor{
		limit:   limit,
		store:   store,
		log:     log,
		release: releaseGarbage,
	}
	g.used = func() int64 { return int64(Used()) + g.charged.Load() }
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
	g.loops.Go(func() { keepReleasingWhenQuiet(ctx) })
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

// Charge counts memory of a child process as the node's own. A negative number gives it back.
func (g *Governor) Charge(bytes int64) { g.charged.Add(bytes) }

// SetBudget replaces the budget.
func (g *Governor) SetBudget(b Budget) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.budget = b
	g.reserved.Store(b.Reserved)
	// Don't warn if only the reserved memory exceeds the limit. Package node does that, and can name the settings.
	g.warned = LimitFor(b.Reserved)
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

// Low reports whether writes must be refused for lack of memory. If the process is above gatePercent, Low waits up to
// graceTime for watch to free memory. Low doesn't free memory itself, because that can take seconds, during which
// writes would go on unchecked.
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

// Needed returns the lowest memory limit that has room for all the memory that the node can't free.
func (g *Governor) Needed() int64 {
	return max(LimitFor(g.reserved.Load()+g.store.MemoryUse().Required), g.shortage.Load())
}

// warnOfShortage logs a warning if the node needs more memory than its limit. It repeats the warning whenever the need
// has grown by another tenth.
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
