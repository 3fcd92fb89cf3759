package filterindex

import (
	"context"
	"log/slog"
	"math"
	"sync"
	"time"
)

// Options configure the indexes of a database.
type Options struct {
	// LimitBytes bounds the memory of all indexes together, including one that is being loaded.
	LimitBytes int64
	Log        *slog.Logger
	// Now is the clock for eviction and retries; nil means time.Now.
	Now func() time.Time
}

const (
	// idleAfter is how long an index keeps its memory against other collections after a query. Without that, two
	// collections that don't fit together would evict each other at each query.
	idleAfter = time.Minute
	// retryAfter is the least time that a collection stays without an index after a load has failed.
	retryAfter = 5 * time.Minute
	// reportLossFor is how long after its last query a collection counts as one that lacks its index. Only a query
	// tries to load the index again, so without queries nobody knows whether it would fit by now.
	reportLossFor = time.Hour
	// maxIndexBytes keeps the rows, terms and entries of one index countable in 32 bits.
	maxIndexBytes = 16 << 30
	// leastGarbage is the memory of dead rows below which an index isn't worth loading again.
	leastGarbage = 64 << 10
)

// Indexes are the indexes of the collections of one database. All methods may be called from any goroutine.
type Indexes struct {
	db Database
	o  Options

	ctx   context.Context // ends the loads
	stop  context.CancelFunc
	loads sync.WaitGroup
	// turn is held by the one load that may run. The others wait for it, at most one for each collection.
	turn chan struct{}

	// mu guards o.LimitBytes, what follows, and the fields of each collection. It is taken after the database's commit
	// lock, and before index.mu.
	mu          sync.Mutex
	collections map[uint32]*collection
	orderings   map[orderingKey]*ordering
	used        int64 // the memory of all indexes, loads, orderings and sorts
	misses      uint64
}

// collection is the state of a collection that a query has filtered.
type collection struct {
	current *index // nil: there is none
	// bytes and garbage are those of current.
	bytes, garbage int64
	load           *load // nil: none is running or waiting
	queried        time.Time
	// retry is when a load may be tried again after one has failed.
	retry time.Time
	// shortfall is set if the last load ran out of memory.
	shortfall shortfall
	// lost is set from when the index doesn't fit into memory until a load succeeds.
	lost bool
}

// New returns the indexes of a database. There are none until Snapshot is called.
func New(db Database, o Options) *Indexes {
	if o.Now == nil {
		o.Now = time.Now
	}
	w := &Indexes{db: db, o: o, turn: make(chan struct{}, 1), collections: map[uint32]*collection{}}
	w.orderings = map[orderingKey]*ordering{}
	w.ctx, w.stop = context.WithCancel(context.Background())
	return w
}

// Free gives up all memory, and ends the loads without waiting for them. Existing snapshots stay valid.
func (w *Indexes) Free() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stop()
	for coll := range w.collections {
		w.forget(coll)
	}
}

// SetLimit changes Options.LimitBytes, and evicts indexes until the rest fit the new limit.
func (w *Indexes) SetLimit(bytes int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if bytes > w.o.LimitBytes { // an index that didn't fit may fit now
		for _, c := range w.collections {
			c.retry = time.Time{}
		}
	}
	w.o.LimitBytes = bytes
	w.makeRoom(w.o.Now())
}

// Close is Free, and waits until the loads have ended.
func (w *Indexes) Close() {
	w.Free()
	w.loads.Wait()
}

// Snapshot returns the index of a collection for the view whose last commit has the index at. It never waits: it
// returns nil if the index isn't loaded or was loaded after the view was made. If the collection needs an index, or a
// new one without dead rows, Snapshot starts loading it in the background.
func (w *Indexes) Snapshot(coll uint32, at uint64) *Snapshot {
	x := w.use(coll, at)
	if x == nil {
		return nil
	}
	s := x.snapshot(at)
	s.indexes = w
	return s
}

// Has reports whether the index of a collection is loaded. Unlike Snapshot, it starts no load.
func (w *Indexes) Has(coll uint32) bool { return w.Serves(coll, math.MaxUint64) }

// Serves is Has for the view whose last commit has the index at.
func (w *Indexes) Serves(coll uint32, at uint64) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	c := w.collections[coll]
	return c != nil && c.current != nil && c.current.since <= at
}

// Loading returns a context that ends with the load of a collection's index, or nil unless queries need that load.
// documents is the number of documents that the load has read, or 0 if its index won't serve the view at (see Serves).
func (w *Indexes) Loading(coll uint32, at uint64) (load context.Context, documents int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	c := w.collections[coll]
	if c == nil || c.current != nil || c.load == nil {
		return nil, 0
	}
	if c.load.since.Load() > at {
		return c.load.running, 0
	}
	return c.load.running, c.load.documents.Load()
}

