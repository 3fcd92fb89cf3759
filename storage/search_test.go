package storage

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/storage/search/text"
	"github.com/snipdb/snipdb/storage/search/textindex"
	"github.com/snipdb/snipdb/storage/search/vectorcache"
	"github.com/snipdb/snipdb/storage/snippet"
	"github.com/snipdb/snipdb/storage/testenv"
)

// searched opens a database whose text index has segments of ten snippets.
func searched(tb testing.TB, dir string) *DB {
	tb.Helper()
	o := small()
	o.SegmentSnippets = 10
	return openDB(tb, dir, o)
}

// find returns the sorted ids of the documents that a search finds.
func find(tb testing.TB, db *DB, q snippet.Search) []string {
	tb.Helper()
	must(tb, q.Normalize())
	r, _, err := db.search(context.Background(), "c", &q)
	must(tb, err)
	ids := []string{}
	if r == nil {
		return nil
	}
	for _, hit := range r.Hits {
		ids = append(ids, hit.Document.ID)
	}
	slices.Sort(ids)
	return ids
}

// wordsOf returns the rows of the text index of a collection.
func wordsOf(tb testing.TB, db *DB, coll uint32) map[string][]byte {
	tb.Helper()
	rows := map[string][]byte{}
	sc := db.rocks.NewScan(cfWords, nil, appendCollectionPrefix(nil, coll), appendCollectionPrefix(nil, coll+1), 0, nil)
	defer sc.Close()
	for key, value, ok := sc.Next(); ok; key, value, ok = sc.Next() {
		rows[string(key)] = slices.Clone(value)
	}
	must(tb, sc.Err)
	return rows
}

// putWords writes rows of the text index.
func putWords(tb testing.TB, db *DB, rows map[string][]byte) {
	tb.Helper()
	w := wordsDB{db}.NewRows()
	for key, value := range rows {
		w.Put([]byte(key), nil, value)
	}
	must(tb, w.Write())
}

// wordsKey returns a key of the first text index of a collection.
func wordsKey(coll uint32, rest string) string {
	return string(appendCollectionPrefix(nil, coll)) + "\x00\x00\x00\x01" + rest
}

// reopenWords opens the text index anew, with other options or another way to the database.
func reopenWords(tb testing.TB, db *DB, to textindex.Database, o textindex.Options) {
	tb.Helper()
	db.words.Close()
	o.Log = db.log
	var err error
	db.words, err = textindex.Open(to, o)
	must(tb, err)
}

// put stores a document and its collection, as commands do.
func put(tb testing.TB, b *Batch, c *snippet.Collection, id string, o snippet.Owner, n, dim int) *snippet.Document {
	tb.Helper()
	d := newDocument(tb, b, c, id, o, n, dim)
	if dim > 0 {
		c.Dimension = dim
	}
	must(tb, b.PutCollection(c))
	return d
}

func owner(i int) snippet.Owner { return snippet.Owner{Type: "agent", ID: fmt.Sprint("o", i)} }

// A commit updates the search indexes before the database (W1, V1). In between, searches still see
// the old state, and no segment has anything that a crash could lose.
func TestSearchesSeeNothingOfAnUnfinishedCommit(t *testing.T) {
	db := searched(t, t.TempDir())
	var c, gone *snippet.Collection
	var d *snippet.Document
	commit(t, db, func(b *Batch) {
		c, gone = newCollection(t, b, "c"), newCollection(t, b, "gone")
		d = put(t, b, c, "d", owner(1), 4, 4)
		put(t, b, gone, "x", owner(1), 1, 4)
	})
	byText, byVector := snippet.Search{Text: "snippet"}, snippet.Search{Vector: testVector(4, 1)}
	before := []string{"d", "d", "d", "d"}
	check := func(when string) {
		t.Helper()
		for _, q := range []snippet.Search{byText, byVector} {
			if got := find(t, db, q); !slices.Equal(got, before) {
				t.Fatalf("%s the commit, a search finds %v, want %v", when, got, before)
			}
		}
		q := byText
		must(t, q.Normalize())
		if r, _, err := db.search(context.Background(), "gone", &q); err != nil || r == nil || len(r.Hits) != 1 {
			t.Fatalf("%s the commit that deletes the collection, a search returns %+v, %v", when, r, err)
		}
	}
	check("before")

	b := db.NewBatch()
	defer b.Destroy()
	put(t, b, c, "new", owner(2), 30, 4)
	must(t, b.DeleteDocument(c.ID, d))
	must(t, b.DeleteCollection(gone))
	at := Position{Index: 2, Term: 1}
	db.commits.Lock()
	must(t, db.words.Commit(&b.indexed.Changes, at.Index, wordsDB{db}.NewRows())) // wakes the goroutine: the delta is full
	must(t, db.commitVectors(b, at))
	for end := time.Now().Add(50 * time.Millisecond); time.Now().Before(end); {
		check("during")
	}
	db.commits.Unlock()
}

