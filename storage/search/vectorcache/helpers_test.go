package vectorcache

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/snipdb/snipdb/storage/search/vector"
	"github.com/snipdb/snipdb/storage/snippet"
)

// memoryDB is a Database in memory, with its cache.
type memoryDB struct {
	tb  testing.TB
	dir string
	*Cache
	colls []*snippet.Collection
	// configure changes the options of each new cache. It may be nil.
	configure func(*Options)

	commits sync.Mutex
	state   atomic.Pointer[memoryView]
}

// memoryView is a state of a memoryDB. It never changes.
type memoryView struct {
	index uint64
	colls map[uint32]map[Key]snippet.Vector
}

func newDB(tb testing.TB) *memoryDB {
	db := &memoryDB{tb: tb, dir: tb.TempDir()}
	db.state.Store(&memoryView{colls: map[uint32]map[Key]snippet.Vector{}})
	db.restart()
	tb.Cleanup(func() { db.Close() })
	return db
}

// restart replaces the cache with an empty one.
func (db *memoryDB) restart() {
	if db.Cache != nil {
		db.Close()
	}
	o := Options{
		LimitBytes: 1 << 30,
		Dir:        db.dir,
		SpareBytes: func() (int64, error) { return 1 << 40, nil },
		OutOfSpace: func() bool { return false },
		Log:        slog.New(slog.NewTextHandler(failOnWrite{db.tb}, &slog.HandlerOptions{Level: slog.LevelError})),
	}
	if db.configure != nil {
		db.configure(&o)
	}
	db.Cache = New(db, o)
}

// failOnWrite is a log destination that fails the test. The cache logs an error if it makes an unknown transition.
type failOnWrite struct{ tb testing.TB }

func (f failOnWrite) Write(line []byte) (int, error) {
	f.tb.Errorf("%s", line)
	return len(line), nil
}

// heldLoad registers the load of a whole collection, but doesn't run it.
func (db *memoryDB) heldLoad(coll uint32, first state, spilled bool) *load {
	db.mu.Lock()
	defer db.mu.Unlock()
	load, _ := db.addLoad(setKey{coll: coll, all: true}, first, 0, spilled)
	return load
}

// warm calls Warm and waits for the loads.
func (db *memoryDB) warm() {
	var colls []snippet.Collection
	for _, c := range db.colls {
		colls = append(colls, *c)
	}
	done := make(chan struct{})
	db.Warm(colls, func() { close(done) })
	<-done
}

func (db *memoryDB) View() (View, error) {
	db.commits.Lock()
	defer db.commits.Unlock()
	return db.state.Load(), nil
}

func (db *memoryDB) Index() uint64 { return db.state.Load().index }

func (db *memoryDB) HasVectors(coll uint32) (bool, error) {
	return len(db.state.Load().colls[coll]) > 0, nil
}

// commit changes vectors of a collection, in the cache first.
func (db *memoryDB) commit(c *snippet.Collection, changes []Change, dropped ...uint32) {
	db.commits.Lock()
	defer db.commits.Unlock()
	old := db.state.Load()
	next := &memoryView{old.index + 1, maps.Clone(old.colls)}
	vectors := map[Key]snippet.Vector{}
	maps.Copy(vectors, old.colls[c.ID])
	for i, change := range changes {
		changes[i].Collection = c.ID
		if vectors[change.Key] = change.Vector; change.Vector == nil {
			delete(vectors, change.Key)
		}
	}
	if next.colls[c.ID] = vectors; c.Embedded != uint64(len(vectors)) {
		c.Embedded = uint64(len(vectors))
	}
	for _, id := range dropped {
		delete(next.colls, id)
	}
	must(db.tb, db.Commit(next.index, slices.Values(changes), dropped))
	db.state.Store(next)
}

