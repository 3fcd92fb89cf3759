package storage

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/storage/search"
	"github.com/snipdb/snipdb/storage/search/vector"
	"github.com/snipdb/snipdb/storage/search/vectorcache"
	"github.com/snipdb/snipdb/storage/snippet"
	"github.com/snipdb/snipdb/storage/testenv"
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

func mustSearch(tb testing.TB, db *DB, name string, q snippet.Search) *snippet.SearchResult {
	tb.Helper()
	must(tb, q.Normalize())
	r, _, err := db.search(context.Background(), name, &q)
	must(tb, err)
	return r
}

// reopenVectors replaces the vector cache with an empty one that has other options.
func reopenVectors(db *DB, change func(o *vectorcache.Options)) {
	db.vectors.Close()
	o := db.vectorOptions()
	change(&o)
	db.vectors = vectorcache.New(vectorDB{db}, o)
}

// heldVectorDB holds up the load of a whole collection before it reads the database, until resume is closed.
type heldVectorDB struct {
	vectorcache.Database
	resume <-chan struct{}
}

type heldVectorView struct {
	vectorcache.View
	resume <-chan struct{}
}

func (db heldVectorDB) View() (vectorcache.View, error) {
	v, err := db.Database.View()
	return heldVectorView{v, db.resume}, err
}

func (v heldVectorView) Vectors(
	coll uint32, owner *snippet.Owner, split bool,
) ([]vectorcache.Scan[snippet.Vector], error) {
	if owner == nil {
		<-v.resume
	}
	return v.View.Vectors(coll, owner, split)
}

func (v heldVectorView) Digests(coll uint32, owner *snippet.Owner) ([]vectorcache.Scan[uint64], error) {
	if owner == nil {
		<-v.resume
	}
	return v.View.Digests(coll, owner)
}

func TestALargeOwnerIsSearchedInTheSpillFileWhileItsCollectionLoads(t *testing.T) {
	testenv.Long(t)
	const documents, owners, dim = 3300, 3, 1024
	db := openDB(t, t.TempDir(), small())
	embed(t, db, "c", documents, owners, dim)
	among := snippet.Search{Vector: testVector(dim, 1), Owners: []snippet.Owner{owner(2)}}
	want := idsOf(mustSearch(t, db, "c", among))
	v, err := db.View()
	must(t, err)
	coll, err := v.Collection("c")
	v.Close()
	must(t, err)

	// A search of all vectors with too little memory has the spill file written.
	reopenVectors(db, func(o *vectorcache.Options) { o.LimitBytes = documents * dim / 2 })
	mustSearch(t, db, "c", snippet.Search{Vector: among.Vector})
	eventually(t, "the file", func() bool { return !db.vectors.Loading(coll) })

	db.vectors.Close()
	db.vectors = vectorcache.New(heldVectorDB{vectorDB{db}, t.Context().Done()}, db.vectorOptions())
	db.vectors.Warm([]snippet.Collection{*coll}, func() {})
	got := idsOf(mustSearch(t, db, "c", among))
	if s := db.vectors.Stats(); !slices.Equal(got, want) || s.FromFile != documents/owners || s.FromDatabase > 0 {
		t.Errorf("an owner finds %v, want %v: %+v", got, want, s)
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
			if r := mustSearch(t, db, name, snippet.Search{Vector: testVector(64, 1), Owners: owners, Limit: 50}); len(r.Hits) != 50 {
				t.Errorf("%s among %v: %d hits", name, owners, len(r.Hits))
			}
		}
	}
	if s, err := db.Stats(); err != nil || s.VectorLoads != 0 || s.VectorMisfits != 0 {
		t.Errorf("%d searches had to load vectors, %d read them from disk, %v", s.VectorLoads, s.VectorMisfits, err)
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
		scans, err := vectorView{v}.Vectors(id, nil, true)
		must(t, err)
		var sizes []int
		sum := 0
		for _, scan := range scans {
			size := 0
			for range scan(t.Context(), &err) {
				size++
			}
			must(t, err)
			sizes = append(sizes, size)
			sum += size
		}
		v.Close()
		if sum != 4000 || slices.Max(sizes) > 1000 {
			t.Errorf("collection %d: the parts have %v rows", id, sizes)
		}
	}
}

