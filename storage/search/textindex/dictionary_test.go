package textindex

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/storage/snippet"
)

// In newWordyFixture, the word wN occurs in one in every N snippets, so the posting lists vary widely in length. The
// list of w1 has several chunks.
const (
	wordySnippets = 8500
	wordyWords    = 300
)

// newWordyFixture returns an index of two segments, of which only the second has packed rows.
func newWordyFixture(t *testing.T) *fixture {
	f := newFixture(t, Options{SegmentSnippets: wordySnippets, CacheBytes: 64 << 20})
	for segment := range 2 {
		f.add(wordySnippets, func(n uint64) (snippet.Owner, string) {
			var content strings.Builder
			for word := uint64(1); word <= wordyWords; word++ {
				if n%word == 0 {
					fmt.Fprintf(&content, "w%d ", word)
				}
			}
			return numberedOwner(int(n % 7)), content.String() + fmt.Sprintf("only%d", n/10)
		})
		if segment == 0 {
			f.unpackSegments()
		}
	}
	return f
}

// buildDictionaries builds the dictionaries that searches have requested.
func (f *fixture) buildDictionaries() {
	for len(f.dictionaryRequests) > 0 {
		f.must(f.buildDictionary(f.tb.Context(), <-f.dictionaryRequests))
	}
}

// searchNewWords searches for absent words until the searches have requested dictionaries. Then it builds
// these dictionaries.
func (f *fixture) searchNewWords(prefix string) {
	for i := range 300 {
		f.termFrequencies(nil, fmt.Sprint(prefix, i))
	}
	f.buildDictionaries()
}

func TestDictionariesChangeNoResult(t *testing.T) {
	f := newWordyFixture(t)
	terms := []string{"a", "z", "w", "w0", "only0", "only1699",
		"only3\x00only500\x00missing", "only3\x00w2", "w290\x00w299"}
	for word := 1; word <= wordyWords; word += 1 + word/8 {
		terms = append(terms, fmt.Sprint("w", word))
	}
	scopes := [][]snippet.Owner{nil, {numberedOwner(3)}, {numberedOwner(0), numberedOwner(6)}}
	want := map[string]map[uint64]int{}
	for _, term := range terms {
		for _, owners := range scopes {
			want[fmt.Sprint(term, owners)] = f.termFrequencies(owners, term)
		}
	}
	// The smaller the cache, the shorter the lists that are inlined.
	inlinedBefore := int(maxInlinedBytes)
	for _, limit := range []int64{64 << 20, 4 << 20, 300 << 10} {
		f.postings = newPostingsCache(limit)
		f.searchNewWords("new")
		inlined := 0
		for _, part := range f.open(nil).Parts[:2] {
			d := part.(*segmentPart).dictionary
			if d == nil {
				t.Fatalf("a segment has no dictionary in a cache of %d bytes", limit)
			}
			inlined += len(d.inlined)
		}
		if inlined >= inlinedBefore || f.postings.dictionaryBytes > limit/dictionaryShare {
			t.Errorf("in a cache of %d bytes, the dictionaries take %d and inline %d, after %d in a larger one",
				limit, f.postings.dictionaryBytes, inlined, inlinedBefore)
		}
		inlinedBefore = inlined
		for _, term := range terms {
			for _, owners := range scopes {
				if !maps.Equal(f.termFrequencies(owners, term), want[fmt.Sprint(term, owners)]) {
					t.Errorf("in a cache of %d bytes, the postings of %q among %v have changed", limit, term, owners)
				}
			}
		}
	}
}

