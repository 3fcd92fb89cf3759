package storage

import (
	"fmt"
	"math/rand/v2"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/storage/internal/rowcache"
	"github.com/snipdb/snipdb/storage/search"
	"github.com/snipdb/snipdb/storage/search/textindex"
	"github.com/snipdb/snipdb/storage/snippet"
	"github.com/snipdb/snipdb/storage/testenv"
)

func openWithRowCache(t *testing.T, limitBytes int64) *DB {
	t.Helper()
	db := openDB(t, t.TempDir(), small())
	cache, err := rowcache.New(limitBytes)
	must(t, err)
	db.hitRows.Close()
	db.hitRows = cache
	return db
}

// uncachedDB is a database whose searches neither use nor fill the row cache.
type uncachedDB struct{ search.Database }

func (d uncachedDB) View() (search.View, error) {
	v, err := d.Database.View()
	if err != nil {
		return nil, err
	}
	return uncachedView{v, v.(*searchView).session}, nil
}

type uncachedView struct {
	search.View
	s session
}

func (v uncachedView) Document(coll uint32, id string) (*snippet.Document, error) {
	return readDocument(v.s, coll, id)
}

func (v uncachedView) Text(coll uint32, number uint64) (search.Text, bool, error) {
	row, err := v.s.get(cfText, appendTextKey(nil, coll, number))
	t := cutText(row)
	return search.Text{DocumentID: t.id, Index: t.index, Content: t.content}, row != nil, err
}

func (v uncachedView) Vector(coll uint32, owner snippet.Owner, number uint64) (snippet.Vector, error) {
	return v.s.get(cfVectors, appendVectorKey(nil, coll, owner, number))
}

func (v uncachedView) TextIndexRows() textindex.Reader { return wordsReader{v.s} }

// searchPair is one search with and without the row cache, in the same state.
type searchPair struct{ cached, uncached search.Search }

func beginPair(t *testing.T, db *DB, q snippet.Search) (p searchPair) {
	t.Helper()
	must(t, q.Normalize())
	var err error
	p.cached, err = db.begin(t.Context(), "c", &q)
	must(t, err)
	sources := db.searchSources()
	sources.Database = uncachedDB{sources.Database}
	p.uncached, err = search.Begin(t.Context(), sources, "c", &q)
	must(t, err)
	return p
}

// compare runs both searches, and returns how many rows the cached one has read from RocksDB into the cache.
func (p searchPair) compare(t *testing.T) (reads int) {
	t.Helper()
	defer p.cached.Close()
	defer p.uncached.Close()
	got, err := p.cached.Result()
	must(t, err)
	want, err := p.uncached.Result()
	must(t, err)
	if !reflect.DeepEqual(got, want) {
		t.Errorf("at index %d:\n got %+v\nwant %+v", p.cached.View().Index(), got, want)
	}
	for _, misses := range p.cached.View().(*searchView).misses {
		reads += misses
	}
	return reads
}

func randomHitVector(r *rand.Rand) snippet.Vector {
	values := make([]float32, 64)
	for i := range values {
		values[i] = float32(r.NormFloat64())
	}
	return snippet.VectorOf(values).Normalize()
}

// changeVector gives a snippet of a document a new vector, and returns the changed document.
func changeVector(
	t *testing.T, b *Batch, coll uint32, d snippet.Document, index int, v snippet.Vector,
) *snippet.Document {
	t.Helper()
	before := d
	m, err := b.SnippetMeta(coll, &d, index)
	must(t, err)
	b.PutVector(coll, &d, m, "m", v)
	must(t, b.PutSnippetMeta(coll, &d, index, m, false))
	must(t, b.PutDocument(coll, &d, &before))
	return &d
}

