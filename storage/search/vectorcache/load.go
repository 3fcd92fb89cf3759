package vectorcache

import (
	"context"
	"errors"
	"fmt"
	"math"
	"runtime"

	"golang.org/x/sync/errgroup"

	"github.com/snipdb/snipdb/storage/snippet"
)

// splitBytes is the size from which a set is loaded by several goroutines, and Splits is how often the stored vectors
// are halved for them.
const (
	splitBytes = 4 << 20
	Splits     = 5
)

// load is the work of bringing a set into the cache.
type load struct {
	*cachedSet
	// spilled says that the set doesn't fit into the memory, so that its rows stay in the spill file.
	spilled bool
	cancel  context.CancelFunc
	// awaited ends when searches stop waiting for the load. See await for the causes.
	awaited context.Context
	endWait context.CancelCauseFunc
	missed  missedChanges
	// lender offers the spill file of a whole collection to the loads of its owners, each of which has a loan.
	lender *lender
	loan   loan
	// writtenBytes is how much the load has appended to the spill file.
	writtenBytes int64
	// sharedBytes is about the memory that the index which a rewrite has moved shares with the old set's index. The old
	// set accounts for that memory, and Cache.free hands it over to the load.
	sharedBytes int64
	// replacedBytes is the size of the old spill file, once a rewrite has replaced that file.
	replacedBytes int64
}

var (
	// errAbandoned ends a load whose set isn't wanted any more.
	errAbandoned = errors.New("vectorcache: the load was abandoned")
	// errDontWait makes the waiting searches read the stored vectors. Writing a spill file may take minutes, for example.
	errDontWait = errors.New("vectorcache: the load isn't worth waiting for")
)

// await waits until the load has ended, with or without a set. The error is errDontWait, the load's or ctx's.
func (l *load) await(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-l.awaited.Done():
	}
	if err := context.Cause(l.awaited); !errors.Is(err, ErrStale) {
		return err
	}
	return nil
}

// addLoad registers a load in its first state, and reserves its memory. The context is for the load's work.
func (c *Cache) addLoad(key setKey, first state, bytes int64, spilled bool) (*load, context.Context) {
	load := &load{cachedSet: &cachedSet{setKey: key, bytes: bytes}, spilled: spilled, lender: newLender()}
	load.awaited, load.endWait = context.WithCancelCause(context.Background())
	ctx, cancel := context.WithCancel(c.ctx)
	load.cancel = cancel
	c.loads[key] = load
	c.addUsed(bytes)
	c.enter(load.cachedSet, first)
	return load, ctx
}

// startLoad starts a load in the background. The caller holds c.mu, and may complete the load until it releases that.
func (c *Cache) startLoad(key setKey, first state, bytes int64, spilled bool) *load {
	load, ctx := c.addLoad(key, first, bytes, spilled)
	c.background.Go(func() {
		read, at, err := c.read(ctx, load)
		c.mu.Lock()
		defer c.mu.Unlock()
		c.endLoad(load, read, at, err)
	})
	return load
}

// endLoad takes the result of read. The caller holds c.mu.
func (c *Cache) endLoad(load *load, read *ownedSet, at uint64, err error) {
	load.cancel()
	delete(c.loads, load.setKey)
	c.release(load.cachedSet)
	if load.all {
		// The loans end with the load, or they could keep a purged or replaced file on the disk for ever.
		c.discard(load.coll, func(set *cachedSet) bool {
			return set.state == ownerBorrowing || set.state == ownerBorrowed
		})
	}
	interrupted := load.isAbandoned() || load.isCopying()
	outcome := ErrStale // the waiting searches start again
	switch {
	case c.ctx.Err() != nil: // a closed cache must not get a set
		outcome = c.ctx.Err()
	case interrupted:
	case err == nil:
		c.install(load, read, at)
	case load.spilled: // until the next try, searches read the stored vectors
		if old := c.sets[load.setKey]; old != nil {
			// A rewrite has replaced the file, but has failed to catch up. The old set would only start another rewrite,
			// whereas the next load can use the new file.
			c.remove(old)
		}
		if a := c.absentees[load.coll]; a != nil {
			a.retry.extend(c.now())
			c.noteLackOfDisk(a, err)
		}
	default:
		outcome = err
		if load.all { // perhaps no search is waiting to report the error
			c.opts.Log.Warn("can't load a collection's vectors", "err", err)
		}
	}
	load.endWait(outcome)
	if load.inCache() {
		return
	}
	c.enter(load.cachedSet, absent)
	// The old set may be keeping a purged file open, so reload it now instead of at the next search.
	if old := c.sets[load.setKey]; old != nil && interrupted {
		c.reloadIfNeeded(old)
	}
}

