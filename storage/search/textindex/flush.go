package textindex

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/snipdb/snipdb/storage/failpoint"
	"github.com/snipdb/snipdb/storage/search/text"
)

const (
	// deltaSnippets is the size at which a delta usually becomes a segment.
	deltaSnippets = 1 << 14
	// In a burst of writes, a delta may grow to burstDeltaSnippets. That leaves fewer segments to merge, and snippets
	// that are soon replaced are never written to a segment. But a large delta slows down searches and restarts. So a
	// delta above the usual size is flushed as soon as a search reads it, or after maxBurstTime.
	burstDeltaSnippets = 1 << 16
	maxBurstTime       = 2 * time.Minute
	// MaxDeltaBytes limits the deltas of all collections together, because a restart has to index their texts again.
	// Above the limit, the largest deltas are flushed.
	MaxDeltaBytes = 64 << 20
)

// full reports whether an index has a delta that must be flushed. An index with several deltas always does, because it
// has an unfinished flush.
func (w *Indexes) full(x *Index) bool {
	deltas := x.state.Load().deltas
	last := deltas[len(deltas)-1]
	snippets := last.Snippets()
	switch {
	case len(deltas) > 1 || snippets >= w.burstSnippets:
		return true
	case snippets < w.segmentSnippets:
		return false
	}
	return x.searches.within(recentSearchTime) || last.burstEnded(w.work)
}

// burstEnded reports whether maxBurstTime has passed since the first call for this delta. The first call also sets a
// timer that wakes the background goroutine at that deadline, because no further commit may come to wake it.
func (d *delta) burstEnded(work chan<- struct{}) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.burstEnd.IsZero() {
		d.burstEnd = time.Now().Add(maxBurstTime)
		time.AfterFunc(maxBurstTime, func() { trySend(work, struct{}{}) }) // harmless after a flush or Close
	}
	return !time.Now().Before(d.burstEnd)
}

// flush writes the oldest delta as a segment. It freezes the delta between two commits, so the segment has only
// committed texts, which a crash can't undo.
func (w *Indexes) flush(ctx context.Context, x *Index) error {
	at, release := w.db.Hold()
	x.mu.Lock()
	state := x.state.Load()
	if len(state.deltas) == 1 {
		// Freeze the delta: later commits add to a new one, and searches read both until the segment is installed.
		// If there are two already, an earlier flush has failed after this step.
		frozen := state.deltas[0]
		next := *state
		next.deltas = []*delta{frozen, newDelta(frozen.First + uint64(frozen.Snippets()))}
		w.swap(x, &next)
	}
	delta := x.state.Load().deltas[0]
	x.mu.Unlock()
	release()
	w.invert(delta, state.tombstones, at)
	out := w.newSegment(x, delta.First, delta.First+uint64(delta.Snippets()))
	segment := out.segment
	deleted := deletedIn(segment, x.state.Load().tombstones, at)
	err := delta.Each(func(term string, groups []text.Group) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		return out.writeTerm(term, deleted.dropFrom(groups))
	})
	if err != nil {
		return err
	}
	w.keepSignatures(x, delta.Signatures())
	x.keepVocabularyOfFlush(delta.Delta, segment)
	return w.install(x, out, at, func(s *indexState) {
		s.deltas = slices.Clone(s.deltas[1:]) // the old array would keep the flushed delta in memory
		if segment.Bytes > 0 {                // otherwise all its snippets were deleted
			s.segments = append(slices.Clone(s.segments), segment)
		}
	})
}

