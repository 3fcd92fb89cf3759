package storage

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/snipdb/snipdb/storage/internal/vector"
	"github.com/snipdb/snipdb/storage/snippet"
)

// embed makes a collection with one vector for each document, of a number of owners.
func embed(tb testing.TB, db *DB, name string, documents, owners, dim int) *snippet.Collection {
	tb.Helper()
	var c *snippet.Collection
	for i := 0; i < documents; i += 500 {
		commit(tb, db, func(b *Batch) {
			if c == nil {
				c = newCollection(tb, b, name)
			}
			for j := i; j < min(i+500, documents); j++ {
				c.Embedded++
				put(tb, b, c, fmt.Sprint("d", j), owner(j%owners), 1, dim)
			}
		})
	}
	return c
}

func search(tb testing.TB, db *DB, name string, q snippet.Search) *snippet.SearchResult {
	tb.Helper()
	must(tb, q.Normalize())
	r, _, err := db.search(context.Background(), name, &q)
	must(tb, err)
	return r
}

// The work of a search in a whole collection doesn't depend on how many owners it has: neither what it takes under the
// lock nor the number of its scans.
func TestASearchDoesNotWalkOwners(t *testing.T) {
	const documents = 3000
	for _, owners := range []int{1, documents} {
		for _, restarted := range []bool{false, true} {
			dir := t.TempDir()
			db := searched(t, dir)
			c := embed(t, db, "c", documents, owners, 8)
			if restarted {
				must(t, db.Close())
				db = searched(t, dir)
			}
			search(t, db, "c", snippet.Search{Vector: testVector(8, 1)})
			found, loads, _, err := db.vectors.find(c, nil, documents, db.Position().Index)
			must(t, err)
			parts, count := found.parts()
			if len(loads) > 0 || len(found.rows) != 1 || count != documents || len(parts) > 20 {
				t.Errorf("%d owners, restarted %v: a search takes %d lists with %d vectors and scans %d parts",
					owners, restarted, len(found.rows), count, len(parts))
			}
			o := owner(owners / 2)
			if one, _, _, err := db.vectors.find(c, []snippet.Owner{o}, 1, db.Position().Index); err != nil {
				t.Error(err)
			} else if _, count := one.parts(); count != documents/owners {
				t.Errorf("%d owners, restarted %v: a search within one compares %d vectors", owners, restarted, count)
			}
		}
	}
}

// A store loads the vectors of all collections by itself. No search has to.
func TestVectorsAreLoadedAfterAStart(t *testing.T) {
	dir := t.TempDir()
	st := openStore(t, dir, small())
	db, done := st.DB()
	for i := range 3 {
		embed(t, db, fmt.Sprint("c", i), 600*(i+1), 7, 64)
	}
	done()
	must(t, st.Close())
	st = openStore(t, dir, small())
	db, done = st.DB()
	defer done()
	eventually(t, "all vectors", func() bool {
		s, err := db.Stats()
		must(t, err)
		return s.VectorsLoading == 0
	})
	for i := range 3 {
		name := fmt.Sprint("c", i)
		for _, owners := range [][]snippet.Owner{nil, {owner(3)}, {owner(0), owner(6)}} {
			if r := search(t, db, name, snippet.Search{Vector: testVector(64, 1), Owners: owners, Limit: 50}); len(r.Hits) != 50 {
				t.Errorf("%s among %v: %d hits", name, owners, len(r.Hits))
			}
		}
	}
	if s, err := db.Stats(); err != nil || s.VectorLoads != 0 || s.VectorMisfits != 0 {
		t.Errorf("%d searches had to load vectors, %d read them from disk, %v", s.VectorLoads, s.VectorMisfits, err)
	}
}