// aroundTopics returns a function that makes vectors near one of some random topics.
func aroundTopics(r *rand.Rand, dim, topics int) func(int) snippet.Vector {
	centres := make([]snippet.Vector, topics)
	for i := range centres {
		centres[i] = randomVector(r, dim)
	}
	return func(int) snippet.Vector {
		first, second, noise := centres[r.IntN(topics)], centres[r.IntN(topics)], randomVector(r, dim)
		values := make([]float32, dim)
		for i := range values {
			values[i] = first.At(i) + 0.6*second.At(i) + 0.8*noise.At(i)
		}
		return snippet.VectorOf(values).Normalize()
	}
}

// awaitIndex waits until a search of the collection "c" is approximate.
func awaitIndex(tb testing.TB, db *DB, q snippet.Search) {
	tb.Helper()
	q.Approximate = true
	eventually(tb, "an approximate search", func() bool { return !mustSearch(tb, db, "c", q).Exact })
}

func idsOf(r *snippet.SearchResult) (ids []string) {
	for _, hit := range r.Hits {
		ids = append(ids, hit.Document.ID)
	}
	return ids
}

// An approximate search misses few of the nearest vectors, and its result is marked as approximate. No hit appears on
// two pages.
func TestApproximateSearch(t *testing.T) {
	testenv.Long(t)
	const documents, dim = 12_000, 256
	db := openDB(t, t.TempDir(), small())
	reopenVectors(db, func(o *vectorcache.Options) { o.ApproximateFrom = documents / 2 })
	next := aroundTopics(rand.New(rand.NewPCG(1, 1)), dim, 100)
	c := embedEach(t, db, "c", documents, next)
	if r := mustSearch(t, db, "c", snippet.Search{Vector: next(0), Approximate: true}); !r.Exact || len(r.Hits) != 10 {
		t.Errorf("the first search waits for the index: it finds %d, exact: %v", len(r.Hits), r.Exact)
	}
	filter, err := snippet.ParseFilter("filter", []byte(`{"n":{"$ne":1}}`))
	must(t, err)
	searches := []snippet.Search{{}, {Filter: filter}, {Text: "word3"}, {MinSimilarity: new(0.58)}}
	check := func(when string) {
		t.Helper()
		for _, q := range searches {
			q.Vector = next(0)
			awaitIndex(t, db, q)
			// The sample is counted in hits and not in searches, because a search with MinSimilarity has few. Among
			// fewer than a hundred hits, a single miss would be more than the 1 % that a search may lose.
			const sampleHits = 1500
			found, all := 0, 0
			for asked := 0; all < sampleHits && asked < sampleHits; asked++ {
				q.Vector, q.Approximate = next(0), false
				exact := idsOf(mustSearch(t, db, "c", q))
				q.Approximate = true
				for _, id := range idsOf(mustSearch(t, db, "c", q)) {
					if slices.Contains(exact, id) {
						found++
					}
				}
				all += len(exact)
			}
			if found*100 < all*99 || all < sampleHits {
				t.Errorf("%s, %+v: %d of %d hits were found", when, q, found, all)
			}
			q.Limit = 1000
			whole := mustSearch(t, db, "c", q)
			var paged []string
			for _, limit := range []int{3, 7, 5, 85, 50, 850} {
				q.Limit = limit
				paged = append(paged, idsOf(mustSearch(t, db, "c", q))...)
				q.Offset += limit
			}
			sorted := slices.IsSortedFunc(whole.Hits, func(a, b snippet.Hit) int { return cmp.Compare(b.Score, a.Score) })
			distinct := len(slices.Compact(slices.Sorted(slices.Values(paged))))
			if !sorted || !slices.Equal(idsOf(whole), paged) || distinct != len(paged) ||
				q.MinSimilarity == nil && distinct != 1000 {
				t.Errorf("%s: the pages have %d distinct hits, the whole result has %d or others; sorted: %v",
					when, distinct, len(whole.Hits), sorted)
			}
		}
	}
	check("at first")
	commit(t, db, func(b *Batch) {
		for i := range documents {
			if id := fmt.Sprint("d", i); i%7 < 2 {
				replaceVector(t, b, c, id, next(i))
			} else if i%7 < 4 {
				d, err := b.Document(c.ID, id)
				must(t, err)
				must(t, b.DeleteDocument(c.ID, d))
			}
		}
	})
	mustSearch(t, db, "c", snippet.Search{Vector: next(0)}) // begins to load the set again
	eventually(t, "the new set", func() bool { return db.vectors.Stats().FromDatabase > 0 })
	check("after two in seven were deleted, and as many replaced")
	large := []snippet.Owner{owner(0), owner(1), owner(3), owner(4)}
	searches = []snippet.Search{{Owners: large}, {Owners: large, Filter: filter}, {Owners: large, Text: "word3"}}
	check("among large owners")

	fresh := next(0)
	commit(t, db, func(b *Batch) { replaceVector(t, b, c, "d6", fresh) })
	if r := mustSearch(t, db, "c", snippet.Search{Vector: fresh, Approximate: true}); r.Hits[0].Document.ID != "d6" {
		t.Errorf("a new vector isn't found at once: %v", idsOf(r))
	}
	q := snippet.Search{Vector: fresh, Approximate: true, Owners: []snippet.Owner{owner(2)}}
	if found := mustSearch(t, db, "c", q); !found.Exact || len(found.Hits) != 10 {
		t.Errorf("a search within an owner finds %d, exact: %v", len(found.Hits), found.Exact)
	}
}