// changeAtRandom makes one change of any kind. A document that comes back may have another owner. For storage, a slot
// that moves away and back is such deletions and puts.
func changeAtRandom(t *testing.T, b *Batch, r *rand.Rand, nowMs int64) {
	t.Helper()
	c, err := b.Collection("c")
	must(t, err)
	if c == nil {
		c = newCollection(t, b, "c")
	}
	id := fmt.Sprint("d", r.IntN(40))
	d, err := b.Document(c.ID, id)
	must(t, err)
	switch kind := r.IntN(400); {
	case kind == 0:
		must(t, b.DeleteCollection(c))
	case d == nil:
		put(t, b, c, id, owner(r.IntN(2)), 1+r.IntN(12), 64)
	case kind < 100:
		must(t, b.DeleteDocument(c.ID, d))
	case kind < 300:
		changeVector(t, b, c.ID, *d, r.IntN(d.SnippetCount), randomHitVector(r))
	default:
		changed := *d
		changed.Metadata = fmt.Appendf(nil, `{"at":%d}`, nowMs)
		changed.ExpiresMs = nowMs + 1 + r.Int64N(100)
		must(t, b.PutDocument(c.ID, &changed, d))
		c.Expiring++
		must(t, b.PutCollection(c))
	}
}

// Some searches run as soon as they have their view, and others several commits later. So old views fill the cache that
// new views read, and vice versa.
func TestSearchesFindTheSameWithTheRowCache(t *testing.T) {
	testenv.Long(t)
	for _, cacheBytes := range []int64{32 << 10, 4 << 20} { // the first is overwritten many times
		db := openWithRowCache(t, cacheBytes)
		r := rand.New(rand.NewPCG(1, uint64(cacheBytes)))
		var open []searchPair
		for nowMs := int64(1); nowMs <= 500 && !t.Failed(); nowMs++ {
			commit(t, db, func(b *Batch) { changeAtRandom(t, b, r, nowMs) })
			q := snippet.Search{NowMs: nowMs, Limit: 20, WithEmbeddings: r.IntN(2) == 0}
			mode := r.IntN(3)
			if mode != 0 {
				q.Vector = randomHitVector(r)
			}
			if mode != 1 {
				q.Text = fmt.Sprint("snippet ", r.IntN(12))
			}
			if r.IntN(4) > 0 {
				q.Owners = []snippet.Owner{owner(r.IntN(2))}
			}
			open = append(open, beginPair(t, db, q))
			for len(open) > 0 && r.IntN(5) < 3 {
				i := r.IntN(len(open))
				open[i].compare(t)
				open = slices.Delete(open, i, i+1)
			}
		}
		for _, p := range open {
			p.compare(t)
		}
	}
}

// A snapshot from another node may have other rows under the same keys.
func TestAnInstalledDatabaseHasNoRowsOfTheOldOneInItsCache(t *testing.T) {
	q := snippet.Search{Text: "note", Vector: testVector(4, 0), WithEmbeddings: true}
	fill := func(db *DB, content string, v snippet.Vector) {
		commit(t, db, func(b *Batch) {
			c := newCollection(t, b, "c")
			putNote(t, b, c, snippet.Document{ID: "d"}, content, v)
			must(t, b.PutCollection(c))
		})
	}
	st := openStore(t, t.TempDir(), small())
	db, release := st.DB()
	fill(db, "old note", testVector(4, 0))
	beginPair(t, db, q).compare(t)
	release()

	other := openDB(t, t.TempDir(), small())
	fill(other, "new note", testVector(4, 1))
	scratch, err := st.NewScratch()
	must(t, err)
	must(t, os.Remove(scratch))
	must(t, other.Checkpoint(scratch))
	must(t, st.Install(scratch, func(Position, string) error { return nil }))
	db, release = st.DB()
	defer release()
	beginPair(t, db, q).compare(t)
}