// Of two collections that don't fit into the memory together, the one in use stays there.
func TestCollectionsDoNotThrowEachOtherOut(t *testing.T) {
	db := searched(t, t.TempDir())
	embed(t, db, "a", 1000, 3, 64)
	embed(t, db, "b", 1000, 3, 64)
	now := time.Now()
	db.vectors.now = func() time.Time { return now }
	db.vectors.limit = db.vectors.used * 2 / 3
	db.vectors.mu.Lock()
	db.vectors.shrink()
	db.vectors.mu.Unlock()
	q := snippet.Search{Vector: testVector(64, 1)}
	round := func() (loads, misfits uint64) {
		before, err := db.Stats()
		must(t, err)
		for range 5 {
			for _, name := range []string{"a", "b"} {
				if got := search(t, db, name, q); len(got.Hits) != q.Limit && len(got.Hits) != snippet.DefaultHits {
					t.Fatalf("%d hits in %s", len(got.Hits), name)
				}
			}
		}
		s, err := db.Stats()
		must(t, err)
		return s.VectorLoads - before.VectorLoads, s.VectorMisfits - before.VectorMisfits
	}
	if loads, misfits := round(); loads > 1 || misfits != 5 {
		t.Errorf("10 searches loaded vectors %d times and read them from disk %d times, want at most 1 and 5", loads, misfits)
	}
	now = now.Add(2 * inUse)
	search(t, db, "b", q) // nobody has used a for long
	if loads, misfits := round(); loads != 0 || misfits != 5 {
		t.Errorf("later, 10 searches loaded vectors %d times and read them from disk %d times, want 0 and 5", loads, misfits)
	}
}

// Vectors that were loaded after a start, and that nobody has searched, make room for others.
func TestUnsearchedVectorsMakeRoom(t *testing.T) {
	db := searched(t, t.TempDir())
	embed(t, db, "a", 1000, 3, 64)
	b := embed(t, db, "b", 1000, 3, 64)
	embed(t, db, "c", 1000, 3, 64)
	c := db.vectors
	c.mu.Lock()
	whole := c.used
	c.limit = 0
	c.shrink()
	c.limit = whole * 5 / 6 // two of them fit
	c.mu.Unlock()
	q := snippet.Search{Vector: testVector(64, 1)}
	search(t, db, "a", q)
	c.warming = 1
	c.warmOne(b)
	search(t, db, "c", q)
	if s, err := db.Stats(); err != nil || s.VectorMisfits > 0 || len(c.sets) != 2 {
		t.Errorf("%d searches read vectors from disk, and %d collections are in memory, %v",
			s.VectorMisfits, len(c.sets), err)
	}
}

// The parts of a split range have all rows, each once, and none has nearly all of them.
func TestSplit(t *testing.T) {
	db := searched(t, t.TempDir())
	c := embed(t, db, "c", 4000, 40, 4)
	one := embed(t, db, "one", 4000, 1, 4)
	for _, id := range []uint32{c.ID, one.ID} {
		v, err := db.View()
		must(t, err)
		lo := appendCollectionPrefix(nil, id)
		parts, err := v.split(cfVectors, keyRange{lo, prefixEnd(lo)}, splits)
		must(t, err)
		var sizes []int
		sum := 0
		for _, part := range parts {
			set, err := v.ownedVectors(context.Background(), part)
			must(t, err)
			sizes = append(sizes, set.Len())
			sum += set.Len()
		}
		v.Close()
		if sum != 4000 || slices.Max(sizes) > 1000 {
			t.Errorf("collection %d: the parts have %v rows", id, sizes)
		}
	}
}

