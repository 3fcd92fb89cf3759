package textindex

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/snipdb/snipdb/storage/failpoint"
	"github.com/snipdb/snipdb/storage/internal/portable"
	"github.com/snipdb/snipdb/storage/snippet"
	"github.com/snipdb/snipdb/storage/text"
)

const (
	// mergeSegments is how many segments of similar size are merged into one.
	mergeSegments = 8
	// maxSegmentSnippets limits a segment, because a search needs 8 bytes for each of its
	// snippets.
	maxSegmentSnippets = 1 << 20
)

// mergeable is the merge policy. It returns the range of segments to merge, [from, to), which may be empty. It chooses
// adjacent segments of similar size (a tiered policy), so that each posting is rewritten only a few times.
func (w *Indexes) mergeable(x *Index) (from, to int) {
	state := x.state.Load()
	// A segment's level is about how many merges have made it. The factor 2 keeps a segment that is somewhat too small
	// on the level of its peers.
	level := func(s *SegmentRecord) int {
		size := float64(max(s.To-s.From, 1)) / float64(w.segmentSnippets)
		return int(portable.Log(size*2) / portable.Log(float64(mergeSegments)))
	}
	segments := state.segments
	for from = 0; from < len(segments); from = to {
		to = from
		for to < len(segments) && to-from < mergeSegments && level(segments[to]) <= level(segments[from]) {
			to++
		}
		if to-from == mergeSegments && segments[to-1].To-segments[from].From <= maxSegmentSnippets {
			return from, to
		}
		to = from + 1
	}
	return 0, 0
}

// fewTombstones is the number of deleted snippets that aren't worth rewriting a segment.
func (w *Indexes) fewTombstones() uint64 { return uint64(w.segmentSnippets / 8) }

// rewritable returns a range with one segment that should be rewritten without its deleted snippets, or an empty range.
func (w *Indexes) rewritable(x *Index) (from, to int, err error) {
	state := x.state.Load()
	var all uint64 // the tombstones of all segments
	worst := 0     // the segment with the most tombstones for its size
	worstDensity := 0.0
	for i, s := range state.segments {
		gone := state.tombstones.Count(s.From, s.To)
		if gone > w.fewTombstones() && gone > (s.To-s.From)/4 {
			return i, i + 1, nil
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
	// A segment doesn't know how many snippets it has. One that was rewritten before may have less than a quarter of
	// its numbers, and would then stay forever. So the tombstones of all segments are limited too, to a third of the
	// snippets that exist.
	row, err := w.db.Get(x.key(nil, rowTotal))
	if err != nil || row == nil {
		return 0, 0, err
	}
	total, err := parseCounts(row)
	if err != nil || int64(all) <= total.Snippets/3 {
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
	segment := &SegmentRecord{From: old[0].From, To: old[len(old)-1].To}
	out := w.newSegment(x, segment)
	var readers []*termReader
	defer func() {
		for _, r := range readers {
			r.stop()
		}
	}()
	for _, one := range old {
		lo, hi := x.segmentKey(nil, one.Id), x.segmentKey(nil, one.Id+1)
		r := &termReader{prefix: len(lo)}
		r.row, r.stop = iter.Pull2(v.All(ctx, lo, hi, &r.failed))
		readers = append(readers, r)
		if err := r.next(); err != nil {
			return err
		}
	}
	var groups []text.Group
	for {
		if err := ctx.Err(); err != nil {
			return err
		}
		// This is a k-way merge: find the smallest term of all readers, and then take its rows from each of them.
		var term string
		var found bool
		for _, r := range readers {
			if !r.ok {
				continue
			}
			if !found || r.term < term {
				term = r.term
				found = true
			}
		}
		if !found {
			break
		}
		groups = groups[:0]
		for _, r := range readers {
			for r.ok && r.term == term {
				if groups, err = r.take(groups); err != nil {
					return err
				}
			}
		}
		if err := out.writeTerm(term, withoutDeleted(join(groups), state.tombstones, at)); err != nil {
			return err
		}
		failpoint.Hit(failpoint.WordsMerge)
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

// join combines the groups of each owner. Their postings are already in order.
func join(groups []text.Group) []text.Group {
	slices.SortStableFunc(groups, func(a, b text.Group) int { return cmp.Compare(a.Owner, b.Owner) })
	joined := groups[:0]
	for _, g := range groups {
		if n := len(joined); n > 0 && joined[n-1].Owner == g.Owner {
			joined[n-1].Postings = append(joined[n-1].Postings, g.Postings...)
		} else {
			joined = append(joined, g)
		}
	}
	return joined
}

// termReader reads the rows of a segment in term order.
type termReader struct {
	row    func() (key, value []byte, ok bool)
	stop   func()
	failed error // of row
	prefix int   // length of the segment's key
	term   string
	value  []byte
	ok     bool
}

func (r *termReader) next() error {
	key, value, ok := r.row()
	r.ok = ok
	if !ok {
		return r.failed
	}
	term, _, found := bytes.Cut(key[r.prefix:], []byte{0})
	if !found || len(value) == 0 {
		return fmt.Errorf("textindex: read the row %x of a segment: %w", key, snippet.ErrCorrupt)
	}
	r.term = string(term)
	r.value = value[1:] // without the flag of segmentWriter
	return nil
}

// take appends the groups of the current row, and reads the next row.
func (r *termReader) take(groups []text.Group) ([]text.Group, error) {
	groups, err := text.DecodeGroups(r.value, groups)
	if err != nil {
		return groups, errors.Join(err, snippet.ErrCorrupt)
	}
	return groups, r.next()
}
