package textindex

import (
	"cmp"
	"context"
	"iter"
	"log/slog"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/storage/search/text"
	"github.com/snipdb/snipdb/storage/snippet"
)

// memoryDB is a Database that counts its reads. Its views aren't snapshots, so it is only for one goroutine at a time.
type memoryDB struct {
	rows   map[string][]byte
	sorted []string // the keys; nil after a write
	index  uint64
	// texts are those that aren't deleted, in order. afterTexts, if not nil, is called when OwnedTexts has taken them.
	texts      []Text
	afterTexts func() error
	// gets and iterators count the reads of segments.
	gets, iterators int
	// scanned counts the bytes of the rows that scans have yielded.
	scanned int
	// contents counts the calls of Content.
	contents int
	// rangeDeletions counts the calls of DeleteRange.
	rangeDeletions int
	// collection is what views return for any name.
	collection *snippet.Collection
}

func (db *memoryDB) View() (View, error)    { return memoryView{db: db}, nil }
func (db *memoryDB) Hold() (uint64, func()) { return db.index, func() {} }
func (db *memoryDB) NewRows() Rows          { return memoryRows{db} }

func (db *memoryDB) Get(key []byte) ([]byte, error) {
	if key[8] == rowSegment {
		db.gets++
	}
	return db.rows[string(key)], nil
}

func (db *memoryDB) Content(_ uint32, number uint64) (string, error) {
	db.contents++
	i, found := slices.BinarySearchFunc(db.texts, number, func(t Text, n uint64) int { return cmp.Compare(t.Number, n) })
	if !found {
		return "", nil
	}
	return db.texts[i].Content, nil
}

type memoryView struct {
	View // nil: the other methods aren't needed
	db   *memoryDB
}

func (v memoryView) Close()                                     {}
func (v memoryView) Index() uint64                              { return v.db.index }
func (v memoryView) Collections() ([]snippet.Collection, error) { return nil, nil }
func (v memoryView) Get(key []byte) ([]byte, error)             { return v.db.Get(key) }

func (v memoryView) Collection(string) (*snippet.Collection, error) { return v.db.collection, nil }

func (v memoryView) Few(lo, hi []byte, failed *error) iter.Seq2[[]byte, []byte] {
	v.db.iterators++
	return v.All(context.Background(), lo, hi, failed)
}

func (v memoryView) All(_ context.Context, lo, hi []byte, _ *error) iter.Seq2[[]byte, []byte] {
	return func(yield func(key, row []byte) bool) {
		if v.db.sorted == nil {
			v.db.sorted = slices.Sorted(maps.Keys(v.db.rows))
		}
		first, _ := slices.BinarySearch(v.db.sorted, string(lo))
		for _, key := range v.db.sorted[first:] {
			if hi != nil && key >= string(hi) {
				return
			}
			v.db.scanned += len(v.db.rows[key])
			if !yield([]byte(key), v.db.rows[key]) {
				return
			}
		}
	}
}

func (v memoryView) Scan(ctx context.Context, lo, hi []byte, failed *error) iter.Seq2[[]byte, []byte] {
	return v.Few(lo, hi, failed)
}

func (v memoryView) Texts(_ context.Context, _ uint32, from, to uint64, _ *error) iter.Seq[*Text] {
	return func(yield func(*Text) bool) {
		for _, t := range v.db.texts {
			if t.Number >= from && t.Number < to && !yield(&t) {
				return
			}
		}
	}
}

func (v memoryView) VectorOwners(context.Context, uint32, *error) iter.Seq[snippet.Owner] {
	return slices.Values([]snippet.Owner{})
}

func (v memoryView) OwnedTexts(_ context.Context, _ uint32, o snippet.Owner, failed *error) iter.Seq[*Text] {
	return func(yield func(*Text) bool) {
		var owned []*Text
		for _, t := range v.db.texts {
			if t.Owner == o {
				owned = append(owned, new(t))
			}
		}
		if v.db.afterTexts != nil {
			*failed = v.db.afterTexts()
		}
		slices.Values(owned)(yield)
	}
}

// memoryRows applies each change at once.
type memoryRows struct{ db *memoryDB }

func (r memoryRows) Len() int     { return 0 }
func (r memoryRows) Write() error { return nil }

func (r memoryRows) Put(key, head, tail []byte) {
	r.db.rows[string(key)], r.db.sorted = slices.Concat(head, tail), nil
}