// A collection may allow approximate searches, and each search may refuse them.
func TestTheCollectionAllowsApproximateSearches(t *testing.T) {
	db := openDB(t, t.TempDir(), small())
	reopenVectors(db, func(o *vectorcache.Options) { o.ApproximateFrom = 1 })
	r := rand.New(rand.NewPCG(1, 1))
	next := aroundTopics(r, 256, 50)
	c, query := embedEach(t, db, "c", 5000, next), next(0)
	awaitIndex(t, db, snippet.Search{Vector: query})
	for _, allowed := range []bool{false, true} {
		c.Approximate = allowed
		commit(t, db, func(b *Batch) { must(t, b.PutCollection(c)) })
		for _, tt := range []struct{ approximate, exact, want bool }{
			{false, false, !allowed}, {true, false, false}, {false, true, true}, {true, true, true},
		} {
			q := snippet.Search{Vector: query, Approximate: tt.approximate, Exact: tt.exact}
			if r := mustSearch(t, db, "c", q); r.Exact != tt.want {
				t.Errorf("the collection allows it: %v; the search asks for %+v: exact is %v", allowed, tt, r.Exact)
			}
		}
	}
	embed(t, db, "short", 100, 1, 32)
	before := db.vectors.Stats().Bytes
	found := mustSearch(t, db, "short", snippet.Search{Vector: testVector(32, 1), Approximate: true})
	if !found.Exact || db.vectors.Stats().Bytes != before {
		t.Error("a search among short vectors is approximate, or has an index built")
	}
}

// If so many vectors are equal that the index can't tell which are the nearest, the search falls back to an exact scan.
func TestApproximateSearchAmongEqualVectors(t *testing.T) {
	testenv.Long(t)
	const documents, equal = 6000, 500
	db := openDB(t, t.TempDir(), small())
	reopenVectors(db, func(o *vectorcache.Options) { o.ApproximateFrom = 1 })
	next := aroundTopics(rand.New(rand.NewPCG(1, 1)), 256, 50)
	same := randomVector(rand.New(rand.NewPCG(2, 2)), 256)
	embedEach(t, db, "c", documents, func(i int) snippet.Vector {
		if i < equal {
			return same
		}
		return next(i)
	})
	awaitIndex(t, db, snippet.Search{Vector: next(0)})
	found := map[string]bool{}
	for q := (snippet.Search{Vector: same, Approximate: true, Limit: 100}); q.Offset < equal; q.Offset += q.Limit {
		r := mustSearch(t, db, "c", q)
		if !r.Exact {
			t.Fatal("it compared only some")
		}
		for _, id := range idsOf(r) {
			found[id] = true
		}
	}
	if len(found) != equal {
		t.Errorf("the pages have %d documents, want %d", len(found), equal)
	}
}

