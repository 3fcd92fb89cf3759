package textindex

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/snipdb/snipdb/storage/failpoint"
	"github.com/snipdb/snipdb/storage/internal/portable"
	"github.com/snipdb/snipdb/storage/snippet"
	"github.com/snipdb/snipdb/storage/text"
)

const (
	// deltaSnippets is the size at which a delta becomes a segment. Merging such segments twice,
	// eight at a time, results in maxSegmentSnippets.
	deltaSnippets = 1 << 14
	// deltaBytes limits the deltas of all collections together, because a restart has to index their texts again. Above
	// the limit, the largest deltas are flushed.
	deltaBytes = 64 << 20
	// mergeSegments is how many segments of similar size are merged into one.
	mergeSegments = 8
	// maxSegmentSnippets limits a segment, because a search needs 8 bytes for each of its
	// snippets.
	maxSegmentSnippets = 1 << 20
	// segmentBatchBytes is how much of a segment is written at once, while commits wait.
	segmentBatchBytes = 1 << 20
	// retryAfter is when flushes, merges and rebuilds are tried again after one has failed.
	retryAfter = time.Minute
)

// full reports whether a delta must be written. There are several deltas only if a flush has begun and not ended.
func (w *Indexes) full(x *Index) bool {
	deltas := x.state.Load().deltas
	last := deltas[len(deltas)-1]
	return len(deltas) > 1 || last.Snippets() >= w.segmentSnippets
}

// Open loads the indexes, and starts the goroutine that writes segments.
func Open(db Database, o Options) (*Indexes, error) {
	ctx, stop := context.WithCancel(context.Background())
	w := &Indexes{
		db:                  db,
		log:                 o.Log,
		colls:               map[uint32]*collectionIndexes{},
		segmentSnippets:     int(failpoint.Value(failpoint.WordsSnippets, int64(cmp.Or(o.SegmentSnippets, deltaSnippets)))),
		deltaBytes:          cmp.Or(o.DeltaBytes, deltaBytes),
		work:                make(chan struct{}, 1),
		stop:                stop,
		done:                make(chan struct{}),
		postings:            newPostingsCache(o.CacheBytes - o.CacheBytes/signatureShare),
		signatureRequests:   make(chan signatureRequest, 1024),
		signatureLimit:      o.CacheBytes / signatureShare,
		ownerFilterRequests: make(chan ownerFilterRequest, 256),
		ownerRequests:       make(chan ownerOfIndex, 256),
		vocabularyRequests:  make(chan *Index, 256),
		singlesRequests:     make(chan *Index, 256),
		purgeRequests:       make(chan purgeRequest),
		vocabularyLimit:     o.CacheBytes / vocabularyShare,
	}
	w.smallOwners = newOwnerCache(w.postings)
	w.reindexesTitles.Store(o.ReindexesTitles)
	if err := w.load(); err != nil {
		stop()
		return nil, err
	}
	go w.run(ctx)
	w.wake()
	return w, nil
}

// Close ends the goroutine.
func (w *Indexes) Close() {
	w.stop()
	<-w.done
}

// load reads the index of each collection, and rebuilds the deltas.
func (w *Indexes) load() error {
	v, err := w.db.View()
	if err != nil {
		return err
	}
	defer v.Close()
	list, err := v.Collections()
	if err != nil {
		return err
	}
	for i := range list {
		if err := w.loadCollection(v, &list[i]); err != nil {
			return fmt.Errorf("textindex: load the index of collection %q: %w", list[i].Name, err)
		}
	}
	return w.sweep()
}

// sweep deletes the rows of deleted collections.
func (w *Indexes) sweep() error {
	v, err := w.db.View()
	if err != nil {
		return err
	}
	defer v.Close()
	for id := uint32(0); ; id++ {
		// Seek to the next collection that has rows.
		key, _, err := first(v, appendCollection(nil, id), nil)
		if err != nil || key == nil {
			return err
		}
		id = binary.BigEndian.Uint32(key)
		w.mu.RLock()
		alive := w.colls[id] != nil // new collections are here before they are in a view
		w.mu.RUnlock()
		if alive {
			continue
		}
		if err := w.deleteRows(appendCollection(nil, id), appendCollection(nil, id+1)); err != nil {
			return err
		}
	}
}