func (r memoryRows) Delete(key []byte) {
	r.db.sorted = nil
	delete(r.db.rows, string(key))
}

func (r memoryRows) DeleteRange(lo, hi []byte) {
	r.db.rangeDeletions++
	r.db.sorted = nil
	maps.DeleteFunc(r.db.rows, func(key string, _ []byte) bool {
		return strings.Compare(key, string(lo)) >= 0 && strings.Compare(key, string(hi)) < 0
	})
}

// fixture is the index of one collection. It has no background goroutine: add flushes full deltas.
type fixture struct {
	*Indexes
	tb   testing.TB
	db   *memoryDB
	coll snippet.Collection
}

func newFixture(tb testing.TB, o Options) *fixture {
	tb.Helper()
	f := &fixture{tb: tb, db: &memoryDB{rows: map[string][]byte{}}, coll: snippet.Collection{ID: 1}}
	o.Log = slog.New(slog.DiscardHandler)
	var err error
	f.Indexes, err = Open(f.db, o)
	f.must(err)
	f.Close()
	f.commit(&Changes{Collections: []Collection{{ID: f.coll.ID, Analyzer: text.Standard}}})
	return f
}

func (f *fixture) must(err error) {
	if err != nil {
		f.tb.Helper()
		f.tb.Fatal(err)
	}
}

func (f *fixture) commit(changes *Changes) {
	f.db.index++
	f.must(f.Commit(changes, f.db.index, f.db.NewRows()))
	f.Committed(changes)
	f.db.texts = append(f.db.texts, changes.Added...)
	gone := map[uint64]bool{}
	for _, t := range changes.Removed {
		gone[t.Number] = true
	}
	f.db.texts = slices.DeleteFunc(f.db.texts, func(t Text) bool { return gone[t.Number] })
}

// add commits n texts. snippetOf returns the owner and the text for a snippet number.
func (f *fixture) add(n int, snippetOf func(number uint64) (snippet.Owner, string)) {
	changes := &Changes{}
	for range n {
		owner, content := snippetOf(f.coll.NextSnippet)
		changes.Added = append(changes.Added,
			Text{Collection: f.coll.ID, Owner: owner, Number: f.coll.NextSnippet, Content: content})
		f.coll.NextSnippet++
	}
	f.commit(changes)
	f.must(f.flushFull(f.tb.Context()))
}

// unpackSegments gives all segments the form that they had before format level 9: one term a row, and neither a term
// index nor a word list.
func (f *fixture) unpackSegments() {
	x := f.index()
	rows := f.db.NewRows()
	for _, s := range x.state.Load().segments {
		var err error
		for c := range x.allChunks(f.tb.Context(), memoryView{db: f.db}, s, &err) {
			if c.form == formPacked { // the row's last term has its key, and so replaces it
				key := x.appendChunkKey(nil, s.Id, string(c.term), math.MaxUint32, math.MaxUint64)
				rows.Put(key, []byte{formChunk}, c.postings)
			}
		}
		f.must(err)
		rows.Delete(x.segmentKey(nil, s.Id))
		rows.Delete(x.wordListKey(s))
		s.Packed = false
		s.termIndex = nil
	}
	f.must(x.putRecord(rows, x.state.Load(), true))
}

// restart reads the index from its rows again.
func (f *fixture) restart() {
	f.coll.Analyzer = text.Standard
	f.postings = newPostingsCache(f.postings.limit)
	f.must(f.loadCollection(memoryView{db: f.db}, &f.coll))
}

func (f *fixture) verify() error {
	return Verify(f.tb.Context(), memoryView{db: f.db}, &f.coll, func(int) error { return nil })
}

// loadOwners loads the indexes of small owners that searches have requested.
func (f *fixture) loadOwners() {
	for len(f.ownerRequests) > 0 {
		f.must(f.loadOwner(f.tb.Context(), <-f.ownerRequests))
	}
}

// open returns the index as a search among the owners sees it.
func (f *fixture) open(owners []snippet.Owner) *text.Index {
	coll := f.coll
	s, err := f.Search(memoryView{db: f.db}, &coll, owners)
	f.must(err)
	a, err := text.New(s.Analyzer())
	f.must(err)
	return s.Text(f.tb.Context(), a, f.db.index)
}