// countedView counts the stored vectors that a search reads one by one.
type countedView struct {
	search.View
	reads *int
}

func (v countedView) Vector(coll uint32, o snippet.Owner, number uint64) (snippet.Vector, error) {
	*v.reads++
	return v.View.Vector(coll, o, number)
}

type countedDB struct {
	searchDB
	reads *int
}

func (d countedDB) View() (search.View, error) {
	v, err := d.searchDB.View()
	return countedView{v, d.reads}, err
}

// A hybrid search fuses on quantized scores, and reads the stored vectors only of the hits that it returns. Their
// similarities and min_similarity stay exact, and the result is the same without a cache.
func TestHybridSearchReadsOnlyTheVectorsOfItsHits(t *testing.T) {
	testenv.Long(t)
	const documents, dim = 2000, 96
	db := openDB(t, t.TempDir(), small())
	next := aroundTopics(rand.New(rand.NewPCG(1, 1)), dim, 10)
	stored := map[string]snippet.Vector{}
	c := embedEach(t, db, "c", documents, func(i int) snippet.Vector {
		stored[fmt.Sprint("d", i)] = next(i)
		return stored[fmt.Sprint("d", i)]
	})
	commit(t, db, func(b *Batch) { put(t, b, c, "word3", owner(1), 1, 0) }) // it has no vector
	filter, err := snippet.ParseFilter("filter", []byte(`{"n":3}`))
	must(t, err)
	var queries []snippet.Search
	for _, fusion := range []snippet.Fusion{snippet.Relative, snippet.RRF, snippet.DBSF} {
		q := snippet.Search{Text: "word3", Vector: next(0), Fusion: fusion}
		reads := 0
		sources := db.searchSources()
		sources.Database = countedDB{searchDB{db}, &reads}
		must(t, q.Normalize())
		s, err := search.Begin(t.Context(), sources, "c", &q)
		must(t, err)
		_, err = s.Result()
		s.Close()
		if err != nil || reads > q.Limit {
			t.Errorf("%s: %d vectors are read for %d hits, %v", fusion, reads, q.Limit, err)
		}
		q.Limit = 300
		queries = append(queries, q)
		// A limit of exactly a hit's similarity keeps the hit, and the next higher one drops it.
		for _, hit := range mustSearch(t, db, "c", snippet.Search{Vector: q.Vector, Offset: 20, Limit: 4}).Hits {
			for _, least := range []float64{hit.Score, math.Nextafter(hit.Score, 2)} {
				q.MinSimilarity = &least
				if slices.Contains(idsOf(mustSearch(t, db, "c", q)), hit.Document.ID) != (least == hit.Score) {
					t.Errorf("%s: min_similarity %v is wrong about a similarity of %v", fusion, least, hit.Score)
				}
			}
		}
		queries = append(queries, q)
		q.MinSimilarity, q.Filter = nil, filter
		queries = append(queries, q)
		q.Owners = []snippet.Owner{owner(3), owner(1)}
		queries = append(queries, q)
	}
	var want []string
	for _, q := range queries {
		r := mustSearch(t, db, "c", q)
		for _, hit := range r.Hits {
			v := stored[hit.Document.ID]
			if v != nil && *hit.Similarity != vector.NewQuery(snippet.Cosine, q.Vector).Similarity(v) {
				t.Fatalf("the similarity %v of %s isn't exact", *hit.Similarity, hit.Document.ID)
			}
		}
		want = append(want, shownOf(t, r))
	}
	reopenVectors(db, func(o *vectorcache.Options) { o.LimitBytes = 0 })
	for i, q := range queries {
		if got := shownOf(t, mustSearch(t, db, "c", q)); got != want[i] {
			t.Errorf("search %d has another result without a cache", i)
		}
	}
}

