package textindex

import (
	"math/rand/v2"
	"testing"

	"github.com/snipdb/snipdb/storage/snippet"
)

func TestALargeCollectionOfManyOwnersGetsWideSegments(t *testing.T) {
	for _, test := range []struct {
		owners, segments int
		cacheBytes       int64
	}{
		{wideSegmentOwners, 2, 128 << 20},
		{wideSegmentOwners, 5, 16 << 20},
		{2, 5, 128 << 20},
	} {
		r := rand.New(rand.NewPCG(1, 1))
		f := newFixture(t, Options{SegmentSnippets: maxSegmentSnippets, CacheBytes: test.cacheBytes})
		snippetOf := func(number uint64) (snippet.Owner, string) {
			return numberedOwner(int(number) % test.owners), "kq " + randomWord(r)
		}
		for range 5 { // each segment has snippets at both ends of its range of snippet numbers
			f.add(200, snippetOf)
			f.coll.NextSnippet += maxSegmentSnippets - 400
			f.add(200, snippetOf)
			f.must(f.maintain(t.Context()))
		}
		if n := len(f.index().state.Load().segments); n != test.segments {
			t.Errorf("%+v: there are %d segments", test, n)
		}
		for _, part := range f.open(nil).Parts {
			if from, to := part.Numbers(); to-from > maxSegmentSnippets {
				t.Errorf("%+v: a search of all owners decodes the numbers %d to %d at once", test, from, to)
			}
		}
		for range 10 {
			f.checkWord("kq") // from the cache after the first time
			f.checkWord("kq", numberedOwner(1))
			f.checkWord(randomWord(r))
		}
		f.must(f.verify())
	}
}

func TestAMergeFlushesDeltasThatExceedTheirMemory(t *testing.T) {
	f := newFixture(t, Options{SegmentSnippets: 10})
	for _, n := range []int{10, 10, 5} {
		f.add(n, wordOfItsOwn)
	}
	f.SetLimits(Limits{DeltaBytes: 1})
	f.must(f.merge(t.Context(), f.index(), 0, 2))
	if stats := f.Stats(); stats.WordDeltaBytes > 0 || stats.WordSegments != 2 {
		t.Errorf("after the merge: %+v", stats)
	}
	f.restart()
	f.must(f.verify())
}