func TestSearchAfterTheDimensionChanged(t *testing.T) {
	for _, dims := range [][2]int{{4, 200}, {200, 4}} {
		db := searched(t, t.TempDir())
		var c *snippet.Collection
		var d *snippet.Document
		commit(t, db, func(b *Batch) {
			c = newCollection(t, b, "c")
			d = put(t, b, c, "d", owner(1), 4, dims[0])
		})
		everybody := snippet.Search{Vector: testVector(dims[0], 1)}
		one := everybody
		one.Owners = []snippet.Owner{owner(1)}
		if a, b := find(t, db, everybody), find(t, db, one); len(a) != 4 || len(b) != 4 {
			t.Fatalf("found %v in all documents and %v in those of one owner", a, b)
		}
		commit(t, db, func(b *Batch) {
			must(t, b.DeleteDocument(c.ID, d))
			c.Dimension = dims[1]
			must(t, b.PutCollection(c))
		})
		everybody.Vector = testVector(dims[1], 1)
		one.Vector = everybody.Vector
		if a, b := find(t, db, everybody), find(t, db, one); len(a) != 0 || len(b) != 0 {
			t.Fatalf("found %v in all documents and %v in those of one owner", a, b)
		}
		commit(t, db, func(b *Batch) { put(t, b, c, "e", owner(1), 3, dims[1]) })
		if a, b := find(t, db, everybody), find(t, db, one); len(a) != 3 || len(b) != 3 {
			t.Fatalf("found %v in all documents and %v in those of one owner", a, b)
		}
	}
}

// A search keeps documents by id, by the time of their last change and by metadata. If a filter names a field
// that no searched document has, the result says so.
func TestSearchesKeepSomeDocuments(t *testing.T) {
	db := openDB(t, t.TempDir(), small())
	commit(t, db, func(b *Batch) {
		c := newCollection(t, b, "c")
		for i := range 5 {
			d := newDocument(t, b, c, fmt.Sprint("d", i), owner(i%2), 1, 4)
			changed := *d
			changed.UpdatedMs = int64(1000 * i)
			if i < 2 {
				changed.Metadata = []byte(`{"lang":"en"}`)
			}
			must(t, b.PutDocument(c.ID, &changed, d))
		}
		c.Dimension = 4
		must(t, b.PutCollection(c))
	})
	filter := func(s string) *snippet.Filter {
		f, err := snippet.ParseFilter("filter", []byte(s))
		must(t, err)
		return f
	}
	for _, test := range []struct {
		q       snippet.Search
		want    []string
		warning string
	}{
		{snippet.Search{IDs: []string{"d3", "d1", "none"}}, []string{"d1", "d3"}, ""},
		{snippet.Search{IDs: []string{"d3", "d1"}, Filter: filter(`{"lang":"en"}`)}, []string{"d1"}, ""},
		{snippet.Search{UpdatedSince: new(int64(2000))}, []string{"d2", "d3", "d4"}, ""},
		{snippet.Search{UpdatedSince: new(int64(1000)), UpdatedBefore: new(int64(3000))}, []string{"d1", "d2"}, ""},
		{snippet.Search{UpdatedSince: new(int64(3000)), UpdatedBefore: new(int64(1000))}, []string{}, ""},
		{snippet.Search{Filter: filter(`{"lang":"de"}`)}, []string{}, ""},
		{snippet.Search{Filter: filter(`{"lnag":"en"}`)}, []string{}, "lnag"},
		{snippet.Search{Filter: filter(`{"lang":"de"}`), Owners: []snippet.Owner{owner(1)}}, []string{}, ""},
		{snippet.Search{Filter: filter(`{"lang":"en","x":{"$like":"a%"}}`), Owners: []snippet.Owner{owner(1)}}, []string{}, "x"},
	} {
		for _, byVector := range []bool{false, true} {
			q := test.q
			if q.Text = "snippet"; byVector {
				q.Text, q.Vector = "", testVector(4, 1)
			}
			must(t, q.Normalize())
			r, _, err := db.search(context.Background(), "c", &q)
			must(t, err)
			if got := find(t, db, q); !slices.Equal(got, test.want) {
				t.Errorf("%+v finds %v, not %v", test.q, got, test.want)
			}
			if (r.Warning == "") != (test.warning == "") || !strings.Contains(r.Warning, test.warning) {
				t.Errorf("%+v warns %q, not of %q", test.q, r.Warning, test.warning)
			}
		}
	}
}

