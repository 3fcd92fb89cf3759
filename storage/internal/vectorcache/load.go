package vectorcache

import (
	"context"
	"errors"
	"fmt"
	"math"
	"runtime"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/snipdb/snipdb/storage/snippet"
)

// splitBytes is the size from which a set is loaded by several goroutines, and Splits is how often the stored vectors
// are halved for them.
const (
	splitBytes = 4 << 20
	Splits     = 5
)

// load is a set that is being loaded.
type load struct {
	// done is closed when the load has ended, with err.
	done chan struct{}
	err  error
	// bytes is the memory that is reserved for it.
	bytes int64
	// parallel says that the set is large enough to be read by several goroutines.
	parallel bool
	// spilled: the set doesn't fit into the memory, so it stays in its spill file. slow is closed if the file has to be
	// written first, which no search waits for.
	spilled  bool
	slow     chan struct{}
	markSlow func()
	// urgent ends when no search waits for the load any more, because the load is done or slow.
	urgent     context.Context
	endUrgency context.CancelFunc
	// writtenBytes is how much the load has appended to the spill file.
	writtenBytes int64
	// copying is set while a rewrite is in its first step (rewrite.go). inherited is the index state that the rewritten
	// set takes over from the old set.
	copying   bool
	inherited indexState
	// indexFrozen is set from the last round of a rewrite's copy on. No work on the old set's index starts any more,
	// because that index is about to move to the new set.
	indexFrozen bool
	// sharedBytes is about the memory that the moved index shares with the old set's index. The old set accounts for
	// that memory, and Cache.remove hands it over to the load.
	sharedBytes int64
	// replacedBytes is the size of the old spill file, once a rewrite has replaced that file.
	replacedBytes int64
	// lender offers the spill file of a whole collection to the loads of its owners.
	lender *lender
	// searched is when a search last asked for the set; zero if none did.
	searched time.Time
	missed   missedChanges
	// borrowsFrom and dimension are set if the load of a single owner borrows the collection's spill file. They may be
	// set after startLoad while Cache.mu is still held, because the load's goroutine begins by taking that lock.
	borrowsFrom *lender
	dimension   int
	// scansEarly is set with borrowsFrom. It lets the load read its owner's digests while the file is being indexed.
	scansEarly bool
	// abandoned says that the set isn't wanted any more, for example because its collection was deleted or purged.
	abandoned bool
	// cancel ends the load of a single owner early.
	cancel context.CancelFunc
	// purged: it began before a purge, so it must not write a spill file. Cache.fileMu guards it.
	purged bool
}

func newLoad(bytes int64, spilled bool) *load {
	l := &load{done: make(chan struct{}), bytes: bytes, spilled: spilled, slow: make(chan struct{})}
	l.lender = newLender()
	l.parallel = bytes >= splitBytes
	l.urgent, l.endUrgency = context.WithCancel(context.Background())
	l.markSlow = sync.OnceFunc(func() {
		close(l.slow)
		l.endUrgency()
	})
	return l
}

// startLoad starts a load in the background. The caller holds c.mu.
func (c *Cache) startLoad(key setKey, bytes int64, spilled bool) *load {
	load := newLoad(bytes, spilled)
	c.loads[key] = load
	c.addUsed(bytes)
	ctx, cancel := context.WithCancel(c.ctx)
	load.cancel = cancel
	c.background.Go(func() {
		defer cancel()
		read, at, err := c.read(ctx, key, load)
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.loads, key)
		c.used -= load.bytes
		if key.all {
			c.endLoans(key.coll)
		}
		// None of these cases is an error for searches. After a purge or a cancelled load, the waiting searches retry.
		// After a failed rewrite, the old set still serves.
		if errors.Is(err, errPurged) || ctx.Err() != nil || load.copying {
			err = nil
		}
		if spilled && err != nil { // until the next try, searches read the stored vectors
			c.retrySpillAt = c.now().Add(minResidency)
			err = nil
		}
		if err == nil {
			err = c.ctx.Err() // a closed cache must not get a set
		}
		load.err = err
		if err == nil && read != nil {
			c.install(key, load, read, at)
		}
		close(load.done)
		load.endUrgency()
		switch old := c.sets[key]; {
		case old == nil:
		case load.copying || load.purged:
			// The old set may be keeping a purged file open, so reload it now instead of at the next search.
			c.reloadIfNeeded(old)
		case old.superseded && load.replacedBytes > 0:
			// The rewrite has replaced the file, but has failed to catch up. Remove the old set, which would only start
			// another rewrite. The next load can use the new file.
			c.remove(old)
		}
	})
	return load
}

