package textindex

import "testing"

const smallSegment = 16 // snippets

// newCrampedFixture returns an index with one large segment, on a disk that has room for a quarter of that segment.
func newCrampedFixture(t *testing.T) (*fixture, *Segment) {
	f := newFixture(t, Options{SegmentSnippets: smallSegment})
	f.add(mergeSegments*mergeSegments*smallSegment, ownText)
	large := f.index().state.Load().segments[0]
	f.hasRoom = func(bytes uint64, _ bool) bool { return bytes <= large.Bytes/4 }
	return f, large
}

func TestARewriteNeedsRoomOnlyForTheSnippetsThatStay(t *testing.T) {
	f, _ := newCrampedFixture(t)
	f.remove(func(number uint64) bool { return number%10 != 0 })
	if n := f.rowsOfKind(rowTombstone); n > 0 {
		t.Errorf("%d tombstones are left", n)
	}
}

func TestAMergeWithoutRoomDoesNotHoldUpSmallerOnes(t *testing.T) {
	f, large := newCrampedFixture(t)
	for range mergeSegments {
		f.add(smallSegment, ownText)
	}
	f.must(f.maintain(t.Context()))
	if segments := f.index().state.Load().segments; len(segments) != 2 || segments[0] != large {
		t.Errorf("there are %d segments, want the large one and a merged one", len(segments))
	}
}

func TestARewriteWithoutRoomDoesNotHoldUpSmallerOnes(t *testing.T) {
	f, large := newCrampedFixture(t)
	f.add(smallSegment, ownText)
	small := f.index().state.Load().segments[1]
	f.remove(func(number uint64) bool { return number%2 == 0 })
	f.index().deletions.last.Store(nil) // the deletions have paused
	f.must(f.maintain(t.Context()))
	if segments := f.index().state.Load().segments; segments[0] != large || segments[1] == small {
		t.Error("only the small segment should have been rewritten")
	}
}