// first returns the first row with a key in [lo, hi). key is nil if there is none.
func first(r Reader, lo, hi []byte) (key, row []byte, err error) {
	for key, row = range r.Few(lo, hi, &err) {
		break
	}
	return key, row, err
}

func (w *Indexes) loadCollection(v View, c *snippet.Collection) error {
	own := &collectionIndexes{analyzer: string(c.Analyzer)}
	w.colls[c.ID] = own
	for build := uint32(0); ; build++ {
		// Find the next build.
		key, row, err := first(v, appendRowKey(nil, c.ID, build, 0), appendCollection(nil, c.ID+1))
		if err != nil || key == nil {
			return err
		}
		build = binary.BigEndian.Uint32(key[4:])
		// The record is the first row of a build, if the build has one.
		var r *WordsRecord
		if key[8] == rowRecord {
			if r, err = parseRecord(row); err != nil {
				w.logDamage(c, err)
			}
		}
		if !r.GetComplete() || own.current != nil {
			// This is left over from an interrupted rebuild, or its record is damaged. If no build remains, the
			// background goroutine builds a new index.
			if err := w.drop(c.ID, build); err != nil {
				return err
			}
			continue
		}
		own.current, err = w.loadIndex(v, c, build, r)
		if errors.Is(err, snippet.ErrCorrupt) {
			w.logDamage(c, err)
			own.current = nil
			err = w.drop(c.ID, build)
		}
		if err != nil {
			return err
		}
	}
}

// logDamage logs that an index must be rebuilt. No data is lost, because the index is derived from the texts.
func (w *Indexes) logDamage(c *snippet.Collection, err error) {
	w.log.Error("the text index of a collection is damaged and will be rebuilt", "collection", c.Name, "err", err)
}

// drop deletes the rows of an index that is no longer in use.
func (w *Indexes) drop(coll, build uint32) error {
	return w.deleteRows(appendRowKey(nil, coll, build, 0), appendRowKey(nil, coll, build+1, 0))
}

// deleteRows deletes the rows of the text index with keys in [lo, hi).
func (w *Indexes) deleteRows(lo, hi []byte) error {
	rows := w.db.NewRows()
	rows.DeleteRange(lo, hi)
	return rows.Write()
}

// loadIndex reads a complete index, and the texts that are in no segment.
func (w *Indexes) loadIndex(v View, c *snippet.Collection, build uint32, r *WordsRecord) (*Index, error) {
	x, err := newIndex(c.ID, build, r.Analyzer, r.Covered)
	if err != nil {
		return nil, err
	}
	x.version = r.Version
	state := x.state.Load()
	state.segments = r.Segments
	for _, segment := range r.Segments {
		x.segments = max(x.segments, segment.Id)
	}
	row, err := v.Get(x.key(nil, rowTotal))
	if err != nil {
		return nil, err
	}
	if row != nil {
		if x.total, err = parseCounts(row); err != nil {
			return nil, err
		}
		x.owners = x.total.number
	}
	old, err := v.Get(x.key(nil, rowOldTitles))
	if err != nil {
		return nil, err
	}
	x.oldTitles.Store(old != nil)
	mark := func(number, position uint64) { state.tombstones.Mark(number, position) }
	if err := x.eachTombstone(v, 0, math.MaxUint64, mark); err != nil {
		return nil, err
	}
	if err := w.dropSegments(v, x, r.Segments); err != nil {
		return nil, err
	}
	numberOf := func(o snippet.Owner) (uint32, error) {
		row, err := v.Get(x.ownerKey(nil, o))
		if err != nil {
			return 0, err
		}
		counts, err := parseCounts(row)
		if err != nil {
			return 0, fmt.Errorf("textindex: owner %v has texts and no number: %w", o, err)
		}
		return counts.number, nil
	}
	return x, x.texts(context.Background(), v, r.Covered, math.MaxUint64, numberOf,
		func(t *Text, owner uint32, tokens text.Tokens) error {
			state.deltas[0].Add(t.Number, owner, tokens)
			return nil
		})
}

