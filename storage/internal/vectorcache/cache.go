package vectorcache

import (
	"cmp"
	"container/list"
	"context"
	"iter"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/snipdb/snipdb/storage/internal/vector"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Cache caches vectors for searches, with one byte per value (package vector). A search uses them to
// choose the stored vectors that it reads. So a set may have vectors that were deleted or replaced. If
// it has too many of them, it is loaded again.
//
// A collection has one set for everybody. What doesn't fit into the memory is searched in a file (vectors_saved.go). If
// there is no room for one, single owners may have sets.
//
// Invariant V1: a set has every vector that is visible at its position or later. Commits update it
// before they are written, as with the text index (W1).
type Cache struct {
	db    Database
	opts  Options
	limit int64 // of the memory
	now   func() time.Time

	ctx  context.Context // ends the loads
	stop context.CancelFunc
	wait sync.WaitGroup

	mu    sync.Mutex
	sets  map[ownerOf]*vectorSet
	loads map[ownerOf]*vectorLoad
	// recent has the sets, the one that was searched last first.
	recent *list.List
	// seen are the collections that may have vectors in the database.
	seen map[uint32]bool
	// used is the memory of the sets and of running loads.
	used  int64
	reads uint64 // searches that had to load vectors
	// warming are the collections that are still to be loaded after the start.
	warming uint64
	// misfits are searches that read vectors from disk, because there is no room in the cache.
	misfits atomic.Uint64
	// fromFile and fromDatabase count the vectors of all loads by where they were read.
	fromFile, fromDatabase atomic.Uint64
	// dropped are deleted collections whose files are still there.
	dropped []uint32
	// saving is for the files with cached vectors, and is taken before mu. It guards the sizes of all files, by path,
	// spareBytes, which tests change, and unsavable: a file couldn't be written, so there are none until the next start.
	saving     sync.Mutex
	unsavable  bool
	files      map[string]int64
	spareBytes func() (int64, error)
	// apartAfter is when collections may be written to files again, because that has failed.
	apartAfter time.Time
	// scans has room for the searches that may read all stored vectors at a time.
	scans chan struct{}
}

// ownerOf is an owner in a collection or, with all, every owner in it.
type ownerOf struct {
	coll  uint32
	owner snippet.Owner
	all   bool
}

type vectorSet struct {
	ownerOf
	*ownedVectors
	// at is the position of V1.
	at uint64
	// gone counts the vectors that were deleted.
	gone     int
	bytes    int64
	searched time.Time
	place    *list.Element // in vectors.recent
	// filled is closed when no more chunks are read back into memory; nil: none are.
	filled chan struct{}
}

// wasteful reports whether so many of a set's vectors are gone that it is worth a new one.
func wasteful(gone, all int) bool { return gone > 100 && gone > all/3 }

// vectorLoad is a running load.
type vectorLoad struct {
	done  chan struct{}
	err   error
	bytes int64 // that it will need, about
	// apart: there is no room for all, so they stay in a file. slow is closed if that must be written first: no search
	// waits for it.
	apart bool
	slow  chan struct{}
	waits sync.Once // closes slow
	// searched is when a search last asked for it; zero: none did.
	searched time.Time
	// missed are the vectors that were committed since it started.
	missed      []missedVector
	missedBytes int
	// dropped: the collection was deleted meanwhile, or too much was missed.
	dropped bool
}

// maxMissed limits vectorLoad.missedBytes while a file is written, which may take minutes.
const maxMissed = 64 << 20

type missedVector struct {
	owner  snippet.Owner
	number uint64
	vector snippet.Vector // nil: one is gone
}

// New returns an empty cache.
func New(db Database, o Options) *Cache {
	o.ApproximateFrom, o.LeastLikely = cmp.Or(o.ApproximateFrom, 100_000), cmp.Or(o.LeastLikely, 1000)
	o.SignApartFrom = cmp.Or(o.SignApartFrom, 2_000_000)
	c := &Cache{db: db, opts: o, limit: o.LimitBytes, now: time.Now, sets: map[ownerOf]*vectorSet{},
		loads: map[ownerOf]*vectorLoad{}, recent: list.New(), seen: map[uint32]bool{}, scans: make(chan struct{}, 1),
		files: map[string]int64{}, spareBytes: o.SpareBytes}
	c.ctx, c.stop = context.WithCancel(context.Background())
	return c
}

// Options returns the options, with their defaults.
func (c *Cache) Options() Options { return c.opts }

// Close frees the memory and waits for the background work to end.
func (c *Cache) Close() {
	c.Free()
	c.wait.Wait()
}

// Free gives up the memory. Searches that have begun to compare keep what they need, and others fail.
func (c *Cache) Free() {
	c.stop()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, set := range c.sets {
		c.remove(set)
	}
}

// Commit applies the changes of the commit at an index, before they are written to the database. dropped are the
// collections that it deletes.
func (c *Cache) Commit(index uint64, changes iter.Seq[Change], dropped []uint32) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for change := range changes {
		v := change.Vector
		if err := c.see(change.Collection, v); err != nil {
			return err
		}
		for _, key := range []ownerOf{{coll: change.Collection, all: true}, {coll: change.Collection, owner: change.Owner}} {
			if load := c.loads[key]; load != nil && !load.dropped {
				load.missed = append(load.missed,
					missedVector{change.Owner, change.Number, append(snippet.Vector(nil), v...)})
				if load.missedBytes += len(v); load.apart && load.missedBytes > maxMissed {
					load.dropped, load.missed = true, nil // the next search begins again
				}
			}
			if set := c.sets[key]; set != nil {
				c.add(set, change.Owner, change.Number, v)
			}
		}
	}
	c.dropped = append(c.dropped, dropped...)
	for _, coll := range dropped { // sets of single owners are no longer searched, and make room sometime
		if set := c.sets[ownerOf{coll: coll, all: true}]; set != nil {
			c.remove(set)
		}
		if load := c.loads[ownerOf{coll: coll, all: true}]; load != nil {
			load.dropped = true
		}
	}
	c.shrink()
	return nil
}