// prepared returns a search that has taken what is in memory, and has not begun to compare.
func prepared(tb testing.TB, db *DB, name string, q snippet.Search) search.Search {
	tb.Helper()
	must(tb, q.Normalize())
	s, err := db.begin(tb.Context(), name, &q)
	must(tb, err)
	tb.Cleanup(s.Close)
	return s
}

// While a search compares, other owners may store their first vectors.
func TestNewOwnersDuringASearch(t *testing.T) {
	db := searched(t, t.TempDir())
	reopenVectors(db, func(o *vectorcache.Options) { o.ApproximateFrom = 1 })
	c := embed(t, db, "c", 10, 3, 64)
	for i, approximate := range []bool{false, true} {
		x := prepared(t, db, "c", snippet.Search{Vector: testVector(64, 1), Limit: 100, Approximate: approximate})
		commit(t, db, func(b *Batch) { put(t, b, c, fmt.Sprint("new", i), owner(100+i), 1, 64) })
		if r, err := x.Result(); err != nil || len(r.Hits) != 10+i {
			t.Errorf("approximate: %v: %v, %v, want %d hits", approximate, r, err, 10+i)
		}
	}
}

// There may be too many vectors to compare all. A search that compares few still works.
func TestFilteredSearchAmongTooManyVectors(t *testing.T) {
	db := searched(t, t.TempDir())
	c := embed(t, db, "c", 100, 1, 8)
	reopenVectors(db, func(o *vectorcache.Options) { o.LimitBytes = 0 })
	counts := binary.AppendUvarint(nil, 1)
	for _, n := range []int64{1 << 32, 300, 1 << 32} { // snippets, words, vectors
		counts = binary.AppendVarint(counts, n)
	}
	putWords(t, db, map[string][]byte{wordsKey(c.ID, "t"): counts})
	for _, ids := range [][]string{nil, {"d7"}} {
		x := prepared(t, db, "c", snippet.Search{Vector: testVector(8, 1), IDs: ids})
		r, err := x.Result()
		if field := (*snippet.FieldError)(nil); ids == nil && !errors.As(err, &field) {
			t.Errorf("a search in all: %v, %v", r, err)
		}
		if ids != nil && (err != nil || len(r.Hits) != 1) {
			t.Errorf("a search for one document: %v, %v", r, err)
		}
	}
}

// spillFiles returns the sizes of the vector cache's files.
func spillFiles(tb testing.TB, db *DB) (sizes []int64) {
	tb.Helper()
	paths, err := filepath.Glob(filepath.Join(db.dir, "vectors-*.cache"))
	must(tb, err)
	for _, path := range paths {
		if info, err := os.Stat(path); err == nil {
			sizes = append(sizes, info.Size())
		}
	}
	return sizes
}

// randomVector returns a vector of unit length.
func randomVector(r *rand.Rand, dim int) snippet.Vector {
	values := make([]float32, dim)
	for i := range values {
		values[i] = float32(r.NormFloat64())
	}
	return snippet.VectorOf(values).Normalize()
}

