package textindex

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/snipdb/snipdb/storage/snippet"
)

// remove deletes the texts for which gone is true, and does the background goroutine's work if that wakes it.
func (f *fixture) remove(gone func(number uint64) bool) {
	for len(f.work) > 0 {
		<-f.work
	}
	removed := slices.DeleteFunc(slices.Clone(f.db.texts), func(t Text) bool { return !gone(t.Number) })
	f.commit(&Changes{Removed: removed})
	if len(f.work) > 0 {
		f.must(f.maintain(f.tb.Context()))
	}
}

func (f *fixture) rowsOfKind(kind byte) (n int) {
	for key := range f.db.rows {
		if key[8] == kind {
			n++
		}
	}
	return n
}

func ownText(number uint64) (snippet.Owner, string) {
	return snippet.Owner{Type: "agent", ID: fmt.Sprint(number)}, fmt.Sprint("word", number)
}

func TestOwnersWithoutSnippetsLeaveNoRow(t *testing.T) {
	f := newFixture(t, Options{})
	f.add(100, ownText)
	f.remove(func(number uint64) bool { return number >= 3 })
	if n := f.rowsOfKind(rowOwner); n != 3 {
		t.Errorf("%d owners have a row, and 3 have a snippet", n)
	}
	f.add(1, func(uint64) (snippet.Owner, string) { return ownText(50) })
	returned, _ := ownText(50)
	if n, err := f.open([]snippet.Owner{returned}).DocFreq(t.Context(), "word50", nil); n != 1 || err != nil {
		t.Errorf("an owner who has come back finds %d snippets, %v", n, err)
	}
}

func TestAnIndexIsRebuiltBeforeItRunsOutOfOwnerNumbers(t *testing.T) {
	f := newFixture(t, Options{})
	f.index().owners = maxOwnerNumber - 2
	for _, want := range []bool{false, true} {
		f.add(1, ownText)
		if got := f.colls[f.coll.ID].damaged; got != want {
			t.Errorf("after owner %d, a rebuild is due: %v", f.index().owners, got)
		}
	}
}

// Most snippets are deleted soon, and the others later, when they are too few for the size of their segment.
func TestDeletedSnippetsLeaveTheSegments(t *testing.T) {
	const perSegment = 64
	f := newFixture(t, Options{SegmentSnippets: perSegment})
	for range mergeSegments - 1 {
		f.add(perSegment, ownText)
	}
	f.remove(func(number uint64) bool { return number%8 != 0 })
	if n := f.rowsOfKind(rowTombstone); n > 0 {
		t.Errorf("%d tombstones are left after most snippets were deleted", n)
	}
	f.remove(func(uint64) bool { return true })
	if n := f.rowsOfKind(rowTombstone); n > int(f.fewTombstones()) {
		t.Errorf("%d tombstones are left after all snippets were deleted", n)
	}
	if segments := f.index().state.Load().segments; len(segments) > 1 {
		t.Errorf("%d segments are left", len(segments))
	}
}

func TestSignaturesOfDeletedSnippetsAreDropped(t *testing.T) {
	f := newFixture(t, Options{SegmentSnippets: 1, CacheBytes: 64 << 20})
	for block := range uint64(3) {
		f.coll.NextSnippet = (block+1)*SignatureBlockSize - 1 // so that the segment has the numbers of one block
		f.add(1, ownText)
	}
	f.remove(func(number uint64) bool { return number/SignatureBlockSize != 1 })
	if blocks := f.index().signatures.blocks; len(blocks) != 1 || blocks[1] == nil {
		t.Errorf("the blocks are %v, and only block 1 has a snippet", blocks)
	}
}

// Each text has a new word, as if it had an id.
func TestAVocabularyDoesNotGrowWithWordsThatComeAndGo(t *testing.T) {
	const perSegment = 1000
	f := newFixture(t, Options{SegmentSnippets: perSegment, CacheBytes: 64 << 20})
	// This segment stands for the many texts that stay.
	f.index().state.Load().segments = []*Segment{{SegmentRecord: &SegmentRecord{Id: 1 << 20, Bytes: 1 << 30}}}
	largest := uint64(0)
	for range 50 {
		old := f.coll.NextSnippet
		f.add(perSegment, func(number uint64) (snippet.Owner, string) {
			return snippet.Owner{}, "one " + lettersOf(number)
		})
		f.remove(func(number uint64) bool { return number < old })
		f.found("ones")
		largest = max(largest, f.Stats().VocabularyBytes)
	}
	if largest > 3<<19 {
		t.Errorf("the vocabulary of %d texts has grown to %d bytes", perSegment, largest)
	}
}

// lettersOf returns a different word for each number.
func lettersOf(number uint64) string {
	return strings.Map(func(digit rune) rune { return digit - '0' + 'k' }, fmt.Sprintf("%012d", number*7919))
}

func TestARewriteWaitsUntilDeletionsPauseOrSomebodySearches(t *testing.T) {
	for _, searched := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t, Options{SegmentSnippets: 90})
			f.add(90, ownText)
			f.remove(func(number uint64) bool { return number%3 == 0 })
			begun := time.Now()
			if searched {
				f.open(nil)
			}
			for f.rowsOfKind(rowTombstone) > 0 && time.Since(begun) < time.Minute {
				<-f.recheck
				f.must(f.maintain(t.Context()))
			}
			if took := time.Since(begun); took > activityPause || searched == (took == activityPause) {
				t.Errorf("searched %t: the segment was rewritten after %v", searched, took)
			}
		})
	}
}

func TestARemovedTextIsReadOnlyWithoutItsSignature(t *testing.T) {
	f := newFixture(t, Options{SegmentSnippets: 10, CacheBytes: 1 << 20})
	for _, n := range []int{10, 4} { // a segment, and the delta
		f.add(n, func(number uint64) (snippet.Owner, string) {
			return snippet.Owner{}, "Ana: " + strings.Repeat("readFile 3.10 café 東京 ", int(number))
		})
	}
	for half, want := range []int{0, 5} {
		f.remove(func(number uint64) bool { return int(number%2) == half })
		if f.db.contents != want {
			t.Errorf("%d texts were read, want %d", f.db.contents, want)
		}
		f.must(f.verify())
		f.restart()
	}
}