// embed makes a collection of random vectors. Snippet i belongs to owner(i % owners).
func (db *memoryDB) embed(name string, n, owners, dim int) *snippet.Collection {
	c := &snippet.Collection{Name: name, ID: uint32(len(db.colls) + 1), Metric: snippet.Cosine, Dimension: dim}
	db.colls = append(db.colls, c)
	db.embedMore(c, n, owners)
	return c
}

func (db *memoryDB) embedMore(c *snippet.Collection, n, owners int) {
	var changes []Change
	for range n {
		key := Key{owner(int(c.NextSnippet) % owners), c.NextSnippet}
		changes = append(changes, Change{Key: key, Vector: randomVector(c.Dimension, c.NextSnippet)})
		c.NextSnippet++
	}
	db.commit(c, changes)
}

// setLimit changes the memory limit, and evicts what no longer fits.
func (db *memoryDB) setLimit(limit int64) {
	db.mu.Lock()
	defer db.mu.Unlock()
	db.opts.LimitBytes = limit
	db.shrink()
}

// setNow stops the cache's clock at a time.
func (db *memoryDB) setNow(now time.Time) {
	db.mu.Lock()
	defer db.mu.Unlock()
	db.now = func() time.Time { return now }
}

// held returns the memory of a collection's set, and the bytes that are only in its spill file.
func (db *memoryDB) held(c *snippet.Collection) (resident, spilled int64) {
	db.mu.Lock()
	defer db.mu.Unlock()
	if set := db.sets[setKey{coll: c.ID, all: true}]; set != nil {
		return set.bytes, set.SpilledBytes()
	}
	return 0, 0
}

// snapshot does what a search does first. The snapshot is nil if the cache has no room.
func (db *memoryDB) snapshot(c *snippet.Collection, owners ...snippet.Owner) (*Snapshot, *memoryView) {
	db.tb.Helper()
	// A load succeeds without a set if the set turns out not to fit. So the tries are limited, as in a real search.
	for range 50 {
		v := db.state.Load()
		r := Request{Collection: c, Owners: owners, Index: v.index, Approximate: c.Approximate}
		seen := map[snippet.Owner]int64{}
		for key := range v.colls[c.ID] {
			if owners == nil || slices.Contains(owners, key.Owner) {
				r.Vectors++
				seen[key.Owner]++
			}
		}
		r.OwnerCount = int64(len(seen))
		r.OwnerVectors = func(i int) int64 { return seen[owners[i]] }
		s, err := db.Get(db.tb.Context(), r)
		if !errors.Is(err, ErrStale) {
			must(db.tb, err)
			return s, v
		}
	}
	return nil, db.state.Load()
}

// check takes a snapshot and, if the cache has room, compares it with the database. It reports whether it has room.
func (db *memoryDB) check(c *snippet.Collection, owners ...snippet.Owner) bool {
	db.tb.Helper()
	s, v := db.snapshot(c, owners...)
	if s != nil {
		checkSnapshot(db.tb, s, v, c, owners)
	}
	return s != nil
}

// searchOf returns a search of a snapshot.
func searchOf(s *Snapshot, query snippet.Vector) *vector.Search {
	return &vector.Search{Query: vector.NewQuery(snippet.Cosine, query), Scopes: s.Scopes, MinBound: math.Inf(-1)}
}

// checkSnapshot checks invariant V1: a scan finds exactly the vectors of the view, each once and with its owner.
func checkSnapshot(tb testing.TB, s *Snapshot, v *memoryView, c *snippet.Collection, owners []snippet.Owner) {
	tb.Helper()
	search := searchOf(s, randomVector(c.Dimension, 1<<40))
	matches, err := search.Best(tb.Context(), 1<<30)
	must(tb, err)
	checkMatches(tb, s, search, matches, v, c, owners)
}