// A load of vectors that don't fit into the memory takes little at a time, also if nearly all are of one owner.
func TestVectorsAreReadInSmallParts(t *testing.T) {
	db := searched(t, t.TempDir())
	c := embed(t, db, "c", 4000, 1, 64)
	commit(t, db, func(b *Batch) {
		put(t, b, c, "first", snippet.Owner{}, 1, 64)
		put(t, b, c, "last", snippet.Owner{Type: "zzz", ID: "z"}, 1, 64)
	})
	v, err := db.View()
	must(t, err)
	defer v.Close()
	const most = 50_000
	lo := appendCollectionPrefix(nil, c.ID)
	set := newOwnedVectors(0)
	for r := (keyRange{lo, prefixEnd(lo)}); r.lo != nil; {
		before := set.Bytes()
		set, r.lo, err = v.addVectors(t.Context(), set, r, most)
		must(t, err)
		if grown := set.Bytes() - before; grown > most+vector.LargeChunk*vector.BytesPerVector(64) {
			t.Errorf("a part has %d bytes", grown)
		}
	}
	if set.Len() != 4002 || len(set.of) != 3 {
		t.Errorf("the parts have %d vectors of %d owners", set.Len(), len(set.of))
	}
}

// An approximate search misses few of the nearest vectors, and says so. Its pages have each hit once.
func TestApproximateSearch(t *testing.T) {
	const documents, dim = 9000, 256
	db := searched(t, t.TempDir())
	db.vectors.approximateFrom, db.vectors.leastLikely = documents/2, documents/50
	r := rand.New(rand.NewPCG(1, 1))
	near := func(v snippet.Vector, noise float64) snippet.Vector {
		values := make([]float32, dim)
		for i := range values {
			values[i] = float32(r.NormFloat64() * noise)
			if v != nil {
				values[i] += v.At(i)
			}
		}
		return snippet.VectorOf(values).Normalize()
	}
	centres := make([]snippet.Vector, 100)
	for i := range centres {
		centres[i] = near(nil, 1)
	}
	var c *snippet.Collection
	store := func(b *Batch, i int) {
		d := &snippet.Document{ID: fmt.Sprint("d", i), Owner: owner(i % 50), Ordinal: c.LastOrdinal + 1, SnippetCount: 1,
			EmbeddedCount: 1, Metadata: fmt.Appendf(nil, `{"n":%d}`, i%10)}
		c.LastOrdinal++
		must(t, b.PutSnippet(c.ID, d, &snippet.Snippet{Number: c.NextSnippet, Content: d.ID, ContentHash: snippet.HashContent(d.ID),
			Embedded: true, Vector: near(centres[r.IntN(len(centres))], 0.05)}, true))
		c.NextSnippet++
		must(t, b.PutDocument(c.ID, d, nil))
	}
	ids := func(q snippet.Search) (list []string) {
		found := search(t, db, "c", q)
		if found.Exact == q.Approximate {
			t.Fatalf("approximate: %v, and the answer says exact: %v", q.Approximate, found.Exact)
		}
		for _, hit := range found.Hits {
			list = append(list, hit.Document.ID)
		}
		return list
	}
	filter, err := snippet.ParseFilter("filter", []byte(`{"n":{"$ne":1}}`))
	must(t, err)
	check := func(when string) {
		t.Helper()
		found, all := 0, 0
		for range 40 {
			q := snippet.Search{Vector: near(centres[r.IntN(len(centres))], 0.05)}
			exact := ids(q)
			q.Approximate = true
			some := ids(q)
			for _, id := range exact {
				all++
				if slices.Contains(some, id) {
					found++
				}
			}
		}
		if found*100 < all*99 {
			t.Errorf("%s: %d of %d hits were found", when, found, all)
		}
		for _, filter := range []*snippet.Filter{nil, filter} {
			q := snippet.Search{Vector: centres[1], Approximate: true, Limit: 1000, Filter: filter}
			whole := ids(q)
			var paged []string
			for q.Limit = 100; q.Offset < 1000; q.Offset += q.Limit {
				paged = append(paged, ids(q)...)
			}
			if len(whole) != 1000 || !slices.Equal(whole, paged) {
				t.Errorf("%s: the pages have other hits than the whole result of %d", when, len(whole))
			}
		}
	}
	for i := 0; i < documents; i += 500 {
		commit(t, db, func(b *Batch) {
			if c == nil {
				c = newCollection(t, b, "c")
				c.Dimension = dim
			}
			for j := range 500 {
				store(b, i+j)
			}
			must(t, b.PutCollection(c))
		})
	}
	check("at first")
	for i := 0; i < documents; i += 500 {
		commit(t, db, func(b *Batch) {
			for j := i; j < i+500; j++ {
				if j%10 >= 6 {
					continue
				}
				d, err := b.Document(c.ID, fmt.Sprint("d", j))
				must(t, err)
				must(t, b.DeleteDocument(c.ID, d))
				if j%10 >= 3 {
					store(b, j)
				}
			}
			must(t, b.PutCollection(c))
		})
	}
	check("after 30 % were deleted and 30 % replaced")
	q := snippet.Search{Vector: centres[1], Approximate: true, Owners: []snippet.Owner{owner(7)}}
	if found := search(t, db, "c", q); !found.Exact || len(found.Hits) != 10 {
		t.Errorf("a search within an owner finds %d, exact: %v", len(found.Hits), found.Exact)
	}
}