func TestCachedVectorsStayBelowTheirLimit(t *testing.T) {
	db := searched(t, t.TempDir())
	var c *snippet.Collection
	commit(t, db, func(b *Batch) {
		c = newCollection(t, b, "c")
		put(t, b, c, "d", owner(1), 10, 64)
	})
	reopenVectors(db, func(o *vectorcache.Options) { o.LimitBytes = 100 << 10 })
	q := snippet.Search{Vector: testVector(64, 1), Limit: 1000}
	for i := range 20 {
		want := 10 + 100*i
		if got := find(t, db, q); len(got) != min(want, 1000) {
			t.Fatalf("the search finds %d snippets, want %d", len(got), want)
		}
		commit(t, db, func(b *Batch) { put(t, b, c, fmt.Sprint("e", i), owner(i%3), 100, 64) })
		if s := db.vectors.Stats(); s.Bytes > s.LimitBytes {
			t.Fatalf("after %d documents the cache has %d bytes, the limit is %d", i, s.Bytes, s.LimitBytes)
		}
	}
}

func TestReindexAfterMostSnippetsWereDeleted_Timed(t *testing.T) {
	testenv.Timed(t)
	db := searched(t, t.TempDir())
	var c *snippet.Collection
	commit(t, db, func(b *Batch) {
		c = newCollection(t, b, "c")
		for i := range 12 {
			put(t, b, c, fmt.Sprint("d", i), owner(1), 1, 0)
			c.NextSnippet += 1 << 21
		}
		c.Analyzer = "english"
		must(t, b.PutCollection(c))
	})
	for _, s := range reindexed(t, db, c).Segments {
		if s.To-s.From > 1<<20 {
			t.Errorf("one segment covers the numbers %d to %d", s.From, s.To)
		}
	}
	if got := find(t, db, snippet.Search{Text: "snippets", Limit: 100}); len(got) != 12 {
		t.Errorf("the search finds %d snippets, want 12", len(got))
	}
}

// reindexed waits until the collection has an index with its analyzer, and returns its record.
func reindexed(tb testing.TB, db *DB, c *snippet.Collection) *textindex.WordsRecord {
	tb.Helper()
	r := &textindex.WordsRecord{}
	eventually(tb, "a new index", func() bool {
		v, err := db.View()
		must(tb, err)
		defer v.Close()
		return v.Indexing(c) == nil
	})
	for key, row := range wordsOf(tb, db, c.ID) {
		if len(key) == 9 && key[8] == 'a' {
			must(tb, proto.Unmarshal(row, r))
		}
	}
	return r
}

// pausedWords makes the background goroutine wait for resume when it opens a view, once pause has a value.
type pausedWords struct {
	wordsDB
	pause, resume chan struct{}
}

func (p pausedWords) View() (textindex.View, error) {
	select {
	case <-p.pause:
		<-p.resume
	default:
	}
	return p.wordsDB.View()
}

