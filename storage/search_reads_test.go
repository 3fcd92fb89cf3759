package storage

import (
	"fmt"
	"slices"
	"testing"

	"github.com/snipdb/snipdb/storage/search"
	"github.com/snipdb/snipdb/storage/search/textindex"
	"github.com/snipdb/snipdb/storage/snippet"
)

// countedReads records the texts that searches read.
type countedReads struct {
	search.Database
	texts map[uint64]bool
}

func (c countedReads) View() (search.View, error) {
	v, err := c.Database.View()
	return countedReadsView{v, c.texts}, err
}

type countedReadsView struct {
	search.View
	texts map[uint64]bool
}

func (v countedReadsView) Text(coll uint32, number uint64) (search.Text, bool, error) {
	v.texts[number] = true
	return v.View.Text(coll, number)
}

// beginHybrid begins a hybrid search for ten hits, and returns a function that ends it and counts the texts read.
func beginHybrid(t *testing.T, db *DB) (end func() (texts int)) {
	t.Helper()
	q := snippet.Search{Text: "Lisbon", Vector: snippet.VectorOf([]float32{1, 0}), Limit: 10, Understand: true}
	must(t, q.Normalize())
	sources, read := db.searchSources(), map[uint64]bool{}
	sources.Database = countedReads{sources.Database, read}
	s, err := search.Begin(t.Context(), sources, "c", &q)
	must(t, err)
	return func() int {
		defer s.Close()
		_, err := s.Result()
		must(t, err)
		return len(read)
	}
}

func TestAHybridSearchOfSingleSnippetsReadsOnlyItsHits(t *testing.T) {
	db := storeMemories(t, snippet.Cosine, 1, unrelatedFacts(50)...)
	onlyHits := func() bool { return beginHybrid(t, db)() == 10 }
	_, before := recall(t, db, snippet.Search{Text: "Lisbon"})
	eventually(t, "only the hits are read", onlyHits)
	if _, after := recall(t, db, snippet.Search{Text: "Lisbon"}); !slices.Equal(after, before) {
		t.Errorf("the hits have changed from %v to %v", before, after)
	}

	var c *snippet.Collection
	var chat *snippet.Document
	commit(t, db, func(b *Batch) {
		var err error
		c, err = b.Collection("c")
		must(t, err)
		chat = put(t, b, c, "chat", snippet.Owner{}, 2, 2)
	})
	for restarts := range 2 {
		for range 2 { // before and after the check
			if onlyHits() {
				t.Fatalf("after %d restarts, a document with two snippets is overlooked", restarts)
			}
			awaitSinglesCheck(t, db)
		}
		reopenWords(t, db, wordsDB{db}, textindex.Options{})
	}

	old := beginHybrid(t, db)
	commit(t, db, func(b *Batch) { must(t, b.DeleteDocument(c.ID, chat)) })
	eventually(t, "only the hits are read again", onlyHits)
	if old() == 10 {
		t.Error("a view that still has the document overlooks it")
	}
}

func TestAHybridSearchReadsOnlyTheHitsInTheBestDocuments(t *testing.T) {
	var memories []memory
	for i := range 200 {
		cosines := []float64{0.8 - float64(i)/1000, 0}
		if i == 0 {
			cosines[1] = 0.7105 // about the 90th hit, before it gains from its neighbour
		}
		memories = append(memories, chat(fmt.Sprint("d", i), 0, cosines, "a trip", "by train"))
	}
	db := storeMemories(t, snippet.Cosine, 1, memories...)
	for range 2 { // from RocksDB, and from the row cache
		if texts := beginHybrid(t, db)(); texts != 21 {
			t.Errorf("read %d texts, want the best 20 and a neighbour", texts)
		}
		if _, names := recall(t, db, snippet.Search{Text: "Lisbon", Limit: 60}); !slices.Contains(names, "d0#1") {
			t.Errorf("the neighbour has not gained: %v", names)
		}
	}
}

func TestEachViewHasItsOwnSnippetNumbers(t *testing.T) {
	db := openWithRowCache(t, 16<<20)
	var c *snippet.Collection
	var d *snippet.Document
	commit(t, db, func(b *Batch) {
		c = newCollection(t, b, "c")
		d = put(t, b, c, "d", owner(1), 2, 2)
	})
	numbersIn := func(v search.View, from int) []uint64 {
		numbers, err := v.SnippetNumbers(t.Context(), c.ID, d, from, 2)
		must(t, err)
		return numbers
	}
	older, err := searchDB{db}.View()
	must(t, err)
	defer older.Close()
	before := numbersIn(older, 0)
	commit(t, db, func(b *Batch) { // the snippets change places
		first, err := b.SnippetMeta(c.ID, d, 0)
		must(t, err)
		second, err := b.SnippetMeta(c.ID, d, 1)
		must(t, err)
		must(t, b.PutSnippetMeta(c.ID, d, 0, second, false))
		must(t, b.PutSnippetMeta(c.ID, d, 1, first, false))
	})
	newer, err := searchDB{db}.View()
	must(t, err)
	defer newer.Close()
	after := []uint64{before[1], before[0]}
	for _, from := range []int{1, 0, 0, 1} {
		if got := numbersIn(older, from); !slices.Equal(got, before[from:]) {
			t.Errorf("the older view has %v, want %v", got, before[from:])
		}
		if got := numbersIn(newer, from); !slices.Equal(got, after[from:]) {
			t.Errorf("the newer view has %v, want %v", got, after[from:])
		}
	}
}

// awaitSinglesCheck waits for the checks that searches have requested. They run in order, so it waits for that of a new
// collection.
func awaitSinglesCheck(t *testing.T, db *DB) {
	t.Helper()
	var c *snippet.Collection
	commit(t, db, func(b *Batch) { c = newCollection(t, b, fmt.Sprint("c", db.Position().Index)) })
	s, err := db.words.Search(noRows{}, c, nil)
	must(t, err)
	eventually(t, "the check", func() bool { return s.OneSnippetEach(db.Position().Index) })
}

// noRows is the text index of an empty collection.
type noRows struct{ textindex.Reader }

func (noRows) Get([]byte) ([]byte, error) { return nil, nil }