// install adds a set that was read at a log index to the cache, and applies the changes that were committed since.
func (c *Cache) install(load *load, read *ownedSet, at uint64) {
	set := load.cachedSet
	set.ownedSet = read
	set.loadedAt = at
	old := c.sets[set.setKey]
	if old != nil {
		set.searched = old.searched
		c.remove(old)
	}
	switch {
	case set.all:
		c.enter(set, serving)
	case set.borrowed != nil:
		c.enter(set, ownerBorrowed)
	default:
		c.enter(set, ownerResident)
	}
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
		if set.all {
			c.noteTooLarge(set)
		}
		return
	}
	for _, missed := range load.missed.list {
		// The load's view has the changes up to at. And apply removes the set if it meets another dimension.
		if missed.index > at && set.inCache() {
			c.apply(set, missed.index, missed.Change)
		}
	}
	c.shrink()
	if old != nil && set.index == nil {
		c.inheritIndex(set, old)
	}
	c.maintainIndex(set, false)
	c.pageIn(set)
	if mostlyDeleted(set.Deleted(), set.Len()) { // by the missed commits
		c.reloadIfNeeded(set)
	}
}

// read reads a set, and returns the log index whose state the set reflects. The changes of all later commits are in
// load.missed.
func (c *Cache) read(ctx context.Context, load *load) (set *ownedSet, at uint64, err error) {
	for {
		c.mu.Lock()
		now := load.state
		load.missed = missedChanges{} // the source will have all commits so far
		load.index = nil
		load.sharedBytes = 0
		c.mu.Unlock()
		switch now {
		case abandoned, ownerAbandoned:
			return nil, 0, errAbandoned
		case copying:
			set, at, err = c.rewrite(load)
		default:
			set, at, err = c.readView(ctx, load)
		}
		if err == nil {
			set.BuildLookup()
			at, err = c.catchUp(set, at, load)
		}
		if !errors.Is(err, errStartOver) {
			return set, at, err
		}
	}
}

// readView reads a set from a view of the database, and returns the view's log index.
func (c *Cache) readView(ctx context.Context, load *load) (*ownedSet, uint64, error) {
	v, err := c.db.View()
	if err != nil {
		return nil, 0, err
	}
	defer v.Close()
	var set *ownedSet
	switch {
	case load.all:
		set, err = c.readWithFile(v, load)
	case load.loan.from != nil:
		set, err = c.borrowOwner(ctx, v, load)
	default:
		err = errFileUseless
	}
	if errors.Is(err, errFileUseless) {
		set, err = c.readDatabase(ctx, v, load)
	}
	return set, v.Index(), err
}

// readDatabase reads all vectors of a set from the database.
func (c *Cache) readDatabase(ctx context.Context, v View, load *load) (_ *ownedSet, err error) {
	load.lender.offer(nil)
	all := newOwnedSet(0)
	if load.spilled {
		// The set doesn't fit into the memory, so each piece goes to the spill file before the next one is read.
		c.markSlow(load)
		next := new(Key)
		for next != nil {
			if all, next, err = addVectors(ctx, all, v.VectorsFrom(load.coll, *next), writeBytes); err != nil {
				return nil, err
			}
			if err = c.spill(all, load); err != nil {
				return nil, err
			}
		}
	} else {
		var owner *snippet.Owner
		if !load.all {
			owner = &load.owner
		}
		c.mu.Lock()
		split := load.bytes >= splitBytes
		c.mu.Unlock()
		scans, err := v.Vectors(load.coll, owner, split)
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