// A segment may be written while the collection is deleted, and the process may end before it
// cleans up.
func TestNothingOfADeletedCollectionStaysInTheTextIndex(t *testing.T) {
	dir := t.TempDir()
	o := small()
	o.SegmentSnippets = 10
	shared := newShared(t, o)
	db, err := Open(dir, o, shared)
	must(t, err)
	words := pausedWords{wordsDB{db}, make(chan struct{}, 1), make(chan struct{})}
	reopenWords(t, db, words, textindex.Options{SegmentSnippets: o.SegmentSnippets})
	var c *snippet.Collection
	commit(t, db, func(b *Batch) {
		c = newCollection(t, b, "c")
		put(t, b, c, "d", owner(1), 30, 0)
	})
	var rows map[string][]byte
	eventually(t, "a segment", func() bool {
		rows = wordsOf(t, db, c.ID)
		return len(rows) >= 3 // a packed row, the term index and the word list, which are written together
	})
	gone := func() bool { return len(wordsOf(t, db, c.ID)) == 0 }
	must(t, db.words.Purge(t.Context())) // waits for the end of the flush
	words.pause <- struct{}{}
	commit(t, db, func(b *Batch) { must(t, b.DeleteCollection(c)) })
	if !gone() {
		t.Error("the commit has left rows")
	}
	putWords(t, db, rows) // as if the background goroutine had been writing a segment meanwhile
	close(words.resume)
	eventually(t, "no rows", gone)
	putWords(t, db, rows)
	must(t, db.Close())
	db, err = Open(dir, o, shared)
	must(t, err)
	if !gone() {
		t.Error("rows are left after a restart")
	}
	must(t, db.Close())
}

// endsEarly is a process that ends before it deletes an old index.
type endsEarly struct{ wordsDB }

func (w endsEarly) NewRows() textindex.Rows { return rowsThatStay{w.wordsDB.NewRows()} }

type rowsThatStay struct{ textindex.Rows }

func (rowsThatStay) DeleteRange(_, _ []byte) {}

// The process ends when the new index is complete and the old one not yet deleted. The old one no
// longer gets commits, so it must not be used again.
func TestCrashAfterReindex(t *testing.T) {
	dir := t.TempDir()
	o := small()
	o.SegmentSnippets = 10
	shared := newShared(t, o)
	db, err := Open(dir, o, shared)
	must(t, err)
	reopenWords(t, db, endsEarly{wordsDB{db}}, textindex.Options{SegmentSnippets: 10})
	var c *snippet.Collection
	var d *snippet.Document
	commit(t, db, func(b *Batch) {
		c = newCollection(t, b, "c")
		d = put(t, b, c, "d", owner(1), 30, 0)
		put(t, b, c, "e", owner(1), 30, 0)
	})
	commit(t, db, func(b *Batch) {
		c.Analyzer = "english"
		must(t, b.PutCollection(c))
	})
	reindexed(t, db, c)
	commit(t, db, func(b *Batch) { must(t, b.DeleteDocument(c.ID, d)) })
	must(t, db.Close())
	db, err = Open(dir, o, shared)
	must(t, err)
	defer func() { must(t, db.Close()) }()
	q := snippet.Search{Text: "snippets", Limit: 100}
	must(t, q.Normalize())
	result, _, err := db.search(context.Background(), "c", &q)
	if errors.Is(err, snippet.ErrIndexing) || err != nil || len(result.Hits) != 30 {
		t.Errorf("the search returns %+v, %v", result, err)
	}
}