func TestNewWordsReadNoRowsOnceSearchesHaveEarnedADictionary(t *testing.T) {
	f := newWordyFixture(t)
	f.termFrequencies(nil, "w5")
	if len(f.dictionaryRequests) > 0 {
		t.Error("a single search has requested a dictionary")
	}
	f.searchNewWords("new")
	f.db.gets = 0
	cached := f.postings.size()
	for _, term := range []string{"missing", "only7", "only800\x00only801"} {
		f.termFrequencies(nil, term)
	}
	if size := f.postings.size(); size != cached {
		t.Errorf("missing terms and short lists take %d bytes of the cache", size-cached)
	}
	f.termFrequencies(nil, "w100")
	f.termFrequencies([]snippet.Owner{numberedOwner(1)}, "w101")
	if f.db.gets > 0 {
		t.Errorf("new words take %d reads", f.db.gets)
	}
}

func TestDictionariesGiveWayWhenMemoryIsShort(t *testing.T) {
	f := newWordyFixture(t)
	f.searchNewWords("new")
	built := f.postings.dictionaryBytes
	if built == 0 || f.Stats().WordCacheBytes < uint64(built) {
		t.Fatalf("the dictionaries take %d bytes, and the statistics count %d", built, f.Stats().WordCacheBytes)
	}
	f.SetLimits(Limits{CacheBytes: 0, DeltaBytes: MaxDeltaBytes})
	f.searchNewWords("newer")
	if size := f.postings.size(); size != 0 {
		t.Errorf("without memory, the cache has %d bytes", size)
	}
	f.SetLimits(Limits{CacheBytes: 64 << 20, DeltaBytes: MaxDeltaBytes})
	f.searchNewWords("newest")
	if again := f.postings.dictionaryBytes; again != built {
		t.Errorf("with memory again, the dictionaries take %d bytes, want %d", again, built)
	}
}

func TestOnlyAnIdleDictionaryMakesRoom(t *testing.T) {
	const size = 1000
	c := newPostingsCache(2 * size * dictionaryShare)
	parts := make([]*partCache, 3)
	for i := range parts {
		parts[i] = &partCache{cache: c, terms: map[string]*cacheEntry{}}
		c.parts[partID{id: uint64(i)}] = parts[i]
	}
	put := func(i int, now time.Time) { parts[i].putDictionary(&dictionary{inlined: make([]byte, size)}, now) }
	start := time.Unix(1000, 0)
	put(0, start)
	put(1, start)
	if room, _ := c.roomForDictionary(start); room != 0 {
		t.Errorf("while all dictionaries are in use, there is room for %d bytes", room)
	}
	later := start.Add(2 * dictionaryIdleTime)
	parts[0].useDictionary(later)
	if room, _ := c.roomForDictionary(later); room != size {
		t.Errorf("with an idle dictionary, there is room for %d bytes, want %d", room, size)
	}
	put(2, later)
	for i, want := range []bool{true, false, true} {
		if has := parts[i].dictionary.Load() != nil; has != want {
			t.Errorf("part %d has a dictionary: %t, want %t", i, has, want)
		}
	}
	c.drop(partID{id: 0}) // as happens when the segment is garbage collected
	if c.bytes != size || c.dictionaryBytes != size {
		t.Errorf("one dictionary is left, and the cache counts %d bytes, %d of dictionaries",
			c.bytes, c.dictionaryBytes)
	}
}

func TestTermsWithTheSameHashAreToldApart(t *testing.T) {
	var first, second string
	// By the birthday paradox, it takes about 80,000 terms to find two with the same hash.
	for seen, i := map[uint32]string{}, 0; first == ""; i++ {
		second = fmt.Sprint(i)
		first = seen[termHash(second)]
		seen[termHash(second)] = second
	}
	b := dictionaryBuilder{longest: packedRowBytes, maxInlined: 100}
	b.add(storedChunk{term: []byte(first), postings: []byte("first")})
	if chunk, known := b.finish().find(second); len(chunk) > 0 || !known {
		t.Errorf("a missing term has the chunk %q, and known is %t", chunk, known)
	}
	b.add(storedChunk{term: []byte(second), postings: []byte("second")})
	if chunk, _ := b.finish().find(second); string(chunk) != "second" {
		t.Errorf("the second term has the chunk %q", chunk)
	}
}