// see makes an empty set for a collection that gets its first vector, so that it needn't be loaded.
func (c *Cache) see(coll uint32, v snippet.Vector) error {
	if c.seen[coll] {
		return nil
	}
	c.seen[coll] = true
	key := ownerOf{coll: coll, all: true}
	if v == nil || c.loads[key] != nil || c.sets[key] != nil {
		return nil
	}
	if some, err := c.db.HasVectors(coll); some || err != nil {
		return err
	}
	set := &vectorSet{ownerOf: key, ownedVectors: newOwnedVectors(v.Dimension()), at: c.db.Index()}
	set.place = c.recent.PushBack(set)
	c.sets[key] = set
	return nil
}

// add adds a vector to a set; nil: one is gone.
func (c *Cache) add(set *vectorSet, o snippet.Owner, number uint64, v snippet.Vector) {
	switch {
	case v == nil:
		set.gone++
		return
	case set.Len() == 0: // nothing said how long the vectors are
		set.ownedVectors = newOwnedVectors(v.Dimension())
	case !set.Takes(v.Dimension()):
		c.remove(set)
		return
	}
	set.add(o, number, v)
	c.resize(set)
}

// takes says whether a vector may be compared with those in the set. A
// collection without vectors may get another dimension, and the old ones are
// still in the set.
func (s *vectorSet) takes(dimension int) bool { return s.Len() == 0 || s.Takes(dimension) }

func (c *Cache) resize(set *vectorSet) {
	now := set.memory()
	c.used += now - set.bytes
	set.bytes = now
}

func (c *Cache) remove(set *vectorSet) {
	c.used -= set.bytes
	set.bytes = 0
	c.recent.Remove(set.place)
	delete(c.sets, set.ownerOf)
}

