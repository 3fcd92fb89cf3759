package textindex

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/storage/search/text"
	"github.com/snipdb/snipdb/storage/snippet"
)

func numberedOwner(i int) snippet.Owner { return snippet.Owner{Type: "agent", ID: fmt.Sprint(i)} }

// termFrequencies returns how often each snippet of the owners has a term.
func (f *fixture) termFrequencies(owners []snippet.Owner, term string) map[uint64]int {
	// With one snippet of average length 1, BM25 is a known function of the frequency and the length.
	ix, scores := f.open(owners), map[uint64]int{}
	ix.Global = &text.Counts{Snippets: 1, Tokens: 1, DocFreq: map[string]int{term: 1}}
	query := &text.Query{Clauses: []text.Clause{{Terms: []string{term}, Times: 1}}}
	f.must(ix.Search(f.tb.Context(), query, math.MaxInt, func(hits []text.Hit) {
		for _, hit := range hits {
			if _, twice := scores[hit.Number]; twice {
				f.tb.Errorf("snippet %d is found twice", hit.Number)
			}
			share := hit.Score / ix.Highest // f / (f + k1·(1−b) + k1·b·length)
			scores[hit.Number] = int(math.Round(share / (1 - share) * (0.3 + 0.9*textLength)))
		}
	}))
	return scores
}

// textLength is the length of all texts of ownedTexts.
const textLength = 4

// ownedTexts fills an index with several segments and a delta. The term "all" has many chunks in each segment. Owners 0
// and secondLarge are large, and their postings fill several chunks. The other owners have a few snippets each.
type ownedTexts struct {
	*fixture
	r      *rand.Rand
	owners []int
	texts  []string
}

const smallOwners, secondLarge = 6000, 3000

func newOwnedTexts(t *testing.T, cacheBytes int64) *ownedTexts {
	o := &ownedTexts{fixture: newFixture(t, Options{CacheBytes: cacheBytes, SegmentSnippets: 30_000}),
		r: rand.New(rand.NewPCG(1, 1))}
	for i, n := range []int{40_000, 30_000, 2_500} {
		o.grow(n)
		if i == 0 { // so that there are segments with and without packed rows
			o.unpackSegments()
		}
	}
	return o
}

func (o *ownedTexts) grow(n int) {
	o.add(n, func(number uint64) (snippet.Owner, string) {
		owner := 1 + o.r.IntN(smallOwners)
		if number > smallOwners/2 && o.r.IntN(2) == 0 { // so that owner 0 is in the middle of the posting lists
			owner = o.r.IntN(2) * secondLarge
		}
		content := "all"
		for range textLength - 1 {
			content += " " + []string{"all", "common", "common", "other", "other", "rare"}[o.r.IntN(5)+o.r.IntN(100)/99]
		}
		o.owners, o.texts = append(o.owners, owner), append(o.texts, content)
		return numberedOwner(owner), content
	})
}

// check compares the postings of a term for some owners, or for all, with the texts.
func (o *ownedTexts) check(term string, owners ...int) {
	o.tb.Helper()
	var searched []snippet.Owner
	wanted, want := make([]bool, smallOwners+2), map[uint64]int{}
	for _, owner := range owners {
		searched, wanted[owner] = append(searched, numberedOwner(owner)), true
	}
	for number, owner := range o.owners {
		if len(owners) == 0 || wanted[owner] {
			if n := strings.Count(o.texts[number], term); n > 0 {
				want[uint64(number)] = n
			}
		}
	}
	if got := o.termFrequencies(searched, term); !maps.Equal(got, want) {
		o.tb.Fatalf("%q for the owners %v: %d postings differ from the %d of the texts", term, owners, len(got), len(want))
	}
	if size := o.postings.size(); int64(size) > o.postings.limit {
		o.tb.Fatalf("the cache has %d bytes, its limit is %d", size, o.postings.limit)
	}
}