// flushFull flushes all full deltas. If the remaining deltas together exceed the memory limit, it also flushes the
// largest of them.
func (w *Indexes) flushFull(ctx context.Context) error {
	if w.totalDeltaBytes.Load() > w.deltaLimit.Load() {
		// The sizes of backlogs tend to be overestimated, so the deltas may fit the limit once they are inverted.
		w.invertAll()
	}
	type sized struct {
		*Index
		bytes int
	}
	var full, others []sized
	total := 0 // the size of the deltas that stay in memory
	counted := w.totalDeltaBytes.Load()
	w.mu.RLock()
	for _, c := range w.colls {
		for _, x := range c.all() {
			one := sized{x, 0}
			for _, delta := range x.state.Load().deltas {
				one.bytes += delta.Bytes()
			}
			if w.full(x) {
				full = append(full, one)
			} else {
				others = append(others, one)
				total += one.bytes
			}
		}
	}
	w.mu.RUnlock()
	if limit := int(w.deltaLimit.Load()); total > limit {
		// Go down to half the limit, so that the next commits don't exceed it again at once.
		slices.SortFunc(others, func(a, b sized) int { return cmp.Compare(b.bytes, a.bytes) })
		for ; total > limit/2; others = others[1:] {
			full = append(full, others[0])
			total -= others[0].bytes
		}
	}
	for _, x := range full {
		w.flushingBytes.Add(int64(x.bytes))
	}
	defer w.flushingBytes.Store(0)
	w.totalDeltaBytes.Add(int64(total) - counted) // Store would lose what a commit has added meanwhile
	if len(full) > 0 {
		w.signatureBytes(false) // for keepSignatures; one count serves all flushes, because it visits every collection
	}
	for _, x := range full {
		if err := w.flush(ctx, x.Index); err != nil {
			return err
		}
	}
	return nil
}

// Overflow returns by how many bytes the deltas exceed their usual size, which is their limit plus as much again that
// is being flushed. It is above 0 after a large commit, and while commits outrun the flushes.
func (w *Indexes) Overflow() int64 {
	return max(w.totalDeltaBytes.Load()+w.flushingBytes.Load()-2*w.deltaLimit.Load(), 0)
}

// deletedSnippets are the snippets that a new segment leaves out, because they were deleted up to the Raft index at.
type deletedSnippets struct {
	tombstones *text.Tombstones // nil if the segment has none
	at         uint64
}

func deletedIn(s *Segment, tombstones *text.Tombstones, at uint64) deletedSnippets {
	if tombstones.Count(s.From, s.To) == 0 {
		return deletedSnippets{}
	}
	return deletedSnippets{tombstones, at}
}

// dropFrom removes the postings of the deleted snippets from groups, in place. A group may be left empty.
func (d deletedSnippets) dropFrom(groups []text.Group) []text.Group {
	if d.tombstones == nil {
		return groups
	}
	for i := range groups {
		kept := groups[i].Postings[:0]
		for _, p := range groups[i].Postings {
			if !d.tombstones.Has(p.Number, d.at) {
				kept = append(kept, p)
			}
		}
		groups[i].Postings = kept
	}
	return groups
}

// install makes a written segment part of the index: first in the stored record, which a restart reads, and then in the
// state for new searches (W2). The segment doesn't contain the snippets that were deleted up to the Raft index at, so
// install drops their tombstones.
func (w *Indexes) install(x *Index, out *segmentWriter, at uint64, change func(*indexState)) error {
	if err := out.close(); err != nil {
		return err
	}
	failpoint.Hit(failpoint.WordsSegment)
	v, err := w.db.View()
	if err != nil {
		return err
	}
	defer v.Close()
	rows := w.db.NewRows()
	if err := x.dropTombstones(v, rows, out.segment, at); err != nil {
		return err
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	next := *x.state.Load()
	change(&next)
	next.tombstones = next.tombstones.Without(out.segment.From, out.segment.To, at)
	if err := x.putRecord(rows, &next, !x.building.Load()); err != nil {
		return err
	}
	if err := rows.Write(); err != nil {
		return err
	}
	failpoint.Hit(failpoint.WordsInstalled)
	w.swap(x, &next)
	if out.segment.Bytes > 0 { // an empty segment isn't added to the state
		w.requestSegmentSignatures(x, out.segment)
	}
	x.signatures.dropUnused(&next)
	x.dropStaleVocabulary(&next)
	return nil
}
