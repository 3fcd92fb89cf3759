package textindex

import (
	"fmt"
	"slices"
	"testing"

	"github.com/snipdb/snipdb/storage/snippet"
)

func TestOwnerFiltersSaveReadsAndChangeNoResult(t *testing.T) {
	const snippets, words = 2000, 400
	owner := func(n uint64) snippet.Owner { return snippet.Owner{Type: "user", ID: fmt.Sprint(n % 100)} }
	for cacheBytes, fits := range map[int64]bool{1 << 20: true, 1 << 10: false} {
		f := newFixture(t, Options{SegmentSnippets: snippets, CacheBytes: cacheBytes})
		f.add(snippets, func(n uint64) (snippet.Owner, string) { return owner(n), fmt.Sprintf("all w%d", n%words) })
		searchAll := func() (results [][]uint64) {
			for n := range uint64(words) {
				results = append(results, f.found(fmt.Sprintf("w%d", n), owner(n)),
					f.found(fmt.Sprintf("w%d all", n), owner(n+1), owner(n+2)))
			}
			return results
		}
		want := searchAll()
		if len(want[0]) != snippets/words || len(f.ownerFilterRequests) == 0 {
			t.Fatalf("the first search finds %v, and %d filters are requested", want[0], len(f.ownerFilterRequests))
		}
		request := <-f.ownerFilterRequests
		f.must(f.buildOwnerFilter(t.Context(), request))
		if built := request.cache.filter.Load() != nil; built != fits {
			t.Fatalf("with a cache of %d bytes, built is %t", cacheBytes, built)
		}
		if got := searchAll(); !slices.EqualFunc(got, want, slices.Equal) {
			t.Errorf("with a cache of %d bytes, the results have changed", cacheBytes)
		}
		f.db.gets = 0
		for n := range uint64(words) {
			f.found(fmt.Sprintf("x%d", n), owner(n))
		}
		if saved := f.db.gets < words/4; saved != fits {
			t.Errorf("with a cache of %d bytes, %d missing terms take %d reads", cacheBytes, words, f.db.gets)
		}
	}
}

func TestAnOwnerFilterThatCannotFitIsGivenUpEarly(t *testing.T) {
	f, segment := newLargeSegment(t, 8000, true)
	f.postings = newPostingsCache(2_000_000) // room for nearly all pairs
	cache := cacheOf(f.postings, partID{}, segment)
	f.must(f.buildOwnerFilter(t.Context(), segmentRequest{f.index(), segment, cache}))
	if f.db.scanned > int(segment.Bytes/2) {
		t.Errorf("%d of %d bytes were read", f.db.scanned, segment.Bytes)
	}
}
