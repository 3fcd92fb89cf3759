package textindex

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/snipdb/snipdb/storage/snippet"
)

// randomWord returns one of a few thousand words. Many are prefixes of others, but none is an inflected form
// of another.
func randomWord(r *rand.Rand) string {
	word := make([]byte, 1+r.IntN(10))
	for i := range word {
		word[i] = "kqx"[r.IntN(3)]
	}
	return string(word)
}

// checkWord searches for a word, and lists the terms that have the word as a prefix. It checks both results against the
// fixture's texts.
func (f *fixture) checkWord(word string, owners ...snippet.Owner) {
	f.tb.Helper()
	listed := map[string]bool{}
	for _, part := range f.open(nil).Parts {
		terms, err := part.TermsWithPrefix(word)
		f.must(err)
		for _, term := range terms {
			if !strings.HasPrefix(term, word) {
				f.tb.Fatalf("the prefix %q finds %q", word, term)
			}
			listed[term] = true
		}
	}
	var want []uint64
	for _, t := range f.db.texts {
		words := strings.Fields(t.Content)
		if slices.Contains(words, word) && (owners == nil || slices.Contains(owners, t.Owner)) {
			want = append(want, t.Number)
		}
		for _, term := range words {
			if strings.HasPrefix(term, word) && !listed[term] {
				f.tb.Fatalf("the prefix %q misses %q", word, term)
			}
		}
	}
	if got := f.found(word, owners...); !slices.Equal(got, want) {
		f.tb.Fatalf("%q of %v is found in %v, want %v", word, owners, got, want)
	}
}

// Merges read both packed segments and the unpacked ones of earlier releases. Runs of deleted snippets cross
// the boundaries between segments.
func TestSegmentsEqualTheTextsThroughMergesAndRestarts(t *testing.T) {
	synctest.Test(t, changeAndCompareSegments) // rewrites depend on the clock
}

func changeAndCompareSegments(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	f := newFixture(t, Options{SegmentSnippets: 100})
	for round := range 60 {
		if round <= 10 {
			f.unpackSegments()
		}
		f.add(r.IntN(300), func(uint64) (snippet.Owner, string) {
			var content strings.Builder
			for range r.IntN(12) {
				content.WriteString(randomWord(r) + " ")
			}
			return numberedOwner(r.IntN(5)), content.String()
		})
		from := r.Uint64N(f.coll.NextSnippet + 1)
		to := from + r.Uint64N(2*maxTombstoneRun)
		f.remove(func(number uint64) bool { return number >= from && number < to || r.IntN(200) == 0 })
		if r.IntN(3) == 0 {
			f.restart()
		}
		f.must(f.verify())
		for range 5 {
			f.checkWord(randomWord(r))
			f.checkWord(randomWord(r), numberedOwner(r.IntN(5)))
		}
	}
}

func TestMergesKeepTermsWithSeveralChunks(t *testing.T) {
	o := newOwnedTexts(t, 0)
	o.must(o.merge(t.Context(), o.index(), 0, 2))
	o.must(o.verify())
	for _, term := range []string{"all", "absent", "common", "rare", "zero"} {
		o.check(term)
		o.check(term, 0, 17)
	}
}

func wordOfItsOwn(number uint64) (snippet.Owner, string) { return snippet.Owner{}, lettersOf(number) }

func TestTermsAndTombstonesShareRows(t *testing.T) {
	f := newFixture(t, Options{SegmentSnippets: 1000})
	f.add(1000, wordOfItsOwn)
	f.remove(func(number uint64) bool { return number < 100 })
	if terms, tombstones := f.rowsOfKind(rowSegment), f.rowsOfKind(rowTombstone); terms != 11 || tombstones != 1 {
		t.Errorf("%d rows of terms and %d of tombstones, want 11 and 1", terms, tombstones)
	}
	f.unpackSegments()
	if terms := f.rowsOfKind(rowSegment); terms != 1000 {
		t.Errorf("unpacked, the segment has %d rows, want 1000", terms)
	}
}

// The encoding must not change, because existing disks and backups hold these bytes.
func TestTheBytesOfPackedRows(t *testing.T) {
	f := newFixture(t, Options{SegmentSnippets: 2})
	f.add(2, func(number uint64) (snippet.Owner, string) { return snippet.Owner{}, []string{"a b", "b b"}[number] })
	f.commit(&Changes{Removed: slices.Clone(f.db.texts)})
	const build = "\x00\x00\x00\x01\x00\x00\x00\x01"
	const segment = build + "s\x00\x00\x00\x01"
	for _, row := range []struct{ key, want string }{
		{segment, "62"},
		{segment + "b\x00" + strings.Repeat("\xff", 12), "02" + "0161" + "0401020102" + "0162" + "0701050102020202"},
		{build + "r" + strings.Repeat("\x00", 8), "0000000000000003" + "02"},
	} {
		if got := fmt.Sprintf("%x", f.db.rows[row.key]); got != row.want {
			t.Errorf("the row %q is %s, want %s", row.key, got, row.want)
		}
	}
}

func TestVerifyFindsDamagedPackedRows(t *testing.T) {
	f := newFixture(t, Options{SegmentSnippets: 1000})
	f.add(1000, wordOfItsOwn)
	segment := f.index().state.Load().segments[0]
	termIndex := f.index().segmentKey(nil, segment.Id)
	packed := f.index().appendChunkKey(nil, segment.Id, segment.termIndex[1], math.MaxUint32, math.MaxUint64)
	for _, key := range []string{string(termIndex), string(packed)} {
		whole := f.db.rows[key]
		for _, length := range []int{0, 1, len(whole) / 2, len(whole) - 1} {
			f.db.rows[key] = whole[:length]
			if err := f.verify(); !errors.Is(err, snippet.ErrCorrupt) {
				t.Errorf("the row %q with %d of %d bytes: %v", key, length, len(whole), err)
			}
		}
		f.db.rows[key] = whole
		f.must(f.verify())
	}
}