// A collection may allow approximate searches, and each search may refuse them.
func TestTheCollectionAllowsApproximateSearches(t *testing.T) {
	db := searched(t, t.TempDir())
	db.vectors.approximateFrom = 1
	c := embed(t, db, "c", 100, 1, 64)
	for _, allowed := range []bool{false, true} {
		c.Approximate = allowed
		commit(t, db, func(b *Batch) { must(t, b.PutCollection(c)) })
		for _, tt := range []struct{ approximate, exact, want bool }{
			{false, false, !allowed}, {true, false, false}, {false, true, true}, {true, true, true},
		} {
			q := snippet.Search{Vector: testVector(64, 1), Approximate: tt.approximate, Exact: tt.exact}
			if r := search(t, db, "c", q); r.Exact != tt.want {
				t.Errorf("the collection allows it: %v; the search asks for %+v: exact is %v", allowed, tt, r.Exact)
			}
		}
	}
	embed(t, db, "short", 100, 1, 32)
	if r := search(t, db, "short", snippet.Search{Vector: testVector(32, 1), Approximate: true}); !r.Exact {
		t.Error("a search among short vectors is approximate")
	}
}

// While the signs of very many vectors are made, searches compare all of them.
func TestSearchesDoNotWaitForManySigns(t *testing.T) {
	db := searched(t, t.TempDir())
	db.vectors.approximateFrom, db.vectors.signApartFrom = 1, 1
	embed(t, db, "c", 100, 1, 64)
	q := snippet.Search{Vector: testVector(64, 1), Approximate: true}
	if r := search(t, db, "c", q); !r.Exact || len(r.Hits) != 10 {
		t.Errorf("the first search finds %d, exact: %v", len(r.Hits), r.Exact)
	}
	eventually(t, "an approximate search", func() bool { return !search(t, db, "c", q).Exact })
}

// So many vectors may be equal that their signs don't say which are near. Then all are compared.
func TestApproximateSearchAmongEqualVectors(t *testing.T) {
	const documents = 1000
	db := searched(t, t.TempDir())
	db.vectors.approximateFrom, db.vectors.leastLikely = documents, documents/20
	embed(t, db, "c", documents, 3, 64)
	q := snippet.Search{Vector: testVector(64, 1), Approximate: true, Limit: 100}
	found := map[string]bool{}
	for ; q.Offset < documents; q.Offset += q.Limit {
		r := search(t, db, "c", q)
		if !r.Exact {
			t.Fatal("it compared only some")
		}
		for _, hit := range r.Hits {
			found[hit.Document.ID] = true
		}
	}
	if len(found) != documents {
		t.Errorf("the pages have %d documents, want %d", len(found), documents)
	}
}

// prepared returns a search that has taken what is in memory, and has not begun to compare.
func prepared(tb testing.TB, db *DB, name string, q snippet.Search) *searcher {
	tb.Helper()
	must(tb, q.Normalize())
	v, err := db.View()
	must(tb, err)
	s, err := v.begin()
	must(tb, err)
	tb.Cleanup(func() {
		s.end()
		v.Close()
	})
	c, err := v.Collection(name)
	must(tb, err)
	x := &searcher{session: s, ctx: context.Background(), coll: c, q: &q, docs: map[string]*foundDocument{},
		docsByNumber: map[uint64]*foundDocument{}, similarities: map[uint64]float64{}}
	must(tb, x.prepare())
	return x
}