func TestADamagedTextIndexIsFoundAndRebuilt(t *testing.T) {
	testenv.Long(t)
	counts := func(number uint64, others ...int64) []byte {
		row := binary.AppendUvarint(nil, number)
		for _, n := range others { // snippets, words, vectors
			row = binary.AppendVarint(row, n)
		}
		return row
	}
	number := func(n uint64) string { return string(binary.BigEndian.AppendUint64(nil, n)) }
	for _, row := range []struct {
		what, says string
		damage     func(w textindex.Rows, coll uint32, segments map[string][]byte)
	}{
		{"nothing", "", func(textindex.Rows, uint32, map[string][]byte) {}},
		{"the counts of an owner", "too high", func(w textindex.Rows, coll uint32, _ map[string][]byte) {
			w.Put(snippet.AppendOwner([]byte(wordsKey(coll, "o")), owner(1)), nil, counts(1, 31, 90, 30))
			w.Put([]byte(wordsKey(coll, "t")), nil, counts(2, 41, 120, 40))
		}},
		{"the total", "the total is", func(w textindex.Rows, coll uint32, _ map[string][]byte) {
			w.Put([]byte(wordsKey(coll, "t")), nil, counts(2, 3, 4, 0))
		}},
		{"a removed snippet comes back", "not those of the texts", func(w textindex.Rows, coll uint32, _ map[string][]byte) {
			for n := range uint64(11) { // the deleted document's tombstones are one run, stored under its first number
				w.Delete([]byte(wordsKey(coll, "r"+number(n))))
			}
		}},
		{"a snippet is marked as removed", "marked as removed", func(w textindex.Rows, coll uint32, _ map[string][]byte) {
			w.Put([]byte(wordsKey(coll, "r"+number(12))), nil, []byte(number(1)))
		}},
		{"a lost word", "not those of the texts", func(w textindex.Rows, _ uint32, segments map[string][]byte) {
			// The most common one. Others may be in the deleted document only.
			w.Delete([]byte(slices.MaxFunc(slices.Sorted(maps.Keys(segments)), func(a, b string) int {
				return cmp.Compare(len(segments[a]), len(segments[b]))
			})))
		}},
		{"an invalid row", "corrupt", func(w textindex.Rows, _ uint32, segments map[string][]byte) {
			for key := range segments {
				w.Put([]byte(key), nil, []byte{0, 1, 200, 3})
				return
			}
		}},
	} {
		t.Run(row.what, func(t *testing.T) {
			db := searched(t, t.TempDir())
			var c *snippet.Collection
			var d *snippet.Document
			commit(t, db, func(b *Batch) {
				c = newCollection(t, b, "c")
				d = put(t, b, c, "d", owner(1), 10, 0)
				put(t, b, c, "e", owner(1), 30, 4)
				put(t, b, c, "f", owner(2), 10, 4)
			})
			eventually(t, "a segment", func() bool { return db.words.Stats().WordSegments > 0 })
			commit(t, db, func(b *Batch) { must(t, b.DeleteDocument(c.ID, d)) })
			segments := wordsOf(t, db, c.ID)
			maps.DeleteFunc(segments, func(key string, _ []byte) bool { return key[8] != 's' })
			w := wordsDB{db}.NewRows()
			row.damage(w, c.ID, segments)
			must(t, w.Write())
			r := verifyNow(t, db)
			if r.OK() != (row.says == "") || !strings.Contains(strings.Join(r.Problems, "\n"), row.says) {
				t.Fatalf("the verification returns %+v, want the problem %q", r, row.says)
			}
			eventually(t, "the index is intact", func() bool { return verifyNow(t, db).OK() })
			if got := find(t, db, snippet.Search{Text: "snippet", Limit: 100}); len(got) != 40 {
				t.Errorf("the search finds %d snippets, want 40", len(got))
			}
		})
	}
}

func TestADatabaseOpensWithADamagedTextIndex(t *testing.T) {
	dir := t.TempDir()
	shared := newShared(t, small())
	db, err := Open(dir, small(), shared)
	must(t, err)
	var c *snippet.Collection
	commit(t, db, func(b *Batch) {
		c = newCollection(t, b, "c")
		put(t, b, c, "d", owner(1), 10, 0)
	})
	w := wordsDB{db}.NewRows()
	w.Delete(snippet.AppendOwner([]byte(wordsKey(c.ID, "o")), owner(1)))
	must(t, w.Write())
	must(t, db.Close())
	db, err = Open(dir, small(), shared)
	must(t, err)
	defer func() { must(t, db.Close()) }()
	reindexed(t, db, c)
	if got := find(t, db, snippet.Search{Text: "snippet", Limit: 100}); len(got) != 10 {
		t.Errorf("the search finds %d snippets, want 10", len(got))
	}
}