// embedEach makes a collection in which document i has the snippet number i, one of five owners, the metadata
// {"n":i%10} and the vector that vectorOf returns.
func embedEach(tb testing.TB, db *DB, name string, n int, vectorOf func(i int) snippet.Vector) *snippet.Collection {
	tb.Helper()
	var c *snippet.Collection
	for from := 0; from < n; from += 1000 {
		commit(tb, db, func(b *Batch) {
			if c == nil {
				c = newCollection(tb, b, name)
			}
			for i := from; i < min(from+1000, n); i++ {
				v, content := vectorOf(i), fmt.Sprint("word", i%7, strings.Repeat(" other", i%13))
				c.LastOrdinal++
				c.Embedded++
				c.Dimension = v.Dimension()
				d := &snippet.Document{ID: fmt.Sprint("d", i), Owner: owner(i % 5), Ordinal: c.LastOrdinal,
					SnippetCount: 1, EmbeddedCount: 1, Metadata: fmt.Appendf(nil, `{"n":%d}`, i%10)}
				must(tb, b.PutSnippet(c.ID, d, &snippet.Snippet{Number: c.NextSnippet, Content: content, Embedded: true,
					ContentHash: snippet.HashContent(content), Vector: v}, true))
				c.NextSnippet++
				must(tb, b.PutDocument(c.ID, d, nil))
			}
			must(tb, b.PutCollection(c))
		})
	}
	return c
}

// replaceVector gives the first snippet of a document another vector.
func replaceVector(tb testing.TB, b *Batch, c *snippet.Collection, id string, v snippet.Vector) {
	tb.Helper()
	d, err := b.Document(c.ID, id)
	must(tb, err)
	m, err := b.SnippetMeta(c.ID, d, 0)
	must(tb, err)
	b.PutVector(c.ID, d, m, "m", v)
	must(tb, b.PutSnippetMeta(c.ID, d, 0, m, false))
	must(tb, b.PutDocument(c.ID, d, d))
}

// At startup, the cache checks the spill file against the digests in the snippets' meta rows, and reads from the
// database only the vectors that the file lacks. A restored state has no spill file. Searches find the same hits in
// every case, even if the vectors don't fit into memory and stay in the file.
func TestAStartReadsTheSpillFile(t *testing.T) {
	testenv.Long(t)
	const documents, dim, newest = 5000, 256, 2048 // the newest vectors may not be in the file yet
	r := rand.New(rand.NewPCG(1, 1))
	dir := t.TempDir()
	st := openStore(t, dir, small())
	db, done := st.DB()
	c := embedEach(t, db, "c", documents, func(int) snippet.Vector { return randomVector(r, dim) })
	written := func() bool { return slices.Max(append(spillFiles(t, db), 0)) > 4000*dim }
	eventually(t, "the file", written)
	replaced := randomVector(r, dim)
	commit(t, db, func(b *Batch) { replaceVector(t, b, c, "d7", replaced) })
	hits := func() (all []string) {
		for _, q := range []snippet.Search{{Limit: 30}, {Owners: []snippet.Owner{owner(2)}}, {Limit: 300, Offset: 100}} {
			q.Vector = replaced
			for _, hit := range mustSearch(t, db, "c", q).Hits {
				all = append(all, fmt.Sprint(hit.Document.ID, " ", hit.Score))
			}
		}
		return all
	}
	want := hits()
	check := func(when string, leastStored, mostStored uint64) {
		t.Helper()
		eventually(t, "all vectors", func() bool { return st.Loading() == 0 })
		s := db.vectors.Stats()
		if s.FromFile+s.FromDatabase != documents || s.FromDatabase < leastStored || s.FromDatabase > mostStored {
			t.Errorf("%s, %d vectors come from the file and %d from the database", when, s.FromFile, s.FromDatabase)
		}
		if got := hits(); !slices.Equal(got, want) || !strings.HasPrefix(got[0], "d7 ") {
			t.Errorf("%s, searches find %v, want %v", when, got[:3], want[:3])
		}
	}
	restart := func() {
		done()
		must(t, st.Close())
		st = openStore(t, dir, small())
		db, done = st.DB()
	}
	restart()
	check("after a stop", 1, newest)

	scratch, err := st.NewScratch()
	must(t, err)
	must(t, os.Remove(scratch))
	must(t, db.Checkpoint(scratch))
	must(t, st.Install(scratch, func(Position, string) error { return nil }))
	done()
	db, done = st.DB()
	check("after a restore", documents, documents)
	eventually(t, "the file", written)
	restart()
	check("after the next start", 0, newest)

	reopenVectors(db, func(o *vectorcache.Options) { o.LimitBytes = documents * dim * 2 / 3 })
	if got := hits(); !slices.Equal(got, want) || db.vectors.Stats().FromFile == 0 {
		t.Errorf("with little memory, searches find %v, want %v: %+v", got[:3], want[:3], db.vectors.Stats())
	}
	done()
}

