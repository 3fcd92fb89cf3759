package textindex

import (
	"bytes"
	"context"
	"iter"
	"slices"
	"sync/atomic"
	"time"

	"github.com/snipdb/snipdb/storage/failpoint"
	"github.com/snipdb/snipdb/storage/search/internal/portable"
	"github.com/snipdb/snipdb/storage/search/text"
)

const (
	// mergeSegments is how many segments of similar size are merged into one.
	mergeSegments = 8
	// maxSegmentSnippets limits an ordinary segment, because a search or a merge needs 32 bytes for each posting of a
	// term while it sorts them.
	maxSegmentSnippets = 1 << 20
	// wideSegmentSnippets limits a wide segment, which is a segment above maxSegmentSnippets (see widenable). A
	// collection gets wide segments only if it has at least wideSegmentOwners owners, and the limit of the postings
	// cache is at least wideSegmentCacheBytes. Such a limit shows that the node has enough memory for the merge.
	wideSegmentSnippets   = 4 * maxSegmentSnippets
	wideSegmentOwners     = 256
	wideSegmentCacheBytes = 72 << 20
)

// roomPause is the interval at which a merge that waits for disk space checks the free space again.
const roomPause = 10 * time.Second

// nextMerge returns the range of segments to merge or rewrite now, which may be empty. It skips a range for which the
// disk has no room, so that a large segment doesn't hold up the work on smaller segments.
func (w *Indexes) nextMerge(x *Index) (from, to int, err error) {
	from, to = w.mergeable(x)
	if from == to {
		from, to, err = w.widenable(x)
	}
	if from == to && err == nil {
		from, to, err = w.rewritable(x)
	}
	return from, to, err
}

// fitsOnDisk reports whether the disk has room to merge a range of segments. If not, it schedules another check after
// roomPause. For freesSpace, see Options.HasRoom.
func (w *Indexes) fitsOnDisk(x *Index, from, to int, freesSpace bool) bool {
	state := x.state.Load()
	var size uint64
	for _, s := range state.segments[from:to] {
		// Deleted snippets aren't copied. The estimate assumes that all snippets are equally long.
		deletedShare := float64(state.tombstones.Count(s.From, s.To)) / float64(max(s.To-s.From, 1))
		size += uint64(float64(s.Bytes) * (1 - deletedShare))
	}
	if w.hasRoom == nil || w.hasRoom(size, freesSpace) {
		return true
	}
	w.recheck = time.After(roomPause)
	return false
}

// mergeable is the merge policy. It returns the range of segments to merge, [from, to), which may be empty. It chooses
// adjacent segments of similar size (a tiered policy), so that each posting is rewritten only a few times.
func (w *Indexes) mergeable(x *Index) (from, to int) {
	state := x.state.Load()
	// A segment's level is roughly the number of rounds of merging that produced it. The factor 2 keeps a slightly
	// undersized segment on the same level as its peers. Flushed deltas of all sizes are on level 0.
	level := func(s *Segment) int {
		size := float64(max(s.To-s.From, 1)) / float64(w.burstSnippets)
		return max(int(portable.Log(size*2)/portable.Log(float64(mergeSegments))), 0)
	}
	segments := state.segments
	for from = 0; from < len(segments); from = to {
		to = from
		for to < len(segments) && to-from < mergeSegments && level(segments[to]) <= level(segments[from]) {
			to++
		}
		due := to-from == mergeSegments && segments[to-1].To-segments[from].From <= maxSegmentSnippets
		if due && w.fitsOnDisk(x, from, to, false) {
			return from, to
		}
		to = from + 1
	}
	return 0, 0
}

// widenable returns a range of ordinary segments to merge into one wide segment, or an empty range. With cold caches, a
// search within an owner costs one disk read per term and segment. So a large collection with many owners should have
// as few segments as possible.
func (w *Indexes) widenable(x *Index) (from, to int, err error) {
	from, to = fillingWideSegment(x.state.Load().segments)
	if from == to || w.postings.limit < wideSegmentCacheBytes {
		return 0, 0, nil
	}
	total, err := w.storedTotal(x)
	if err != nil || total.Owners() < wideSegmentOwners || !w.fitsOnDisk(x, from, to, false) {
		return 0, 0, err
	}
	return from, to, nil
}