// checkMatches is checkSnapshot after the scan.
func checkMatches(
	tb testing.TB, s *Snapshot, search *vector.Search, matches []vector.Match, v *memoryView, c *snippet.Collection,
	owners []snippet.Owner,
) {
	tb.Helper()
	want := maps.Clone(v.colls[c.ID])
	maps.DeleteFunc(want, func(k Key, _ snippet.Vector) bool { return owners != nil && !slices.Contains(owners, k.Owner) })
	for _, m := range matches {
		owner, ok := search.Owner(m.Number)
		key := Key{s.Owners[owner], m.Number}
		if want[key] == nil {
			tb.Fatalf("at log index %d, the cache has vector %v, or has it twice", v.index, key)
		}
		score, _ := search.Query.Quantized(want[key])
		if !ok || score != m.Score {
			tb.Fatalf("at log index %d, the cache has %+v; the score is %v, and the lookup %v", v.index, m, score, ok)
		}
		delete(want, key)
	}
	if len(want) > 0 {
		tb.Fatalf("at log index %d, the cache lacks %d vectors of the owners %v", v.index, len(want), owners)
	}
}

func (v *memoryView) Index() uint64 { return v.index }

func (v *memoryView) Close() {}

func compareKeys(a, b Key) int {
	return cmp.Or(cmp.Compare(a.Owner.Type, b.Owner.Type), cmp.Compare(a.Owner.ID, b.Owner.ID),
		cmp.Compare(a.Number, b.Number))
}

// memoryScans returns scans that each yield a part of the wanted vectors of a collection.
func memoryScans[Value any](
	vectors map[Key]snippet.Vector, parts int, wanted func(Key) bool, value func(snippet.Vector) Value,
) (scans []Scan[Value]) {
	keys := slices.DeleteFunc(slices.SortedFunc(maps.Keys(vectors), compareKeys), func(k Key) bool { return !wanted(k) })
	for i := range parts {
		scans = append(scans, func(context.Context, *error) iter.Seq2[Key, Value] {
			return func(yield func(Key, Value) bool) {
				for _, key := range keys[len(keys)*i/parts : len(keys)*(i+1)/parts] {
					if !yield(key, value(vectors[key])) {
						return
					}
				}
			}
		})
	}
	return scans
}

func (v *memoryView) Vectors(coll uint32, o *snippet.Owner, split bool) ([]Scan[snippet.Vector], error) {
	parts := 1
	if split {
		parts = 1 << Splits
	}
	return memoryScans(v.colls[coll], parts, func(k Key) bool { return o == nil || k.Owner == *o }, slices.Clone), nil
}

func (v *memoryView) VectorsFrom(coll uint32, from Key) Scan[snippet.Vector] {
	return memoryScans(v.colls[coll], 1, func(k Key) bool { return compareKeys(k, from) >= 0 }, slices.Clone)[0]
}

func (v *memoryView) Digests(coll uint32, o *snippet.Owner) ([]Scan[uint64], error) {
	digest := func(v snippet.Vector) uint64 { return xxhash.Sum64(v) }
	return memoryScans(v.colls[coll], 3, func(k Key) bool { return o == nil || k.Owner == *o }, digest), nil
}

func (v *memoryView) Vector(coll uint32, key Key) (snippet.Vector, error) {
	return v.colls[coll][key], nil
}

func owner(i int) snippet.Owner { return snippet.Owner{Type: "agent", ID: fmt.Sprint("o", i)} }

// randomVector returns a vector of unit length.
func randomVector(dim int, seed uint64) snippet.Vector {
	r := rand.New(rand.NewPCG(seed, 1))
	values := make([]float32, dim)
	for i := range values {
		values[i] = float32(r.NormFloat64())
	}
	return snippet.VectorOf(values).Normalize()
}

func must(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

// eventually waits until the condition holds.
func eventually(tb testing.TB, what string, cond func() bool) {
	tb.Helper()
	deadline := time.Now().Add(20 * time.Second)
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()
	for !cond() {
		if time.Now().After(deadline) {
			tb.Fatalf("not within 20 seconds: %s", what)
		}
		<-tick.C
	}
}