// A spill file may fail while searches read it. They find the same, first among the stored vectors and then in a new set.
func TestSearchesOutliveTheirSpillFile(t *testing.T) {
	const documents, dim = 5000, 256
	r := rand.New(rand.NewPCG(1, 1))
	db := openDB(t, t.TempDir(), small())
	c := embedEach(t, db, "c", documents, func(int) snippet.Vector { return randomVector(r, dim) })
	for _, q := range []snippet.Search{{}, {Text: "word3", Fusion: snippet.DBSF}} {
		q.Vector = randomVector(r, dim)
		hits := func() (all []string) {
			for _, hit := range mustSearch(t, db, "c", q).Hits {
				all = append(all, fmt.Sprint(hit.Document.ID, " ", hit.Score))
			}
			return all
		}
		want := hits()
		reopenVectors(db, func(o *vectorcache.Options) { o.LimitBytes = documents * dim * 2 / 3 })
		eventually(t, "a set with spilled rows", func() bool {
			hits()
			spilled := db.vectors.NotResident([]snippet.Collection{*c})["c"]
			return spilled > 0 && spilled < documents*dim
		})
		hits() // maps the file
		loads := db.vectors.Stats().Loads
		paths, err := filepath.Glob(filepath.Join(db.dir, "vectors-*.cache"))
		must(t, err)
		must(t, os.Truncate(paths[0], 100))
		for range 2 {
			if got := hits(); !slices.Equal(got, want) {
				t.Errorf("text %q: the hits are %v, want %v", q.Text, got, want)
			}
		}
		if s := db.vectors.Stats(); s.Loads == loads {
			t.Errorf("text %q: the set isn't loaded again: %+v", q.Text, s)
		}
	}
}

// A full disk doesn't keep a database from opening as long as the spill files can be removed.
func TestSpillFilesGiveWayToAStart(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "vectors-1.cache")
	must(t, os.WriteFile(path, nil, 0o600))
	must(t, os.Truncate(path, 1<<42)) // more than the disk has left
	openDB(t, dir, small())
	if _, err := os.Stat(path); !os.IsNotExist(err) {
		t.Errorf("the file is still there: %v", err)
	}
}

// A load may turn out larger than its estimate, or evict the set of another searched owner. Whatever the memory limit
// is, a search gets its hits instead of loading for ever.
func TestSearchesAtAnyMemoryLimit(t *testing.T) {
	db := openDB(t, t.TempDir(), small())
	commit(t, db, func(b *Batch) {
		c := newCollection(t, b, "c")
		for i := range 3 {
			put(t, b, c, fmt.Sprint("d", i), owner(i), 9, 8)
		}
	})
	for limit := int64(100); limit < 8000; limit += 100 {
		for _, owners := range [][]snippet.Owner{nil, {owner(0)}, {owner(1), owner(2)}} {
			reopenVectors(db, func(o *vectorcache.Options) { o.LimitBytes = limit })
			q := snippet.Search{Vector: testVector(8, 1), Owners: owners, Limit: 9}
			must(t, q.Normalize())
			if r, _, err := db.search(t.Context(), "c", &q); err != nil || len(r.Hits) != 9 {
				t.Fatalf("with %d bytes, among %v: %+v, %v", limit, owners, r, err)
			}
		}
	}
}