// install adds a set that was read at a log index to the cache, and applies the changes that were committed since.
func (c *Cache) install(key setKey, load *load, read *ownedSet, at uint64) {
	if load.abandoned {
		return
	}
	set := &cachedSet{setKey: key, ownedSet: read, loadedAt: at, searched: load.searched, indexState: load.inherited}
	old := c.sets[key]
	if old != nil {
		set.searched = old.searched
		c.remove(old)
	}
	if key.all { // no search will use the sets of the collection's owners again
		c.removeSetsOf(key.coll)
		c.cancelOwnerLoads(key.coll)
	}
	if set.searched.IsZero() { // no search has asked for it, so it is the first to give way
		set.element = c.lru.PushBack(set)
	} else {
		set.element = c.lru.PushFront(set)
	}
	c.sets[key] = set
	c.noteFileWork()
	c.account(set)
	set.Spill(c.used - c.opts.LimitBytes)
	c.account(set)
	if set.index != nil { // an inherited index is worth more than the resident rows of other sets
		c.spillDownTo(c.opts.LimitBytes, c.now())
	}
	if c.used > c.opts.LimitBytes { // searches need the set more than its inherited index
		set.index = nil
		c.account(set)
	}
	if c.used > c.opts.LimitBytes { // the set is larger than estimated; don't evict other sets for it
		c.remove(set)
		return
	}
	for _, missed := range load.missed.list {
		// The load's view has the changes up to at. And apply removes the set if it meets another dimension.
		if missed.index > at && c.sets[key] == set {
			c.apply(set, missed.index, missed.Change)
		}
	}
	c.shrink()
	if old != nil && set.index == nil {
		c.inheritIndex(set, old)
	}
	c.maintainIndex(set, false)
	c.pageIn(set)
}

// cancelOwnerLoads ends the loads of a collection's single owners.
func (c *Cache) cancelOwnerLoads(coll uint32) {
	for key, load := range c.loads {
		if key.coll == coll && !key.all {
			c.cancelLoad(load)
		}
	}
}

// cancelLoad ends the load of a single owner. Its reserved memory is released at once, so that it doesn't keep out the
// collection's own rows or its index.
func (c *Cache) cancelLoad(load *load) {
	load.abandoned = true
	load.cancel()
	c.used -= load.bytes
	load.bytes = 0
}

// read reads a set, and returns the log index whose state the set reflects. The changes of all later commits are in
// load.missed.
func (c *Cache) read(ctx context.Context, key setKey, load *load) (*ownedSet, uint64, error) {
	for {
		source := func() (*ownedSet, uint64, error) { return c.readView(ctx, key, load) }
		c.mu.Lock()
		if load.copying {
			source = func() (*ownedSet, uint64, error) { return c.rewrite(key, load) }
		}
		load.missed = missedChanges{} // the source will have all commits so far
		load.inherited.index = nil
		load.sharedBytes = 0
		c.mu.Unlock()
		set, at, err := source()
		if err == nil {
			set.BuildLookup()
			at, err = c.catchUp(set, at, key.coll, load)
		}
		if err == nil {
			return set, at, nil
		}
		if !errors.Is(err, errStartOver) {
			return nil, 0, err
		}
	}
}