// fillingWideSegment returns the first run of two or more ordinary segments that fills a wide segment: adding the next
// segment would exceed wideSegmentSnippets. The range is empty if there is no such run.
func fillingWideSegment(segments []*Segment) (from, to int) {
	for i, s := range segments {
		overflows := s.To-segments[from].From > wideSegmentSnippets
		switch {
		case s.To-s.From > maxSegmentSnippets: // it is wide already
			from = i + 1
		case overflows && i-from > 1:
			return from, i
		case overflows: // a long gap of deleted snippets follows a single segment
			from = i
		}
	}
	return 0, 0
}

// storedTotal reads the counts of the whole collection, as of the last commit.
func (w *Indexes) storedTotal(x *Index) (Counts, error) {
	row, err := w.db.Get(x.key(nil, rowTotal))
	if err != nil || row == nil {
		return Counts{}, err
	}
	return parseCounts(row)
}

// fewTombstones returns the number of deleted snippets up to which rewriting a segment isn't worth the cost.
func (w *Indexes) fewTombstones() uint64 { return uint64(w.segmentSnippets / 8) }

// rewritePolicy says how many deleted snippets the segments may keep.
type rewritePolicy struct {
	// ofSegment limits the tombstones of one segment, as a share of the segment's range of snippet numbers.
	ofSegment float64
	// ofIndex limits the tombstones of all segments together, as a share of the live snippets. This second limit is
	// needed because a segment that was rewritten before has gaps in its range, and might never reach ofSegment.
	ofIndex float64
}

// Delaying a rewrite saves work while deletions go on, because fewer snippets are left to copy. But until the rewrite,
// the deleted snippets take disk space and slow down searches. So an index usually follows the eager policy. It follows
// the lazy policy only while deletions go on and no search reads its segments.
var (
	eagerRewrites = rewritePolicy{ofSegment: 1.0 / 4, ofIndex: 1.0 / 3}
	lazyRewrites  = rewritePolicy{ofSegment: 3.0 / 4, ofIndex: 2.0 / 3}
)

// Deletions or searches count as ongoing until activityPause has passed since the last one.
const activityPause = 500 * time.Millisecond

// activity remembers when something last happened.
type activity struct{ last atomic.Pointer[time.Time] }

func (a *activity) note() { a.last.Store(new(time.Now())) }

func (a *activity) ongoing() bool { return a.within(activityPause) }

func (a *activity) within(period time.Duration) bool {
	last := a.last.Load()
	return last != nil && time.Since(*last) < period
}

// rewritable returns a range with one segment that should be rewritten without its deleted snippets, or an empty range.
func (w *Indexes) rewritable(x *Index) (from, to int, err error) {
	from, to, err = w.rewritableBy(eagerRewrites, x)
	if from < to && x.deletions.ongoing() && !x.searches.ongoing() {
		from, to, err = w.rewritableBy(lazyRewrites, x)
		// Set the timer after rewritableBy, to override the longer pause that fitsOnDisk may have set.
		w.recheck = time.After(activityPause / 4)
	}
	return from, to, err
}

func (w *Indexes) rewritableBy(policy rewritePolicy, x *Index) (from, to int, err error) {
	state := x.state.Load()
	var all uint64 // the tombstones of all segments
	worst := 0     // the segment with the most tombstones for its size
	worstDensity := 0.0
	for i, s := range state.segments {
		gone := state.tombstones.Count(s.From, s.To)
		if gone > w.fewTombstones() && float64(gone) > policy.ofSegment*float64(s.To-s.From) {
			if w.fitsOnDisk(x, i, i+1, true) {
				return i, i + 1, nil
			}
			continue // rewriting other segments wouldn't remove these tombstones, so they don't count below
		}
		all += gone
		if density := float64(gone) / float64(s.Bytes); density > worstDensity {
			worst = i
			worstDensity = density
		}
	}
	if all <= w.fewTombstones() {
		return 0, 0, nil
	}
	total, err := w.storedTotal(x)
	due := err == nil && float64(all) > policy.ofIndex*float64(total.Snippets)
	if !due || !w.fitsOnDisk(x, worst, worst+1, true) {
		return 0, 0, err
	}
	return worst, worst + 1, nil
}