// While a search compares, other owners may store their first vectors.
func TestNewOwnersDuringASearch(t *testing.T) {
	db := searched(t, t.TempDir())
	db.vectors.approximateFrom = 1
	c := embed(t, db, "c", 10, 3, 64)
	for i, approximate := range []bool{false, true} {
		x := prepared(t, db, "c", snippet.Search{Vector: testVector(64, 1), Limit: 100, Approximate: approximate})
		commit(t, db, func(b *Batch) { put(t, b, c, fmt.Sprint("new", i), owner(100+i), 1, 64) })
		if r, err := x.run(); err != nil || len(r.Hits) != 10+i {
			t.Errorf("approximate: %v: %v, %v, want %d hits", approximate, r, err, 10+i)
		}
	}
}

// A collection may only seem to fit into the memory, because each owner needs some, too.
func TestManyOwnersNeedMemory(t *testing.T) {
	db := searched(t, t.TempDir())
	many := embed(t, db, "c", 1000, 1000, 8)
	db.vectors.mu.Lock()
	db.vectors.limit = db.vectors.used / 2
	db.vectors.shrink()
	db.vectors.mu.Unlock()
	if r := search(t, db, "c", snippet.Search{Vector: testVector(8, 1)}); len(r.Hits) != snippet.DefaultHits {
		t.Errorf("%d hits", len(r.Hits))
	}
	if s, err := db.Stats(); err != nil || s.VectorLoads > 0 {
		t.Errorf("the search loaded the vectors %d times, %v", s.VectorLoads, err)
	}
	few := embed(t, db, "few", 100, 1, 8)
	db.vectors.warming = 1
	db.vectors.warmOne(many)
	if db.vectors.sets[ownerOf{coll: few.ID, all: true}] == nil {
		t.Error("after the start, it throws out another collection")
	}
}

// There may be too many vectors to compare all. A search that compares few still works.
func TestFilteredSearchAmongTooManyVectors(t *testing.T) {
	db := searched(t, t.TempDir())
	embed(t, db, "c", 100, 1, 8)
	db.vectors.mu.Lock()
	db.vectors.limit = 0
	db.vectors.shrink()
	db.vectors.mu.Unlock()
	for _, ids := range [][]string{nil, {"d7"}} {
		x := prepared(t, db, "c", snippet.Search{Vector: testVector(8, 1), IDs: ids})
		x.counts.Embedded = maxStoredBytes
		must(t, x.prepareVectors())
		r, err := x.run()
		if field := (*snippet.FieldError)(nil); ids == nil && !errors.As(err, &field) {
			t.Errorf("a search in all: %v, %v", r, err)
		}
		if ids != nil && (err != nil || len(r.Hits) != 1) {
			t.Errorf("a search for one document: %v, %v", r, err)
		}
	}
}

// An approximate search needs more memory. If that would throw out the vectors, it is exact.
func TestApproximateSearchesStayBelowTheLimit(t *testing.T) {
	db := searched(t, t.TempDir())
	db.vectors.approximateFrom = 1
	embed(t, db, "c", 500, 1, 64)
	limit := db.vectors.limit
	q := snippet.Search{Vector: testVector(64, 1), Approximate: true}
	for _, full := range []bool{true, false} {
		if db.vectors.limit = limit; full {
			db.vectors.limit = db.vectors.used
		}
		if r := search(t, db, "c", q); r.Exact != full || db.vectors.used > db.vectors.limit {
			t.Errorf("memory full: %v: exact: %v, with %d of %d bytes", full, r.Exact, db.vectors.used, db.vectors.limit)
		}
	}
}