// Get returns the vectors of some owners, or of the whole collection if owners is nil, for a view at a position.
// They need about so many bytes. If it has to load them, it waits, and returns ErrStale. If there is no room,
// found is nil.
func (c *Cache) Get(ctx context.Context, coll *snippet.Collection, owners []snippet.Owner, need int64, at uint64) (
	found *Snapshot, err error,
) {
	found, loads, ok, err := c.find(coll, owners, need, at)
	if !ok {
		c.misfits.Add(1)
	}
	for _, load := range loads {
		select {
		case <-load.done:
			if load.err != nil {
				return nil, load.err
			}
		case <-load.slow:
			c.misfits.Add(1)
			return nil, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return found, err
}

// find is Get without the waiting.
func (c *Cache) find(coll *snippet.Collection, owners []snippet.Owner, need int64, at uint64) (
	found *Snapshot, loads []*vectorLoad, ok bool, err error,
) {
	c.mu.Lock()
	defer c.mu.Unlock()
	found = &Snapshot{owners: owners}
	all := ownerOf{coll: coll.ID, all: true}
	whole := c.usable(all, coll.Dimension)
	var missing []ownerOf
	switch {
	case whole != nil && whole.at > at:
		return nil, nil, true, ErrStale
	case whole != nil && owners == nil:
		found.owners = whole.owners
		found.rows = []cachedRows{{chunks: whole.Chunks(), owner: -1}}
		if chunk, _ := whole.Away(); chunk != nil && whole.filled == nil {
			c.misfits.Add(1)
		}
	case whole != nil:
		for i := range owners {
			found.addOwner(whole.ownedVectors, i)
		}
	case owners == nil:
		missing = []ownerOf{all}
	default:
		for i, o := range owners {
			set := c.usable(ownerOf{coll: coll.ID, owner: o}, coll.Dimension)
			switch {
			case set == nil:
				missing = append(missing, ownerOf{coll: coll.ID, owner: o})
			case set.at > at:
				return nil, nil, true, ErrStale
			default:
				found.addOwner(set.ownedVectors, i)
			}
		}
	}
	if len(missing) == 0 {
		return found, nil, true, nil
	}
	if c.ctx.Err() != nil {
		return nil, nil, true, ErrClosed
	}
	for _, key := range missing {
		load := c.loads[key]
		if load == nil {
			if load = c.beginIfRoom(key, coll, need); load == nil {
				return nil, nil, false, nil
			}
			need = 0 // it is for all of them
		}
		load.searched = c.now()
		loads = append(loads, load)
	}
	c.reads++
	return nil, loads, true, ErrStale
}

// Sign makes room for the signs of a collection's vectors, which an approximate search makes. It fails if there is
// none, and while the signs of very many are made in the background: comparing the vectors takes less time.
func (c *Cache) Sign(coll uint32) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	set := c.sets[ownerOf{coll: coll, all: true}]
	if set == nil || set.signed {
		return set == nil || !set.signing
	}
	if over := c.used + set.signBytes() - c.limit; over > 0 {
		set.Release(over)
		c.resize(set)
	}
	if c.used+set.signBytes() > c.limit {
		return false
	}
	set.signed = true
	c.resize(set)
	if set.Len() >= c.opts.SignApartFrom {
		set.signing = true
		c.wait.Go(func() {
			set.Sign(c.ctx)
			c.mu.Lock()
			defer c.mu.Unlock()
			set.signing = false
		})
	}
	return !set.signing
}

// usable returns a set for a search, or nil.
func (c *Cache) usable(key ownerOf, dimension int) *vectorSet {
	set := c.sets[key]
	if set == nil {
		return nil
	}
	if !set.takes(dimension) {
		c.remove(set)
		return nil
	}
	set.searched = c.now()
	c.recent.MoveToFront(set.place)
	c.renew(set)
	c.fill(set)
	return c.sets[key]
}

// begin starts a load. The caller holds c.mu.
func (c *Cache) begin(key ownerOf, bytes int64, apart bool) *vectorLoad {
	load := &vectorLoad{done: make(chan struct{}), bytes: bytes, apart: apart, slow: make(chan struct{})}
	c.loads[key] = load
	c.used += bytes
	c.wait.Go(func() {
		read, at, err := c.read(key, load)
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.loads, key)
		c.used -= bytes
		if apart && err != nil { // until then, searches read the stored vectors
			c.apartAfter, err = c.now().Add(inUse), nil
		}
		if load.err = cmp.Or(err, c.ctx.Err()); load.err == nil && read != nil {
			c.install(key, load, read, at)
		}
		close(load.done)
	})
	return load
}

