package textindex

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/snipdb/snipdb/storage/search/text"
	"github.com/snipdb/snipdb/storage/snippet"
)

const (
	// ownersAtOnce is how many owners' counts are written at once, while commits wait.
	ownersAtOnce = 500
	// maxRebuildPause bounds the pause after a failed rebuild, which begins at retryAfter.
	maxRebuildPause = 16 * time.Minute
	// maxPointDeletes is the number of rows up to which a rebuild deletes an index row by row.
	maxPointDeletes = 256
)

// rebuild creates a new text index for a collection, because the analyzer changed or because there is no usable index.
// Searches use the old index until the new index is complete. Commits update both indexes from the moment at which the
// rebuild opens its view, so the rebuild must add exactly the texts of that view.
func (w *Indexes) rebuild(ctx context.Context, id uint32, c *collectionIndexes, analyzer string) error {
	r, err := w.newRebuild(ctx, id, c, analyzer)
	if err != nil || r == nil {
		return err
	}
	defer r.view.Close()
	w.log.Info("rebuilding the text index of a collection", "collection", r.collection.Name,
		"analyzer", analyzer, "snippets", r.collection.Snippets)
	err = r.run()
	w.mu.Lock()
	c.building = nil
	c.damaged = c.damaged || err != nil // newRebuild has reset it, and the next attempt needs a reason
	old := c.current
	if err == nil && w.colls[id] == c {
		c.current = r.x
		w.swaps.Add(1)
		w.smallOwners.dropCollection(id)
	}
	w.mu.Unlock()
	if err != nil {
		return fmt.Errorf("textindex: rebuild the text index of collection %q: %w", r.collection.Name, err)
	}
	w.log.Info("the text index of a collection is rebuilt",
		"collection", r.collection.Name, "analyzer", analyzer)
	if old == nil {
		return nil
	}
	// A commit that began before the swap still writes to the old index, so wait for its end.
	_, release := w.db.Hold()
	release()
	return w.dropBuild(id, old.build)
}

// dropBuild is drop without a range deletion, if the index is small. After each range deletion, RocksDB's next read
// sorts all those in the memtable again, so rebuilding many small indexes would take quadratic time.
func (w *Indexes) dropBuild(coll, build uint32) error {
	v, err := w.db.View()
	if err != nil {
		return err
	}
	defer v.Close()
	var keys [][]byte
	for key := range v.Few(appendRowKey(nil, coll, build, 0), appendRowKey(nil, coll, build+1, 0), &err) {
		keys = append(keys, bytes.Clone(key))
		if len(keys) > maxPointDeletes {
			break
		}
	}
	if err != nil || len(keys) > maxPointDeletes { // a range deletion also removes rows that can't be read
		return w.drop(coll, build)
	}
	rows := w.db.NewRows()
	for _, key := range keys {
		rows.Delete(key)
	}
	return rows.Write()
}

// noteRebuild backs off exponentially while a collection's rebuilds fail. Commits keep waking the background goroutine,
// which would otherwise read all texts again and again, and do nothing for the other collections.
func (w *Indexes) noteRebuild(c *collectionIndexes, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err == nil {
		c.rebuildPause = 0
		return
	}
	c.rebuildPause = min(max(2*c.rebuildPause, retryAfter), maxRebuildPause)
	c.rebuildAfter = time.Now().Add(c.rebuildPause)
	time.AfterFunc(c.rebuildPause, w.wake) // harmless after Close
}

// Indexing returns the progress of rebuilding a collection's index, or nil if it is complete.
func (w *Indexes) Indexing(c *snippet.Collection) *snippet.Indexing {
	w.mu.RLock()
	defer w.mu.RUnlock()
	own := w.colls[c.ID]
	if own == nil || !w.outdated(own.current, string(c.Analyzer)) {
		return nil
	}
	now := &snippet.Indexing{}
	if own.current != nil {
		now.Analyzer = snippet.Analyzer(own.current.name)
	}
	if x := own.building; x != nil && x.name == string(c.Analyzer) && x.old > 0 {
		now.Done = float64(x.done.Load()) / float64(x.old)
	}
	return now
}

// rebuildRun holds the state of one call of rebuild.
type rebuildRun struct {
	*Indexes
	ctx        context.Context // a rebuildRun lives for one call
	x, old     *Index          // old may be nil
	view       View
	collection *snippet.Collection
	owners     map[snippet.Owner]*Counts
}

// newRebuild starts a new index, which commits update from now on, and opens a view of the texts committed so far. It
// returns nil if the collection was deleted.
func (w *Indexes) newRebuild(
	ctx context.Context, id uint32, c *collectionIndexes, analyzer string,
) (*rebuildRun, error) {
	_, release := w.db.Hold()
	defer release()
	v, err := w.db.View()
	if err != nil {
		return nil, err
	}
	collection, err := v.Collection(c.name)
	isDeleted := collection == nil || collection.ID != id // a new collection may have taken the name
	if err != nil || isDeleted {
		v.Close()
		return nil, err
	}
	build := uint32(1)
	if c.current != nil {
		build = c.current.build + 1
	}
	x, err := w.newIndex(id, build, analyzer, collection.NextSnippet)
	if err == nil {
		err = w.dropBuild(id, build) // of an interrupted rebuild
	}
	if err != nil {
		v.Close()
		return nil, err
	}
	x.building.Store(true)
	x.old = collection.NextSnippet
	w.mu.Lock()
	c.building, c.damaged = x, false
	w.mu.Unlock()
	return &rebuildRun{Indexes: w, ctx: ctx, x: x, old: c.current, view: v, collection: collection,
		owners: map[snippet.Owner]*Counts{}}, nil
}