// After an upgrade, searches use the old index until the new one is complete.
func TestAnIndexOfAnotherReleaseIsUsedUntilItIsRebuilt(t *testing.T) {
	dir := t.TempDir()
	shared := newShared(t, small())
	db, err := Open(dir, small(), shared)
	must(t, err)
	var c *snippet.Collection
	commit(t, db, func(b *Batch) {
		c = newCollection(t, b, "c")
		put(t, b, c, "d", owner(1), 10, 0)
	})
	record := reindexed(t, db, c)
	record.Version = text.Version - 1
	row, err := proto.Marshal(record)
	must(t, err)
	putWords(t, db, map[string][]byte{wordsKey(c.ID, "a"): row})
	must(t, db.Close())
	db, err = Open(dir, small(), shared)
	must(t, err)
	defer func() { must(t, db.Close()) }()
	for range 2 {
		if got := find(t, db, snippet.Search{Text: "snippet", Limit: 100}); len(got) != 10 {
			t.Errorf("the search finds %d snippets, want 10", len(got))
		}
		reindexed(t, db, c)
		eventually(t, "only the second index", func() bool {
			for key := range wordsOf(t, db, c.ID) {
				if key[7] != 2 {
					return false
				}
			}
			return true
		})
	}
}

// Without a common limit, many small collections would be completely in memory, and indexed again
// at each start.
func TestDeltasOfAllCollectionsHaveACommonLimit(t *testing.T) {
	db := openDB(t, t.TempDir(), small())
	reopenWords(t, db, wordsDB{db}, textindex.Options{DeltaBytes: 50_000})
	for i := range 100 {
		commit(t, db, func(b *Batch) { put(t, b, newCollection(t, b, fmt.Sprint("c", i)), "d", owner(1), 1+i%20, 0) })
		eventually(t, "small deltas", func() bool { return db.words.Stats().WordDeltaBytes <= 60_000 })
	}
	if db.words.Stats().WordSegments == 0 {
		t.Error("no delta was written")
	}
	if r := verifyNow(t, db); !r.OK() {
		t.Error(r.Problems)
	}
}

func TestCachedPostingsStayBelowTheirLimitAndGoWithTheirSegments(t *testing.T) {
	db := openDB(t, t.TempDir(), small())
	reopenWords(t, db, wordsDB{db}, textindex.Options{SegmentSnippets: 10, CacheBytes: 3000})
	var c *snippet.Collection
	commit(t, db, func(b *Batch) { c = newCollection(t, b, "c") })
	for i := range 5 {
		commit(t, db, func(b *Batch) { put(t, b, c, fmt.Sprint("d", i), owner(i%2), 20, 0) })
		eventually(t, "a segment", func() bool { return db.words.Stats().WordDeltaBytes < 100 })
		for n := range 20 {
			q := snippet.Search{Text: fmt.Sprint("+snippet +", n), Syntax: snippet.Operators, Limit: 1000}
			for range 2 { // the second search finds the postings in the cache
				if got := find(t, db, q); len(got) != i+1 {
					t.Fatalf("%d documents are found, want %d", len(got), i+1)
				}
			}
			if held := db.words.Stats().WordCacheBytes; held == 0 || held > 3000 {
				t.Fatalf("the cache has %d bytes", held)
			}
		}
	}
	commit(t, db, func(b *Batch) { must(t, b.DeleteCollection(c)) })
	eventually(t, "the cache is empty", func() bool {
		runtime.GC()
		return db.words.Stats().WordCacheBytes == 0
	})
}

// A new text.Version rebuilds every index, so each rebuild must cost the same beside any number of collections.
func TestARebuildReadsNoOtherCollections(t *testing.T) {
	const collections = 300
	shared := newShared(t, small())
	db, err := Open(t.TempDir(), small(), shared)
	must(t, err)
	defer func() { must(t, db.Close()) }()
	var all []*snippet.Collection
	commit(t, db, func(b *Batch) {
		for i := range collections {
			c := newCollection(t, b, fmt.Sprint("c", i))
			put(t, b, c, "d", owner(1), 1, 0)
			all = append(all, c)
		}
	})
	rowsRead := func() uint64 { return shared.Stats().Counters.RowsRead() }
	before := rowsRead()
	commit(t, db, func(b *Batch) {
		for _, c := range all {
			c.Analyzer = "english"
			must(t, b.PutCollection(c))
		}
	})
	eventually(t, "new indexes", func() bool {
		return !slices.ContainsFunc(all, func(c *snippet.Collection) bool { return db.words.Indexing(c) != nil })
	})
	if each := (rowsRead() - before) / collections; each == 0 || each > collections/4 {
		t.Errorf("a rebuild has read %d rows", each)
	}
}
