package storage

import (
	"cmp"
	"container/list"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/snipdb/snipdb/storage/internal/textindex"
	"github.com/snipdb/snipdb/storage/internal/vector"
	"github.com/snipdb/snipdb/storage/snippet"
)

// vectors caches vectors for searches, with one byte per value (package vector). A search uses them to
// choose the stored vectors that it reads. So a set may have vectors that were deleted or replaced. If
// it has too many of them, it is loaded again.
//
// A collection has one set for everybody. What doesn't fit into the memory is searched in a file (vectors_saved.go). If
// there is no room for one, single owners may have sets.
//
// Invariant V1: a set has every vector that is visible at its position or later. Commits update it
// before they are written, as with the text index (W1).
type vectors struct {
	db    *DB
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
	// approximateFrom, leastLikely and signApartFrom are the constants, except in tests.
	approximateFrom, leastLikely, signApartFrom int
	// dropped are deleted collections whose files are still there.
	dropped []uint32
	// saving is for the files with cached vectors, and is taken before mu. It guards the sizes of all files, by path,
	// spareBytes, which tests change, and unsavable: a file couldn't be written, so there are none until the next start.
	saving     sync.Mutex
	unsavable  bool
	files      map[string]int64
	spareBytes func(dir string) (int64, error)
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

func newVectors(db *DB, limit int64) *vectors {
	c := &vectors{db: db, limit: limit, now: time.Now, sets: map[ownerOf]*vectorSet{}, loads: map[ownerOf]*vectorLoad{},
		recent: list.New(), seen: map[uint32]bool{}, scans: make(chan struct{}, 1),
		approximateFrom: approximateFrom, leastLikely: leastLikely, signApartFrom: manySigns,
		files: map[string]int64{}, spareBytes: db.opts.spareBytes}
	c.ctx, c.stop = context.WithCancel(context.Background())
	return c
}

func (c *vectors) close() {
	c.free()
	c.wait.Wait()
}

// free gives up the memory. Searches that have begun to compare keep what they need, and others fail.
func (c *vectors) free() {
	c.stop()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, set := range c.sets {
		c.remove(set)
	}
}

// commit adds a batch's vectors to the cached sets.
func (c *vectors) commit(b *Batch) error {
	if len(b.indexed.vectors) == 0 && len(b.indexed.Dropped) == 0 {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range b.indexed.vectors {
		change := &b.indexed.vectors[i]
		var v snippet.Vector
		if change.len > 0 {
			v = snippet.Vector(b.values[change.off : change.off+change.len])
		}
		if err := c.see(change.coll, v); err != nil {
			return err
		}
		for _, key := range []ownerOf{{coll: change.coll, all: true}, {coll: change.coll, owner: change.owner}} {
			if load := c.loads[key]; load != nil && !load.dropped {
				load.missed = append(load.missed,
					missedVector{change.owner, change.number, append(snippet.Vector(nil), v...)})
				if load.missedBytes += len(v); load.apart && load.missedBytes > maxMissed {
					load.dropped, load.missed = true, nil // the next search begins again
				}
			}
			if set := c.sets[key]; set != nil {
				c.add(set, change.owner, change.number, v)
			}
		}
	}
	c.dropped = append(c.dropped, b.indexed.Dropped...)
	for _, coll := range b.indexed.Dropped { // sets of single owners are no longer searched, and make room sometime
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
func (c *vectors) see(coll uint32, v snippet.Vector) error {
	if c.seen[coll] {
		return nil
	}
	c.seen[coll] = true
	key := ownerOf{coll: coll, all: true}
	if v == nil || c.loads[key] != nil || c.sets[key] != nil {
		return nil
	}
	lo := appendCollectionPrefix(nil, coll)
	sc := c.db.n.newScan(cfVectors, nil, lo, prefixEnd(lo), scanKeysOnly, nil)
	defer sc.close()
	sc.fill = 1
	if _, _, some := sc.next(); some || sc.err != nil {
		return scanError(cfVectors, sc)
	}
	set := &vectorSet{ownerOf: key, ownedVectors: newOwnedVectors(v.Dimension()), at: c.db.Position().Index}
	set.place = c.recent.PushBack(set)
	c.sets[key] = set
	return nil
}

// add adds a vector to a set; nil: one is gone.
func (c *vectors) add(set *vectorSet, o snippet.Owner, number uint64, v snippet.Vector) {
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

func (c *vectors) resize(set *vectorSet) {
	now := set.memory()
	c.used += now - set.bytes
	set.bytes = now
}

func (c *vectors) remove(set *vectorSet) {
	c.used -= set.bytes
	set.bytes = 0
	c.recent.Remove(set.place)
	delete(c.sets, set.ownerOf)
}

// get returns the vectors of some owners, or of the whole collection if owners is nil, for a view at a position.
// They need about so many bytes. If it has to load them, it waits, and returns textindex.ErrStale. If there is no room,
// found is nil.
func (c *vectors) get(ctx context.Context, coll *snippet.Collection, owners []snippet.Owner, need int64, at uint64) (
	found *cachedVectors, err error,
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

// find is get without the waiting.
func (c *vectors) find(coll *snippet.Collection, owners []snippet.Owner, need int64, at uint64) (
	found *cachedVectors, loads []*vectorLoad, ok bool, err error,
) {
	c.mu.Lock()
	defer c.mu.Unlock()
	found = &cachedVectors{owners: owners}
	all := ownerOf{coll: coll.ID, all: true}
	whole := c.usable(all, coll.Dimension)
	var missing []ownerOf
	switch {
	case whole != nil && whole.at > at:
		return nil, nil, true, textindex.ErrStale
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
				return nil, nil, true, textindex.ErrStale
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
	return nil, loads, true, textindex.ErrStale
}

// sign makes room for the signs of a collection's vectors, which an approximate search makes. It fails if there is
// none, and while the signs of very many are made in the background: comparing the vectors takes less time.
func (c *vectors) sign(coll uint32) bool {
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
	if set.Len() >= c.signApartFrom {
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
func (c *vectors) usable(key ownerOf, dimension int) *vectorSet {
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
func (c *vectors) begin(key ownerOf, bytes int64, apart bool) *vectorLoad {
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
func (c *vectors) install(key ownerOf, load *vectorLoad, read *ownedVectors, at uint64) {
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

// warm loads the vectors of whole collections in the background, as far as there is room: the small ones first, so
// that most are ready soon.
func (db *DB) warm() {
	v, err := db.View()
	if err != nil {
		return
	}
	colls, err := v.Collections("", 0)
	v.Close()
	if err != nil {
		db.log.Error("can't load the vectors after the start; the first searches will", "component", "storage", "err", err)
		return
	}
	db.vectors.sweep(colls)
	colls = slices.DeleteFunc(colls, func(c snippet.Collection) bool { return c.Embedded == 0 })
	slices.SortFunc(colls, func(a, b snippet.Collection) int { return cmp.Compare(a.Embedded, b.Embedded) })
	c := db.vectors
	c.mu.Lock()
	c.warming = uint64(len(colls))
	c.mu.Unlock()
	c.wait.Go(func() {
		for i := range colls {
			c.warmOne(&colls[i])
		}
		db.words.BuildSignatures()
	})
	c.wait.Go(c.save)
}

func (c *vectors) warmOne(coll *snippet.Collection) {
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

// Loading returns how many collections are left whose vectors are loaded after the start.
func (st *Store) Loading() int {
	g := st.pin()
	if g == nil {
		return 0
	}
	defer g.pins.release()
	c := g.db.vectors
	c.mu.Lock()
	defer c.mu.Unlock()
	return int(c.warming)
}

// stats sets the statistics of the vectors.
func (c *vectors) stats(s *Stats) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s.VectorBytes, s.VectorLimitBytes = uint64(c.used), uint64(c.limit)
	s.VectorLoads, s.VectorMisfits, s.VectorsLoading = c.reads, c.misfits.Load(), c.warming
}