func TestPostingsEqualTheTextsWhateverIsCached(t *testing.T) {
	o := newOwnedTexts(t, 0)
	terms := []string{"all", "all", "common", "rare", "missing"}
	for _, limit := range []int64{0, 100 << 10, 64 << 20} {
		o.postings = newPostingsCache(limit)
		for i := range 150 {
			var owners []int
			for range []int{1, 1, 1, 2, fewOwners, 10 * fewOwners}[o.r.IntN(6)] {
				owners = append(owners, o.r.IntN(smallOwners+2)) // the last has no snippets
			}
			owners = append(owners, map[int][]int{7: {0}, 8: {secondLarge}, 9: {0, secondLarge}}[i%30]...)
			o.check(terms[o.r.IntN(len(terms))], owners...)
		}
		// The cached head of the delta must follow the commits.
		for _, n := range []int{4, deltaStep} {
			for _, owners := range [][]int{
				nil, {0}, {secondLarge}, {0, secondLarge}, {0, o.owners[len(o.owners)-600], 17},
			} {
				o.check("common", owners...)
				o.grow(n / 4)
				o.check("common", owners...)
			}
		}
	}
}

// The owners at the ends of a chunk may have postings in two chunks. This searches every owner, with a cold cache and
// with the spans that the owners before it have left.
func TestEveryOwnerFindsAllItsPostings(t *testing.T) {
	o := newOwnedTexts(t, 64<<20)
	want := map[int]int{}
	for _, owner := range o.owners {
		want[owner]++
	}
	cold, warm := newPostingsCache(0), o.postings
	for _, owner := range o.r.Perm(smallOwners + 1) {
		for _, o.postings = range []*postingsCache{cold, warm} {
			if got := o.termFrequencies([]snippet.Owner{numberedOwner(owner)}, "all"); len(got) != want[owner] {
				t.Fatalf("owner %d has %d postings, want %d", owner, len(got), want[owner])
			}
		}
	}
}

func TestWarmSearchesWithinOwnersReadNoSegment(t *testing.T) {
	o := newOwnedTexts(t, 64<<20)
	many := o.r.Perm(smallOwners)[:10*fewOwners]
	for _, owners := range [][]int{{0}, {17}, {5, 4000}, many} {
		o.postings = newPostingsCache(64 << 20)
		for _, warm := range []bool{false, true} {
			o.db.gets, o.db.iterators = 0, 0
			for _, term := range []string{"all", "rare", "missing"} {
				o.check(term, owners...)
			}
			if reads := o.db.gets + o.db.iterators; warm != (reads == 0) {
				t.Errorf("%d owners, warm %t: %d gets and %d iterators", len(owners), warm, o.db.gets, o.db.iterators)
			}
		}
	}
	o.check("rare", 1234) // owners share the cached chunks
	if o.db.gets+o.db.iterators > 0 {
		t.Errorf("another owner needs %d gets and %d iterators", o.db.gets, o.db.iterators)
	}
}

func TestDamagedChunksAreReportedAsCorrupt(t *testing.T) {
	f := newFixture(t, Options{CacheBytes: 1 << 20, SegmentSnippets: 10})
	f.add(10, func(number uint64) (snippet.Owner, string) { return numberedOwner(int(number)), "term" })
	key := f.of(f.coll.ID)[0].appendChunkKey(nil, 1, "term", math.MaxUint32, math.MaxUint64)
	for _, row := range []string{"\x00\x01\x7f", "\x01\x01\x7f", "\x00\x01\x01\x01", "\x02\x04te", "\x02\x04term\x09"} {
		f.db.rows[string(key)] = []byte(row)
		for _, owners := range [][]snippet.Owner{nil, {numberedOwner(0)}} {
			f.postings = newPostingsCache(1 << 20)
			ix := f.open(owners)
			err := ix.Search(t.Context(), text.ParsePlain(ix.Analyzer, "term"), 1, func([]text.Hit) {})
			if !errors.Is(err, snippet.ErrCorrupt) {
				t.Errorf("row %q, owners %v: %v, want ErrCorrupt", row, owners, err)
			}
		}
	}
}

// A warm search of large owners decodes none of their postings, whoever else is searched with them.
func TestLargeOwnersShareTheirDecodedLists(t *testing.T) {
	o := newOwnedTexts(t, 64<<20)
	for _, owners := range [][]int{{0}, {0, secondLarge}} {
		var searched []snippet.Owner
		for _, owner := range owners {
			searched = append(searched, numberedOwner(owner))
		}
		o.check("all", append(owners, 17)...)
		parts := o.open(searched).Parts
		for i, part := range parts[:len(parts)-1] { // the tail of the delta is never cached
			var arena text.Arena
			list, err := part.Postings("all", &arena)
			if err != nil || list.Len() == 0 || len(arena.Scratch) > 0 {
				t.Errorf("owners %v, part %d: %d of %d postings are decoded, %v",
					owners, i, len(arena.Scratch), list.Len(), err)
			}
		}
	}
}