func TestASmallOwnerWhoKeepsSearchingNeedsNoReads(t *testing.T) {
	db := openWithRowCache(t, 16<<20)
	r := rand.New(rand.NewPCG(1, 1))
	var c *snippet.Collection
	var d *snippet.Document
	commit(t, db, func(b *Batch) {
		c = newCollection(t, b, "c")
		for i := range 30 {
			d = put(t, b, c, fmt.Sprint("d", i), owner(1), 10, 64)
			for index := range d.SnippetCount {
				d = changeVector(t, b, c.ID, *d, index, randomHitVector(r))
			}
		}
	})
	reads := func(searches int) (n int) {
		for range searches {
			q := snippet.Search{Vector: randomHitVector(r), Owners: []snippet.Owner{owner(1)}}
			n += beginPair(t, db, q).compare(t)
		}
		return n
	}
	if n := reads(1); n < 20 || n > 40 {
		t.Errorf("the first search has read %d rows for 10 hits", n)
	}
	reads(20)
	if n := reads(20); n > 0 {
		t.Errorf("later searches have read %d rows", n)
	}
	commit(t, db, func(b *Batch) {
		for i := range 1000 {
			put(t, b, c, fmt.Sprint("other", i), owner(2), 1, 64)
		}
	})
	if n := reads(20); n > 3 { // a write removes a row with the same tag, which is rare
		t.Errorf("after another owner's writes, searches have read %d rows", n)
	}
}

// The owner's first and last text are short, and those between them are too long for the cache.
func TestLongTextsAreNotPrefetchedOverAndOver(t *testing.T) {
	const longTexts = 5
	db := openWithRowCache(t, 16<<20)
	var c *snippet.Collection
	var first uint64
	commit(t, db, func(b *Batch) {
		c = newCollection(t, b, "c")
		first = c.NextSnippet
		long := strings.Repeat(".", maxPrefetchBytes/(longTexts-1))
		contents := slices.Concat([]string{"first"}, slices.Repeat([]string{long}, longTexts), []string{"last"})
		for i, content := range contents {
			putNote(t, b, c, snippet.Document{ID: fmt.Sprint(i), Owner: owner(1)}, content, nil)
		}
		must(t, b.PutCollection(c))
	})
	v, err := searchDB{db}.View()
	must(t, err)
	defer v.Close()
	s := v.(*searchView)
	isCached := func(number uint64) bool {
		return db.hitRows.Get(cfText, appendTextKey(nil, c.ID, number), s.Index(), nil) != nil
	}

	for range minPrefetchMisses {
		_, _, err := s.Text(c.ID, first+1)
		must(t, err)
	}
	for range minPrefetchSearches {
		must(t, s.Prefetch(t.Context(), c.ID, owner(1), longTexts+2))
	}
	if isCached(first) {
		t.Error("reads of a text that the cache doesn't take have caused a prefetch")
	}

	must(t, s.prefetchTexts(t.Context(), c.ID, owner(1)))
	if !isCached(first) {
		t.Error("the prefetch has left out the first text")
	}
	if isCached(first + longTexts + 1) {
		t.Errorf("the prefetch has read more than %d bytes", maxPrefetchBytes)
	}
}

// With many owners in turn, each finds the cache empty. Prefetching for them would only evict the rows of the others.
func TestOneLargeSearchCausesNoPrefetch(t *testing.T) {
	const snippets, limit = 200, 100
	db := openWithRowCache(t, 16<<20)
	r := rand.New(rand.NewPCG(1, 1))
	commit(t, db, func(b *Batch) {
		c := newCollection(t, b, "c")
		d := put(t, b, c, "d", owner(1), snippets, 64)
		for index := range snippets {
			d = changeVector(t, b, c.ID, *d, index, randomHitVector(r))
		}
	})
	q := snippet.Search{Vector: randomHitVector(r), Limit: limit, Owners: []snippet.Owner{owner(1)}}
	if n := beginPair(t, db, q).compare(t); n < 2*limit || n >= 3*limit { // a text and a vector each
		t.Errorf("a search has read %d rows for %d hits", n, limit)
	}
}