// merge replaces neighbouring segments by one.
func (w *Indexes) merge(ctx context.Context, x *Index, from, to int) error {
	v, err := w.db.View()
	if err != nil {
		return err
	}
	defer v.Close()
	at := v.Index()
	state := x.state.Load()
	old := state.segments[from:to]
	out := w.newSegment(x, old[0].From, old[len(old)-1].To)
	segment := out.segment
	if err := w.mergeTerms(ctx, v, old, out, deletedIn(segment, state.tombstones, at)); err != nil {
		return err
	}
	x.keepVocabularyOfMerge(old, segment)
	err = w.install(x, out, at, func(s *indexState) {
		s.segments = slices.Delete(slices.Clone(s.segments), from, to)
		if segment.Bytes > 0 {
			s.segments = slices.Insert(s.segments, from, segment)
		}
	})
	if err != nil {
		return err
	}
	// No new view can get the old segments any more (W2), and open views keep their rows.
	for _, one := range old {
		if err := w.deleteRows(x.segmentKey(nil, one.Id), x.segmentKey(nil, one.Id+1)); err != nil {
			return err
		}
	}
	return nil
}

// mergeTerms writes the posting lists of some segments to a new one, by a k-way merge.
func (w *Indexes) mergeTerms(
	ctx context.Context, v View, old []*Segment, out *segmentWriter, deleted deletedSnippets,
) error {
	readers := make([]chunkReader, len(old))
	for i, segment := range old {
		r := &readers[i]
		var stop func()
		r.pull, stop = iter.Pull(out.x.allChunks(ctx, v, segment, &r.failed))
		defer stop()
		if err := r.next(); err != nil {
			return err
		}
	}
	var merger text.Merger
	for {
		term, found := smallestTerm(readers)
		if !found {
			return nil
		}
		for i := range readers {
			if err := readers[i].take(term, &merger); err != nil {
				return err
			}
		}
		if err := out.writeTerm(term, deleted.dropFrom(merger.Take())); err != nil {
			return err
		}
		failpoint.Hit(failpoint.WordsMerge)
		w.pollVocabularyRequests(ctx)
		// Commits go on during a long merge, and their deltas must stay within the memory limit. Flushing is safe here:
		// it only appends a segment, so the segments that are being merged keep their positions in the list.
		if w.totalDeltaBytes.Load() > w.deltaLimit.Load() {
			if err := w.flushFull(ctx); err != nil {
				return err
			}
		}
		if err := ctx.Err(); err != nil {
			return err
		}
	}
}

// chunkReader is a cursor over the chunks of a segment.
type chunkReader struct {
	pull    func() (storedChunk, bool)
	failed  error // the error that ended pull, if any
	current storedChunk
	ok      bool // false at the end
}

func (r *chunkReader) next() error {
	r.current, r.ok = r.pull()
	return r.failed
}

// take adds the chunks of a term to a merger, if the reader is at that term.
func (r *chunkReader) take(term string, merger *text.Merger) error {
	for r.ok && string(r.current.term) == term {
		if err := merger.Add(r.current.postings); err != nil {
			return corrupt(err)
		}
		if err := r.next(); err != nil {
			return err
		}
	}
	return nil
}

func smallestTerm(readers []chunkReader) (term string, found bool) {
	var smallest []byte
	for i := range readers {
		r := &readers[i]
		if r.ok && (!found || bytes.Compare(r.current.term, smallest) < 0) {
			smallest = r.current.term
			found = true
		}
	}
	return string(smallest), found
}