func (w *Indexes) use(coll uint32, at uint64) *index {
	now := w.o.Now()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.ctx.Err() != nil {
		return nil
	}
	c := w.collections[coll]
	if c == nil {
		c = &collection{}
		w.collections[coll] = c
	}
	c.queried = now
	needsLoad := c.current == nil || c.wasteful()
	if needsLoad && w.mayLoad(c, now) {
		// A wasteful index keeps serving queries while its successor is loaded.
		running, end := context.WithCancel(w.ctx)
		l := &load{coll: coll, of: c, running: running}
		c.load = l
		c.shortfall = shortfall{}
		w.loads.Go(func() {
			defer end()
			w.run(l)
		})
	}
	if c.current == nil || c.current.since > at {
		w.misses++
		return nil
	}
	return c.current
}

// wasteful reports whether dead rows take more than a third of the index. With that threshold, the amortized cost of
// loading it again is constant for each write.
func (c *collection) wasteful() bool { return c.garbage > leastGarbage && c.garbage > c.bytes/3 }

// Commit applies the changes of the commit with index at, and drops the indexes of the collections that it deletes. The
// caller holds the database's commit lock, and writes the commit to the database afterwards (D1).
func (w *Indexes) Commit(changes *Changes, dropped []uint32, at uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, coll := range dropped {
		w.forget(coll)
	}
	if len(w.collections) == 0 {
		return
	}
	now := w.o.Now()
	w.noteGrowth(changes)
	for coll, updates := range changes.updates(w.follows) {
		c := w.collections[coll]
		if c.load != nil {
			c.load.postpone(updates, at, w.indexLimit())
		}
		if c.current == nil {
			continue
		}
		c.current.apply(updates, at, w.indexLimit())
		w.measure(c)
		if c.wasteful() && now.Sub(c.queried) > idleAfter { // no query will renew it
			w.evict(c)
		}
	}
	w.makeRoom(now)
}

// follows reports whether a collection has an index or a load that needs the commits.
func (w *Indexes) follows(coll uint32) bool {
	c := w.collections[coll]
	if c == nil {
		return false
	}
	return c.current != nil || c.load != nil
}

// indexLimit returns the most memory that one index may take.
func (w *Indexes) indexLimit() int64 { return min(w.o.LimitBytes, maxIndexBytes) }

// measure counts the memory of a collection's index after it has changed, and evicts an index that is too large.
func (w *Indexes) measure(c *collection) {
	bytes := c.current.bytes()
	w.used += bytes - c.bytes
	c.bytes = bytes
	c.garbage = c.current.garbage
	c.lost = bytes > w.indexLimit()
	if c.lost {
		w.evict(c)
	}
}

func (w *Indexes) evict(c *collection) {
	if c.current != nil {
		c.current.retired = true
		w.evictOrderings(func(key orderingKey, _ *ordering) bool { return key.x.retired })
	}
	w.used -= c.bytes
	c.current = nil
	c.bytes = 0
	c.garbage = 0
}

// forget evicts the index of a collection and cancels its load.
func (w *Indexes) forget(coll uint32) {
	if c := w.collections[coll]; c != nil {
		w.evict(c)
		if c.load != nil {
			c.load.cancel(errCancelled)
		}
		delete(w.collections, coll)
	}
}

// makeRoom evicts orderings, and then the least recently queried indexes, until the memory is within the limit, and
// reports whether it is. It spares the indexes that were queried after a time.
func (w *Indexes) makeRoom(spareAfter time.Time) bool {
	for w.used > w.o.LimitBytes {
		if w.evictOldestOrdering() {
			continue
		}
		var oldest *collection
		for _, c := range w.collections {
			if c.current == nil || c.queried.After(spareAfter) {
				continue
			}
			if oldest == nil || c.queried.Before(oldest.queried) {
				oldest = c
			}
		}
		if oldest == nil {
			return false
		}
		w.evict(oldest)
	}
	return true
}

// Lost returns the collections that are being filtered without an index, because it doesn't fit into memory.
func (w *Indexes) Lost() (colls []uint32) {
	now := w.o.Now()
	w.mu.Lock()
	defer w.mu.Unlock()
	for coll, c := range w.collections {
		if c.lost && c.current == nil && now.Sub(c.queried) < reportLossFor {
			colls = append(colls, coll)
		}
	}
	return colls
}

// Stats are the statistics of the indexes.
type Stats struct {
	// Bytes is the memory of the indexes, and LimitBytes its limit.
	Bytes, LimitBytes uint64
	// Misses counts the filters that found no index, and were evaluated by reading documents.
	Misses uint64
	// Lost is the number of collections that Indexes.Lost returns.
	Lost uint64
}

// Stats returns the current statistics.
func (w *Indexes) Stats() Stats {
	lost := uint64(len(w.Lost()))
	w.mu.Lock()
	defer w.mu.Unlock()
	return Stats{Bytes: uint64(w.used), LimitBytes: uint64(w.o.LimitBytes), Misses: w.misses, Lost: lost}
}