// A node that has no memory for its vectors has none for the filter index either.
func TestSpilledVectorsAreSearchedApproximatelyWithoutAFilterIndex(t *testing.T) {
	testenv.Long(t)
	const documents, dim = 12_000, 256
	db := openDB(t, t.TempDir(), small())
	db.filters.SetLimit(0)
	next := aroundTopics(rand.New(rand.NewPCG(1, 1)), dim, 100)
	embedEach(t, db, "c", documents, next)
	reopenVectors(db, func(o *vectorcache.Options) {
		o.ApproximateFrom = documents / 2
		o.LimitBytes = documents * 100
	})
	for _, text := range []string{`{"n":{"$ne":1}}`, `{"n":1}`} {
		filter, err := snippet.ParseFilter("filter", []byte(text))
		must(t, err)
		q := snippet.Search{Vector: next(0), Filter: filter}
		awaitIndex(t, db, q)
		want := idsOf(mustSearch(t, db, "c", q))
		q.Approximate = true
		if got := idsOf(mustSearch(t, db, "c", q)); len(got) != 10 || !slices.Equal(got, want) {
			t.Errorf("the filter %s finds %v, want %v", text, got, want)
		}
	}
}

// A large owner's search uses the collection's index, and finds only that owner's vectors: also among those that the
// index lacks yet, and after a load in several parts. A small owner's search stays exact.
func TestApproximateSearchAmongOwners(t *testing.T) {
	const documents = 5000
	db := openDB(t, t.TempDir(), small())
	next := aroundTopics(rand.New(rand.NewPCG(1, 1)), 64, 50)
	c := embedEach(t, db, "c", documents, next)
	reopenVectors(db, func(o *vectorcache.Options) { o.ApproximateFrom = 1 })
	awaitIndex(t, db, snippet.Search{Vector: next(0)})
	found, all := 0, 0
	for round := range 40 {
		q := snippet.Search{Vector: next(0), Owners: []snippet.Owner{owner(round % 5)}}
		if round%2 == 0 {
			q.Owners = append(q.Owners, owner(3), owner(7))
		}
		commit(t, db, func(b *Batch) {
			for _, o := range []int{round % 5, (round + 1) % 5, 7} {
				putNote(t, b, c, snippet.Document{ID: fmt.Sprint("new", round, "-", o), Owner: owner(o)},
					"new", q.Vector)
				c.Embedded++
			}
			must(t, b.PutCollection(c))
		})
		exact := mustSearch(t, db, "c", q)
		q.Approximate = true
		got := mustSearch(t, db, "c", q)
		for _, hit := range got.Hits {
			if got.Exact || !slices.Contains(q.Owners, hit.Document.Owner) {
				t.Fatalf("a search among %v finds a hit of %v; exact: %t", q.Owners, hit.Document.Owner, got.Exact)
			}
			if slices.Contains(idsOf(exact), hit.Document.ID) {
				found++
			}
		}
		all += len(exact.Hits)
		q.Owners = []snippet.Owner{owner(7)}
		if !mustSearch(t, db, "c", q).Exact {
			t.Fatal("a small owner's search is approximate")
		}
	}
	if found*100 < all*99 {
		t.Errorf("%d of %d hits were found", found, all)
	}
}

// Only the scans that the setting approximate would replace count as a reason for it.
func TestExactScansThatCouldBeApproximateAreTimed(t *testing.T) {
	db := openDB(t, t.TempDir(), small())
	reopenVectors(db, func(o *vectorcache.Options) { o.ApproximateFrom = 300 })
	next := aroundTopics(rand.New(rand.NewPCG(1, 1)), 64, 5)
	c := embedEach(t, db, "c", 500, next)
	for _, test := range []struct {
		q     snippet.Search
		timed bool
	}{
		{snippet.Search{Exact: true}, false},
		{snippet.Search{Approximate: true}, false},
		{snippet.Search{Owners: []snippet.Owner{owner(1)}}, false},
		{snippet.Search{}, true},
	} {
		test.q.Vector = next(0)
		mustSearch(t, db, "c", test.q)
		if loads := db.vectors.ExactScanLoads([]snippet.Collection{*c}); (loads["c"] > 0) != test.timed {
			t.Errorf("after %+v, the loads are %v", test.q, loads)
		}
	}
}