// readView reads a set from a view of the database, and returns the view's log index.
func (c *Cache) readView(ctx context.Context, key setKey, load *load) (*ownedSet, uint64, error) {
	v, err := c.db.View()
	if err != nil {
		return nil, 0, err
	}
	defer v.Close()
	var set *ownedSet
	switch {
	case key.all:
		set, err = c.readWithFile(v, key.coll, load)
	case load.borrowsFrom != nil:
		set, err = c.borrowOwner(ctx, v, key, load)
	default:
		err = errFileUseless
	}
	if errors.Is(err, errFileUseless) {
		set, err = c.readDatabase(ctx, v, key, load)
	}
	if err != nil {
		return nil, 0, err
	}
	return set, v.Index(), nil
}

// readDatabase reads all vectors of a set from the database.
func (c *Cache) readDatabase(ctx context.Context, v View, key setKey, load *load) (_ *ownedSet, err error) {
	load.lender.offer(nil)
	all := newOwnedSet(0)
	if load.spilled {
		// The set doesn't fit into the memory, so each piece goes to the spill file before the next one is read.
		load.markSlow()
		next := new(Key)
		for next != nil {
			if all, next, err = addVectors(ctx, all, v.VectorsFrom(key.coll, *next), writeBytes); err != nil {
				return nil, err
			}
			if err = c.spill(all, key.coll, load); err != nil {
				return nil, err
			}
		}
	} else {
		var owner *snippet.Owner
		if !key.all {
			owner = &key.owner
		}
		scans, err := v.Vectors(key.coll, owner, load.parallel)
		if err != nil {
			return nil, err
		}
		parts, err := inParallel(ctx, scans, readVectors)
		if err != nil {
			return nil, err
		}
		if all, err = joined(parts); err != nil {
			return nil, err
		}
	}
	c.fromDatabase.Add(uint64(all.Len()))
	return all, nil
}

// inParallel calls fn for each part of some work, on all CPUs.
func inParallel[Part, Result any](
	ctx context.Context, parts []Part, fn func(context.Context, Part) (Result, error),
) ([]Result, error) {
	results := make([]Result, len(parts))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(runtime.GOMAXPROCS(0))
	for i, part := range parts {
		group.Go(func() (err error) {
			results[i], err = fn(ctx, part)
			return err
		})
	}
	return results, group.Wait()
}

// joined returns the vectors of several sets, in order.
func joined(parts []*ownedSet) (*ownedSet, error) {
	all := parts[0]
	for _, part := range parts[1:] {
		switch {
		case part.Len() == 0:
		case all.Len() == 0:
			all = part
		case !all.Takes(part.dimension):
			return nil, errDimensions
		default:
			all.join(part)
		}
	}
	return all, nil
}

// errDimensions is impossible in an intact database: the state machine checks the dimension of each vector.
var errDimensions = fmt.Errorf("storage: a collection has vectors of several dimensions: %w", snippet.ErrCorrupt)

// with returns the set with one more vector. Only an empty set may get another dimension.
func (s *ownedSet) with(at Key, v snippet.Vector) (*ownedSet, error) {
	if s.Len() == 0 {
		s = newOwnedSet(v.Dimension())
	}
	if v.Dimension() != s.dimension {
		return nil, errDimensions
	}
	rows := s.rowsOf(at.Owner)
	s.addRow(rows, s.Append(at.Number, rows.number, v))
	return s, nil
}

// readVectors reads the vectors of a scan.
func readVectors(ctx context.Context, scan Scan[snippet.Vector]) (*ownedSet, error) {
	set, _, err := addVectors(ctx, newOwnedSet(0), scan, math.MaxInt64)
	return set, err
}

// addVectors adds the vectors of a scan to a set, until the set has grown by most bytes. next is the key of the
// first vector that it left out, or nil.
func addVectors(ctx context.Context, set *ownedSet, scan Scan[snippet.Vector], most int64) (
	_ *ownedSet, next *Key, err error,
) {
	before := set.Bytes()
	for at, v := range scan(ctx, &err) {
		if set.Bytes()-before >= most {
			return set, new(at), nil
		}
		if set, err = set.with(at, v); err != nil {
			return nil, nil, err
		}
	}
	set.Trim()
	return set, nil, err
}