func (r *rebuildRun) run() error {
	var delta *text.Delta
	write := func() error {
		if delta == nil {
			return nil
		}
		full := delta
		delta = nil
		return r.segment(full)
	}
	err := r.texts(func(number uint64, owner uint32, tokens text.Tokens) error {
		r.pollVocabularyRequests(r.ctx)
		// Between two texts there may be millions of unused numbers.
		maxBytes := int(r.deltaLimit.Load())
		if delta != nil && (number-delta.First >= uint64(r.segmentSnippets) || delta.Bytes() >= maxBytes) {
			if err := write(); err != nil {
				return err
			}
			if err := r.flushFull(r.ctx); err != nil {
				return err
			}
		}
		if delta == nil {
			delta = text.NewDelta(number)
		}
		delta.Add(number, owner, tokens)
		return nil
	})
	if err != nil {
		return err
	}
	if err := write(); err != nil {
		return err
	}
	if err := r.countVectors(); err != nil {
		return err
	}
	return r.finish()
}

// texts calls fn with the tokens of each text of the view, and adds the text to its owner's counts.
func (r *rebuildRun) texts(fn func(number uint64, owner uint32, tokens text.Tokens) error) error {
	count := func(t *Text, owner uint32, tokens text.Tokens) error {
		r.owners[t.Owner].add(Counts{Snippets: 1, tokens: int64(tokens.Count)})
		r.x.done.Store(t.Number + 1)
		return fn(t.Number, owner, tokens)
	}
	return r.x.texts(r.ctx, r.view, 0, r.collection.NextSnippet, r.number, count)
}

// number returns an owner's number in the new index. Commits also assign numbers.
func (r *rebuildRun) number(o snippet.Owner) (uint32, error) {
	if counts := r.owners[o]; counts != nil {
		return counts.number, nil
	}
	_, release := r.db.Hold()
	defer release()
	key := r.x.ownerKey(nil, o)
	row, err := r.db.Get(key)
	if err != nil {
		return 0, err
	}
	var counts Counts
	if row != nil {
		if counts, err = parseCounts(row); err != nil {
			return 0, err
		}
	} else {
		r.x.owners++
		counts.number = r.x.owners
		rows := r.db.NewRows()
		rows.Put(key, nil, counts.append(nil))
		if err := rows.Write(); err != nil {
			return 0, err
		}
	}
	r.owners[o] = &Counts{number: counts.number}
	return counts.number, nil
}

// segment writes a delta of old texts as a segment.
func (r *rebuildRun) segment(delta *text.Delta) error {
	out := r.newSegment(r.x, delta.First, delta.First+uint64(delta.Snippets()))
	err := delta.Each(func(term string, groups []text.Group) error {
		if err := r.ctx.Err(); err != nil {
			return err
		}
		return out.writeTerm(term, groups)
	})
	if err != nil {
		return err
	}
	// The segment still has the snippets that were removed after the view.
	return r.install(r.x, out, r.view.Index(), func(s *indexState) {
		s.segments = append(slices.Clone(s.segments), out.segment)
		slices.SortFunc(s.segments, func(a, b *Segment) int { return cmp.Compare(a.From, b.From) })
	})
}

// countVectors counts each owner's vectors in the view.
func (r *rebuildRun) countVectors() error {
	var err error
	for o := range r.view.VectorOwners(r.ctx, r.x.coll, &err) {
		counts := r.owners[o]
		if counts == nil {
			return fmt.Errorf("owner %v has a vector and no text: %w", o, snippet.ErrCorrupt)
		}
		counts.Embedded++
	}
	return err
}

// finish adds the view's counts to those of later commits, and marks the index as complete. The same write removes the
// record of the old index, so after a crash there is exactly one index, with all commits.
func (r *rebuildRun) finish() error {
	for owners := range slices.Chunk(slices.Collect(maps.Keys(r.owners)), ownersAtOnce) {
		if err := r.addCounts(owners); err != nil {
			return err
		}
	}
	at, release := r.db.Hold()
	defer release()
	r.x.rebuiltAt = at
	r.x.mu.Lock()
	defer r.x.mu.Unlock()
	rows := r.db.NewRows()
	if err := r.x.putRecord(rows, r.x.state.Load(), true); err != nil {
		return err
	}
	if r.old != nil {
		rows.Delete(r.old.key(nil, rowRecord))
	}
	if err := rows.Write(); err != nil {
		return err
	}
	r.x.building.Store(false)
	return nil
}

func (r *rebuildRun) addCounts(owners []snippet.Owner) error {
	_, release := r.db.Hold()
	defer release()
	rows := r.db.NewRows()
	for _, o := range owners {
		key := r.x.ownerKey(nil, o)
		row, err := r.db.Get(key)
		if err != nil {
			return err
		}
		counts, err := parseCounts(row)
		if err != nil {
			return err
		}
		counts.add(*r.owners[o])
		r.x.total.add(*r.owners[o])
		rows.Put(key, nil, counts.append(nil))
	}
	total := r.x.total
	total.number = r.x.owners
	rows.Put(r.x.key(nil, rowTotal), nil, total.append(nil))
	return rows.Write()
}