// install adds the loaded vectors to the cache, and those that were committed since.
func (c *Cache) install(key ownerOf, load *vectorLoad, read *ownedVectors, at uint64) {
	if load.dropped {
		return
	}
	set := &vectorSet{ownerOf: key, ownedVectors: read, at: at, gone: read.waste, searched: load.searched}
	if old := c.sets[key]; old != nil {
		set.searched = old.searched
		c.remove(old)
	}
	if set.searched.IsZero() {
		set.place = c.recent.PushBack(set)
	} else {
		set.place = c.recent.PushFront(set)
	}
	c.sets[key] = set
	c.resize(set)
	set.Release(c.used - c.limit)
	c.resize(set)
	if c.used > c.limit { // it is larger than expected, and the others were first
		c.remove(set)
		return
	}
	for _, m := range load.missed {
		if c.sets[key] == set {
			c.add(set, m.owner, m.number, m.vector)
		}
	}
	c.shrink()
	c.fill(set)
}

// Warm loads the vectors of whole collections in the background, as far as there is room: the small ones first, so
// that most are ready soon. Then it calls done. It also starts to write the files.
func (c *Cache) Warm(colls []snippet.Collection, done func()) {
	c.sweep(colls)
	colls = slices.DeleteFunc(colls, func(c snippet.Collection) bool { return c.Embedded == 0 })
	slices.SortFunc(colls, func(a, b snippet.Collection) int { return cmp.Compare(a.Embedded, b.Embedded) })
	c.mu.Lock()
	c.warming = uint64(len(colls))
	c.mu.Unlock()
	c.wait.Go(func() {
		for i := range colls {
			c.warmOne(&colls[i])
		}
		done()
	})
	c.wait.Go(c.save)
}

func (c *Cache) warmOne(coll *snippet.Collection) {
	key := ownerOf{coll: coll.ID, all: true}
	bytes := int64(coll.Embedded) * vector.BytesPerVector(coll.Dimension)
	c.mu.Lock()
	defer c.mu.Unlock()
	load := c.loads[key]
	if load == nil && c.sets[key] == nil && c.ctx.Err() == nil {
		switch {
		case c.used+bytes <= c.roomy():
			load = c.begin(key, bytes, false)
		case c.used+apart(coll, bytes) <= c.roomy():
			load = c.begin(key, apart(coll, bytes), true)
		}
	}
	for load != nil {
		c.mu.Unlock()
		<-load.done // a search that needs the vectors tells the error
		c.mu.Lock()
		if set := c.sets[key]; set != nil && set.filled != nil {
			filled := set.filled
			c.mu.Unlock()
			<-filled
			c.mu.Lock()
		}
		load = c.loads[key] // the file may be damaged
	}
	c.warming--
}

// Stats are the statistics of a cache.
type Stats struct {
	// Bytes is the memory in use, and LimitBytes its limit.
	Bytes, LimitBytes uint64
	// Loads counts the searches that waited for a load, and DiskSearches those that read vectors from disk.
	Loads, DiskSearches uint64
	// Warming is the number of collections that Warm has yet to load.
	Warming uint64
	// FromFile and FromDatabase count the vectors of all loads by where they were read.
	FromFile, FromDatabase uint64
}

// Stats returns the statistics.
func (c *Cache) Stats() Stats {
	c.mu.Lock()
	defer c.mu.Unlock()
	return Stats{Bytes: uint64(c.used), LimitBytes: uint64(c.limit), Loads: c.reads, DiskSearches: c.misfits.Load(),
		Warming: c.warming, FromFile: c.fromFile.Load(), FromDatabase: c.fromDatabase.Load()}
}

// BeginDatabaseScan waits until no other search reads all stored vectors, so that such searches leave CPU time for
// the others. The caller calls end afterwards.
func (c *Cache) BeginDatabaseScan(ctx context.Context) (end func(), err error) {
	select {
	case c.scans <- struct{}{}:
		return func() { <-c.scans }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
