package filterindex

import (
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/snipdb/snipdb/storage/search/internal/bitset"
	"github.com/snipdb/snipdb/storage/snippet"
)

// checkFrequent checks invariant D2, and the count of the bitmaps' memory. s may be nil.
func checkFrequent(t *testing.T, s *Snapshot) {
	t.Helper()
	if s == nil {
		return
	}
	x, bytes := s.x, int64(0)
	for term, b := range x.frequent {
		var rows []uint32
		var numbers []uint64
		for row := range uint32(len(x.born)) {
			if term != everyRow && !slices.Contains(x.termsOf(row), term) {
				continue
			}
			rows = append(rows, row)
			for _, run := range x.spansOfRow(row) {
				for number := run.first(); number < run.end() && !x.dead.has(row); number++ {
					numbers = append(numbers, number)
				}
			}
		}
		slices.Sort(numbers)
		if !slices.Equal(slices.Collect(b.rows.all), rows) ||
			!slices.Equal(slices.Collect(bitset.FromWords(x.snippetBase(), b.snippets).All()), numbers) {
			t.Fatalf("D2 violated: the bitmaps of term %d aren't its %d rows and %d snippets", term, len(rows), len(numbers))
		}
		bytes += b.bytes()
	}
	if bytes != x.frequentBytes {
		t.Fatalf("the bitmaps take %d bytes, and %d are counted", bytes, x.frequentBytes)
	}
}

// corrections returns the number of documents about which the bitmaps of frequent values are wrong for a filter.
func corrections(t *testing.T, s *Snapshot, filter string) int {
	t.Helper()
	checkFrequent(t, s)
	m, err := s.Select(t.Context(), &snippet.Selector{Filter: parseFilter(t, filter)})
	must(t, err)
	guess, _ := s.x.guess(m.evaluated, m.Len())
	return guess.rows.xor(m.set)
}

// A filter on frequent values goes through no documents but those of rare values, and those that have changed since its
// view. That holds for values that were frequent at the load, and for those that become so.
func TestFrequentValuesNeedNoStepForEachDocument(t *testing.T) {
	db := newDatabase(t, math.MaxInt64)
	put := func(from, to int, colour string) {
		db.commit(func() {
			for i := from; i < to; i++ {
				metadata := fmt.Appendf(nil, `{"colour":%q,"even":%t,"n":%d}`, colour, i%2 == 0, i)
				db.put(1, snippet.Document{ID: fmt.Sprint(i), Metadata: metadata}, 0, 1+i%3)
			}
		})
	}
	put(0, 1000, "red")
	db.loaded(1)
	put(1000, 1500, "blue")
	old := db.loaded(1)
	put(0, 10, "blue")
	put(1500, 1505, "red")
	for filter, want := range map[string]int{
		`{"colour":"red"}`:                         0,
		`{"colour":"blue","even":true}`:            0,
		`{"colour":{"$ne":"blue"}}`:                0,
		`{"colour":{"$like":"b%"}}`:                0,
		`{"$or":[{"colour":"blue"},{"n":500}]}`:    1,
		`{"colour":"red","n":{"$nin":[20,21,22]}}`: 3,
	} {
		if got := corrections(t, db.loaded(1), filter); got != want {
			t.Errorf("%s: %d documents are corrected, want %d", filter, got, want)
		}
	}
	if got := corrections(t, old, `{"colour":"red"}`); got != 15 {
		t.Errorf("in an older view, %d documents are corrected, want 15", got)
	}
}

// Bitmaps take a bounded share of the index, however many values are frequent and however sparse the snippet numbers get.
func TestBitmapsStaySmall(t *testing.T) {
	db := newDatabase(t, math.MaxInt64)
	put := func(from, to int) *index {
		db.commit(func() {
			for i := from; i < to; i++ {
				metadata := fmt.Appendf(nil, `{"a":%d,"b":%d,"c":%d,"d":%d}`, i%100, i%101, i%102, i%103)
				db.put(1, snippet.Document{ID: fmt.Sprint(i), Metadata: metadata}, 0, 1)
			}
		})
		return db.loaded(1).x
	}
	if x := put(0, 8000); len(x.frequent) < 50 || x.frequentBytes > x.bytes()/4 {
		t.Errorf("%d values have bitmaps, of %d bytes in an index of %d", len(x.frequent), x.frequentBytes, x.bytes())
	}
	db.gap = 100_000
	if x := put(8000, 8200); len(x.frequent) > 0 {
		t.Errorf("%d values have bitmaps of %d bits", len(x.frequent), x.snippetBits())
	}
}

// Within a commit, documents needn't come in the order of their snippet numbers.
func TestBitmapsSurviveALowerSnippetNumber(t *testing.T) {
	x, d := newIndex(0), func(i int) snippet.Document { return snippet.Document{ID: fmt.Sprint(i)} }
	for i := range 2 * minFrequent {
		x.apply([]update{{document: d(i), added: []uint64{uint64(1000 - i)}}}, 1, maxIndexBytes)
		checkFrequent(t, x.snapshot(1))
	}
	if len(x.frequent) == 0 {
		t.Error("there are no bitmaps")
	}
}

// A filter among large owners goes through none of their documents either.
func TestLargeOwnersNeedNoStepForEachDocument(t *testing.T) {
	db := newDatabase(t, math.MaxInt64)
	owner := func(i int) snippet.Owner { return snippet.Owner{Type: "team", ID: fmt.Sprint(i)} }
	put := func(from, to int, ownerOf func(i int) int) {
		db.commit(func() {
			for i := from; i < to; i++ {
				metadata := fmt.Appendf(nil, `{"even":%t}`, i%2 == 0)
				db.put(1, snippet.Document{ID: fmt.Sprint(i), Owner: owner(ownerOf(i)), Metadata: metadata}, 0, 1)
			}
		})
	}
	put(0, 900, func(i int) int { return i % 3 })
	db.loaded(1)
	put(900, 1500, func(i int) int { return i % 3 })
	put(1500, 1510, func(int) int { return 3 })
	s := db.loaded(1)
	checkFrequent(t, s)
	for _, test := range []struct {
		owners             []snippet.Owner
		found, corrections int
	}{
		{[]snippet.Owner{owner(0)}, 250, 0},
		{[]snippet.Owner{owner(0), owner(2), owner(3)}, 505, 5},
	} {
		m, err := s.Select(t.Context(), &snippet.Selector{Owners: test.owners, Filter: parseFilter(t, `{"even":true}`)})
		must(t, err)
		guess, _ := s.x.guess(m.evaluated, m.Len())
		if wrong := guess.rows.xor(m.set); m.Len() != test.found || wrong != test.corrections {
			t.Errorf("%v: %d documents with %d corrections, want %d with %d", test.owners, m.Len(), wrong, test.found,
				test.corrections)
		}
	}
}
