package textindex

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/storage/snippet"
)

// newLargeSegment returns an index with one segment that is large enough for a word list. Each owner has one snippet,
// and the first three have a form of "paint".
func newLargeSegment(t *testing.T, snippets int, packs bool) (*fixture, *Segment) {
	var common strings.Builder
	for n := range uint64(100) {
		common.WriteString(lettersOf(n) + " ")
	}
	f := newFixture(t, Options{SegmentSnippets: snippets, CacheBytes: 1 << 20})
	f.add(snippets, func(number uint64) (snippet.Owner, string) {
		return numberedOwner(int(number)), []string{"painted", "painting", "paints", common.String()}[min(number, 3)]
	})
	if !packs {
		f.unpackSegments()
	}
	f.restart()
	f.db.scanned = 0
	return f, f.index().state.Load().segments[0]
}

func (f *fixture) findsPaintWithoutAScan(want []uint64, owners ...snippet.Owner) {
	f.tb.Helper()
	f.db.scanned = 0
	if got := f.found("paint", owners...); !slices.Equal(got, want) || f.db.scanned > 10_000 {
		f.tb.Errorf("a search within %v finds %v, want %v, and scans %d bytes", owners, got, want, f.db.scanned)
	}
}

func TestTheFirstSearchAfterARestartScansNoPostings(t *testing.T) {
	f, _ := newLargeSegment(t, 2000, true)
	f.findsPaintWithoutAScan([]uint64{0, 1, 2})
}

func TestSmallOwnersDoNotWaitForTheVocabulary(t *testing.T) {
	f, _ := newLargeSegment(t, 2000, false)
	f.findsPaintWithoutAScan([]uint64{1}, numberedOwner(1))
	f.findsPaintWithoutAScan([]uint64{0, 2}, numberedOwner(0), numberedOwner(2))
	f.findsPaintWithoutAScan(nil, snippet.Owner{Type: "user", ID: "without snippets"})
	f.preload() // the searches above have requested the vocabulary
	f.findsPaintWithoutAScan([]uint64{0, 1, 2})
}

func TestOldSegmentsGetAWordList(t *testing.T) {
	f, _ := newLargeSegment(t, 2000, false)
	f.found("paint") // a search may load the vocabulary before the background goroutine does
	f.LoadVocabularies()
	f.preload()
	f.restart()
	f.findsPaintWithoutAScan([]uint64{0, 1, 2})
}

func TestAPurgeRemovesDeletedWordsFromWordLists(t *testing.T) {
	f, _ := newLargeSegment(t, 2000, true)
	f.remove(func(number uint64) bool { return number == 1 })
	f.must(f.purge(t.Context()))
	for key, row := range f.db.rows {
		if strings.Contains(string(row), "painting") {
			t.Errorf("the row %q has the deleted word", key)
		}
	}
	f.findsPaintWithoutAScan([]uint64{0, 2})
}

func TestVerifyFindsADamagedWordList(t *testing.T) {
	f, segment := newLargeSegment(t, 2000, true)
	f.must(f.verify())
	f.db.rows[string(f.index().wordListKey(segment))] = []byte("painted\x00")
	if err := f.verify(); !errors.Is(err, snippet.ErrCorrupt) {
		t.Errorf("the error is %v", err)
	}
}

// Until the vocabulary is loaded, each search of a small owner reads all texts of that owner.
func TestAVocabularyIsLoadedDuringLongBackgroundWork(t *testing.T) {
	for name, work := range map[string]func(*fixture) error{
		"merge": func(f *fixture) error { return f.merge(t.Context(), f.index(), 0, 2) },
		"rebuild": func(f *fixture) error {
			x, err := f.newIndex(f.coll.ID, 2, f.index().name, f.coll.NextSnippet)
			f.must(err)
			r := &rebuildRun{Indexes: f.Indexes, ctx: t.Context(), x: x, view: memoryView{db: f.db},
				collection: &f.coll, owners: map[snippet.Owner]*Counts{}}
			return r.run()
		},
	} {
		f := newFixture(t, Options{SegmentSnippets: 10, CacheBytes: 1 << 20})
		f.add(10, wordOfItsOwn)
		f.add(10, wordOfItsOwn)
		f.LoadVocabularies()
		f.must(work(f))
		if x := f.index(); !f.vocabularyOf(x).hasSegments(x.state.Load().segments) {
			t.Errorf("the vocabulary has waited for the end of a %s", name)
		}
	}
}

func TestAnUnreadableTextDoesNotFailTheFirstSearchOfItsOwner(t *testing.T) {
	f, _ := newLargeSegment(t, 2000, true)
	f.db.afterTexts = func() error { return snippet.ErrCorrupt }
	f.findsPaintWithoutAScan([]uint64{1}, numberedOwner(1))
}

func TestAFailedLoadIsNotRepeatedForEachSearch(t *testing.T) {
	f, segment := newLargeSegment(t, 2000, false)
	f.db.NewRows().Put(f.index().keyAfter(segment.Id, "zzzz"), nil, nil) // a malformed row
	for _, wantScan := range []bool{true, false} {
		f.findsPaintWithoutAScan([]uint64{1}, numberedOwner(1))
		f.db.scanned = 0
		f.pollVocabularyRequests(t.Context())
		if (f.db.scanned > 0) != wantScan {
			t.Errorf("%d bytes were scanned; want a scan: %t", f.db.scanned, wantScan)
		}
	}
}