// eachTombstone calls fn for the stored tombstones with numbers in [from, to).
func (x *Index) eachTombstone(r Reader, from, to uint64, fn func(number, position uint64)) error {
	lo, hi := x.tombstoneKey(nil, from), x.tombstoneKey(nil, to)
	var err error
	for key, row := range r.All(context.Background(), lo, hi, &err) {
		if len(row) != 8 {
			return fmt.Errorf("textindex: read a tombstone: %d bytes: %w", len(row), snippet.ErrCorrupt)
		}
		fn(binary.BigEndian.Uint64(key[len(key)-8:]), binary.BigEndian.Uint64(row))
	}
	return err
}

// dropSegments deletes the rows of segments that the index doesn't use, which a crash may leave.
func (w *Indexes) dropSegments(v View, x *Index, live []*SegmentRecord) error {
	ids := []uint32{0}
	for _, segment := range live {
		ids = append(ids, segment.Id)
	}
	slices.Sort(ids)
	ids = append(ids, math.MaxUint32)
	// Look into each gap between the live ids. Range deletions slow down reads, so only a gap with rows gets one.
	for i := 1; i < len(ids); i++ {
		lo, hi := x.segmentKey(nil, ids[i-1]+1), x.segmentKey(nil, ids[i])
		if bytes.Compare(lo, hi) >= 0 {
			continue
		}
		found, _, err := first(v, lo, hi)
		if err == nil && found != nil {
			err = w.deleteRows(lo, hi)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// texts calls fn with the tokens of each text with a number in [from, to), in order. It calls numberOf once for each
// owner.
func (x *Index) texts(
	ctx context.Context, v View, from, to uint64, numberOf func(snippet.Owner) (uint32, error),
	fn func(t *Text, owner uint32, tokens text.Tokens) error,
) error {
	analyzer, err := text.New(x.name)
	if err != nil {
		return err
	}
	numbers := map[snippet.Owner]uint32{}
	var buf []byte
	for t := range v.Texts(ctx, x.coll, from, to, &err) {
		owner, ok := numbers[t.Owner]
		if !ok {
			if owner, err = numberOf(t.Owner); err != nil {
				return err
			}
			numbers[t.Owner] = owner
		}
		var tokens text.Tokens
		buf, tokens = analyzer.AppendTokens(buf[:0], t.Title, t.Content)
		if err := fn(t, owner, tokens); err != nil {
			return err
		}
	}
	return err
}

// run is the background goroutine. It ends when the database is closed.
func (w *Indexes) run(ctx context.Context) {
	defer close(w.done)
	var retry <-chan time.Time // nil unless maintain has failed
	// A signal on work and a purge are followed by maintain. The other requests only fill caches, so they skip it, and
	// their failure is only logged.
	for {
		select {
		case <-ctx.Done():
			return
		case <-w.work:
		case <-retry:
		case request := <-w.purgeRequests:
			w.servePurge(ctx, request)
		case request := <-w.signatureRequests:
			if err := w.buildSignatureBlock(ctx, request); err != nil && ctx.Err() == nil {
				w.log.Error("phrase searches stay slow: the texts for their signatures can't be read", "err", err)
			}
			continue
		case request := <-w.ownerFilterRequests:
			if err := w.buildOwnerFilter(ctx, request); err != nil && ctx.Err() == nil {
				w.log.Error("searches within owners stay slow: a segment of the text index can't be read", "err", err)
			}
			continue
		case request := <-w.ownerRequests:
			if err := w.loadOwner(ctx, request); err != nil && ctx.Err() == nil {
				w.log.Error("searches within an owner stay slow: its texts can't be read", "err", err)
			}
			continue
		case x := <-w.singlesRequests:
			if err := w.checkSingles(ctx, x); err != nil && ctx.Err() == nil {
				w.log.Error("hybrid searches stay slower: the snippets of a collection can't be listed", "err", err)
			}
			continue
		case x := <-w.vocabularyRequests:
			if err := w.preloadVocabulary(ctx, x); err != nil && ctx.Err() == nil {
				w.log.Error("can't load the words of a text index after the start; the first search will", "err", err)
			}
			continue
		}
		retry = nil
		if err := w.maintain(ctx); err != nil && ctx.Err() == nil {
			// Searches still work with what is in memory. If RocksDB can't write at all, the state
			// machine will notice and stop the process.
			w.log.Error("the text index can't be written; it will be retried", "err", err)
			retry = time.After(retryAfter)
		}
	}
}

// maintain flushes full deltas, merges segments, rebuilds indexes and deletes obsolete rows, until nothing is left to
// do.
func (w *Indexes) maintain(ctx context.Context) error {
	for again := true; again; {
		if err := w.flushFull(ctx); err != nil {
			return err
		}
		again = false
		w.mu.RLock()
		list := maps.Clone(w.colls)
		w.mu.RUnlock()
		for id, c := range list {
			did, err := w.maintainCollection(ctx, id, c)
			if err != nil {
				return err
			}
			again = again || did
		}
	}
	w.mu.Lock()
	dropped := w.dropped
	w.dropped = false
	w.mu.Unlock()
	if dropped {
		return w.sweep()
	}
	return nil
}

func (w *Indexes) maintainCollection(ctx context.Context, id uint32, c *collectionIndexes) (did bool, err error) {
	w.mu.RLock()
	x := c.current
	wanted := c.analyzer
	alive := w.colls[id] == c // maintain works on a copy of the map
	damaged := c.damaged
	rebuildAfter := c.rebuildAfter
	w.mu.RUnlock()
	switch {
	case !alive:
		return false, nil
	case w.outdated(x, wanted) || damaged:
		if time.Now().Before(rebuildAfter) {
			return false, nil
		}
		err = w.rebuild(ctx, id, c, wanted)
		w.noteRebuild(c, err)
	default:
		from, to := w.mergeable(x)
		if from == to {
			from, to, err = w.rewritable(x)
		}
		if from == to {
			return false, err
		}
		err = w.merge(ctx, x, from, to)
	}
	return true, err
}

// flush writes the oldest delta as a segment. The delta ends between two commits, so the segment
// has nothing that a crash could undo.
func (w *Indexes) flush(ctx context.Context, x *Index) error {
	at, release := w.db.Hold()
	x.mu.Lock()
	state := x.state.Load()
	if len(state.deltas) == 1 {
		// Freeze the delta: later commits add to a new one, and searches read both until the segment is installed.
		// If there are two already, an earlier flush has failed after this step.
		delta := state.deltas[0]
		next := *state
		next.deltas = []*text.Delta{delta, text.NewDelta(delta.First + uint64(delta.Snippets()))}
		w.swap(x, &next)
	}
	delta := x.state.Load().deltas[0]
	x.mu.Unlock()
	release()
	segment := &SegmentRecord{From: delta.First, To: delta.First + uint64(delta.Snippets())}
	out := w.newSegment(x, segment)
	removed := x.state.Load().tombstones
	err := delta.Each(func(term string, groups []text.Group) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		return out.writeTerm(term, withoutDeleted(groups, removed, at))
	})
	if err != nil {
		return err
	}
	w.keepSignatures(x, delta.Signatures())
	x.keepVocabularyOfFlush(delta, segment)
	return w.install(x, out, at, func(s *indexState) {
		s.deltas = s.deltas[1:]
		if segment.Bytes > 0 { // otherwise all its snippets were deleted
			s.segments = append(slices.Clone(s.segments), segment)
		}
	})
}

// flushFull writes all full deltas, and also the largest others if all together take too much
// memory.
func (w *Indexes) flushFull(ctx context.Context) error {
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
	if total > w.deltaBytes {
		// Go down to half the limit, so that the next commits don't exceed it again at once.
		slices.SortFunc(others, func(a, b sized) int { return cmp.Compare(b.bytes, a.bytes) })
		for ; total > w.deltaBytes/2; others = others[1:] {
			full = append(full, others[0])
			total -= others[0].bytes
		}
	}
	w.totalDeltaBytes.Add(int64(total) - counted) // Store would lose what a commit has added meanwhile
	for _, x := range full {
		if err := w.flush(ctx, x.Index); err != nil {
			return err
		}
	}
	return nil
}

// withoutDeleted drops the postings of snippets that are deleted at a position.
func withoutDeleted(groups []text.Group, removed *text.Tombstones, at uint64) []text.Group {
	kept := groups[:0]
	for _, g := range groups {
		g.Postings = slices.DeleteFunc(g.Postings, func(p text.Posting) bool { return removed.Has(p.Number, at) })
		if len(g.Postings) > 0 {
			kept = append(kept, g)
		}
	}
	return kept
}

// install makes a written segment part of the index: first in the stored record, which a restart reads, and then in the
// state for new searches (W2). It drops the segment's tombstones up to position at, whose snippets the segment doesn't
// contain.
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
	err = x.eachTombstone(v, out.record.From, out.record.To, func(number, position uint64) {
		if position <= at {
			rows.Delete(x.tombstoneKey(nil, number))
		}
	})
	if err != nil {
		return err
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	next := *x.state.Load()
	change(&next)
	next.tombstones = next.tombstones.Without(out.record.From, out.record.To, at)
	if err := x.putRecord(rows, &next, !x.building.Load()); err != nil {
		return err
	}
	if err := rows.Write(); err != nil {
		return err
	}
	failpoint.Hit(failpoint.WordsInstalled)
	w.swap(x, &next)
	if out.record.Bytes > 0 { // otherwise the segment isn't in the state
		w.requestSegmentSignatures(x, out.record)
	}
	x.signatures.dropUnused(&next)
	x.dropStaleVocabulary(&next)
	return nil
}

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

// segmentWriter writes the rows of a segment. The key of a term's last row depends only on the term. Most terms have a
// single row, which a search can therefore read with a point lookup. The first byte of the last row's value says
// whether the term has other rows.
type segmentWriter struct {
	x      *Index
	record *SegmentRecord
	rows   Rows
	key    []byte
	err    error
}

func (w *Indexes) newSegment(x *Index, record *SegmentRecord) *segmentWriter {
	x.segments++
	record.Id = x.segments
	return &segmentWriter{x: x, record: record, rows: w.db.NewRows()}
}

// chunkKeySuffix is the length of what follows the term in the key of a row with postings.
const chunkKeySuffix = 1 + 4 + 8

// appendChunkKey appends the key of a row with postings.
func (x *Index) appendChunkKey(dst []byte, segment uint32, term string, owner uint32, number uint64) []byte {
	dst = append(append(x.segmentKey(dst, segment), term...), 0)
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint32(dst, owner), number)
}

func (out *segmentWriter) writeTerm(term string, groups []text.Group) error {
	// The last chunk gets a special key, so each chunk waits until it is known whether another one follows.
	var waiting text.Chunk
	var flag byte // 1 if the term has several rows
	text.EncodeChunks(groups, func(c text.Chunk) {
		if waiting.Value != nil {
			out.put(term, waiting.LastOwner, waiting.LastNumber, 0, waiting.Value)
			flag = 1
		}
		waiting = c
		waiting.Value = bytes.Clone(c.Value)
	})
	if waiting.Value != nil {
		out.put(term, math.MaxUint32, math.MaxUint64, flag, waiting.Value)
	}
	return out.err
}

func (out *segmentWriter) put(term string, owner uint32, number uint64, flag byte, value []byte) {
	out.key = out.x.appendChunkKey(out.key[:0], out.record.Id, term, owner, number)
	out.rows.Put(out.key, []byte{flag}, value)
	out.record.Bytes += uint64(len(out.key) + len(value))
	if out.rows.Len() >= segmentBatchBytes {
		out.flush()
	}
}

func (out *segmentWriter) flush() {
	if out.err == nil {
		out.err = out.rows.Write()
	}
}

func (out *segmentWriter) close() error {
	out.flush()
	return out.err
}
