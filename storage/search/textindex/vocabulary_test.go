package textindex

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/snipdb/snipdb/storage/search/text"
	"github.com/snipdb/snipdb/storage/snippet"
)

// found returns the sorted numbers of the snippets that a query finds.
func (f *fixture) found(query string, owners ...snippet.Owner) (numbers []uint64) {
	ix := f.open(owners)
	q := text.ParsePlain(ix.Analyzer, query)
	f.must(ix.AddForms(q))
	f.must(ix.Search(f.tb.Context(), q, math.MaxInt, func(hits []text.Hit) {
		for _, hit := range hits {
			numbers = append(numbers, hit.Number)
		}
	}))
	slices.Sort(numbers)
	return numbers
}

func (f *fixture) index() *Index { return f.colls[f.coll.ID].current }

// Searches find all forms of a word, wherever the forms are and whenever the vocabulary was loaded (W3).
func TestFormsAreFoundInSegmentsAndDeltas(t *testing.T) {
	forms := []string{"connect", "connects", "connected", "connecting", "connection", "connections", "connective"}
	owners := []snippet.Owner{{Type: "user", ID: "a"}, {Type: "user", ID: "b"}}
	for _, searchEvery := range []int{1, 5, 19} {
		f := newFixture(t, Options{SegmentSnippets: 2, CacheBytes: 1 << 20})
		var all, own []uint64
		for number := range uint64(20) {
			f.add(1, func(uint64) (snippet.Owner, string) { return owners[number%2], forms[number/3] })
			if from, to := f.mergeable(f.index()); to > from {
				f.must(f.merge(t.Context(), f.index(), from, to))
			}
			if all = append(all, number); number%2 == 0 {
				own = append(own, number)
			}
			if number == 0 || int(number)%searchEvery != 0 {
				continue
			}
			f.db.iterators = 0
			if got := f.found("connectivity"); !slices.Equal(got, all) {
				t.Errorf("a search after every %d texts finds %v, want %v", searchEvery, got, all)
			}
			if int(number) > searchEvery && f.db.iterators > 0 {
				t.Errorf("after text %d, a search has read the words of a segment again", number)
			}
			if got := f.found("connected", owners[0]); !slices.Equal(got, own) {
				t.Errorf("an owner's search after every %d texts finds %v, want %v", searchEvery, got, own)
			}
		}
	}
}

// preload loads the vocabularies that were requested.
func (f *fixture) preload() {
	for len(f.vocabularyRequests) > 0 {
		f.must(f.preloadVocabulary(f.tb.Context(), <-f.vocabularyRequests))
	}
}

func TestAPreloadedVocabularyIsComplete(t *testing.T) {
	f := newFixture(t, Options{SegmentSnippets: 1, CacheBytes: 1 << 20})
	for _, form := range []string{"paint", "painted", "painting"} {
		f.add(1, func(uint64) (snippet.Owner, string) { return snippet.Owner{}, form })
	}
	f.LoadVocabularies()
	f.preload()
	f.db.iterators = 0
	if got := f.found("paints"); len(got) != 3 || f.db.iterators > 0 {
		t.Errorf("the first search finds %v, and reads the words of %d segments", got, f.db.iterators)
	}
}

func TestOnlyIdleVocabulariesAboveTheLimitAreDropped(t *testing.T) {
	for _, test := range []struct {
		cacheBytes int64
		idle       time.Duration
		dropped    bool
	}{
		{1, 2 * vocabularyIdleTime, true},
		{1, vocabularyIdleTime / 2, false},
		{1 << 20, 2 * vocabularyIdleTime, false},
	} {
		f := newFixture(t, Options{SegmentSnippets: 2, CacheBytes: test.cacheBytes})
		f.add(3, func(uint64) (snippet.Owner, string) { return snippet.Owner{}, "painted" })
		f.found("paint")
		f.dropIdleVocabularies(time.Unix(f.index().vocabulary.Load().used.Load(), 0).Add(test.idle))
		if dropped := f.index().vocabulary.Load() == nil; dropped != test.dropped {
			t.Errorf("%+v: dropped is %t", test, dropped)
		}
		if got := f.found("paint"); len(got) != 3 {
			t.Errorf("%+v: the next search finds %v", test, got)
		}
	}
}

func TestAVocabularyOfDeletedWordsIsDropped(t *testing.T) {
	f := newFixture(t, Options{SegmentSnippets: 2})
	f.add(1, func(uint64) (snippet.Owner, string) { return snippet.Owner{}, "painted" })
	f.found("paint")
	for n, v := 0, f.index().vocabulary.Load(); v.Bytes() <= 1<<20; n++ {
		v.Add(string([]rune{'а' + rune(n%32), 'а' + rune(n/32%32), 'а' + rune(n/1024)}))
	}
	f.add(1, func(uint64) (snippet.Owner, string) { return snippet.Owner{}, "painting" })
	if f.index().vocabulary.Load() != nil {
		t.Error("the vocabulary is kept")
	}
}
