package textindex

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/snipdb/snipdb/storage/failpoint"
	"github.com/snipdb/snipdb/storage/search/text"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Open loads the indexes, and starts the goroutine that writes segments.
func Open(db Database, o Options) (*Indexes, error) {
	ctx, stop := context.WithCancel(context.Background())
	chosenSnippets := int(failpoint.Value(failpoint.WordsSnippets, int64(o.SegmentSnippets)))
	w := &Indexes{
		db:                  db,
		hasRoom:             o.HasRoom,
		log:                 o.Log,
		colls:               map[uint32]*collectionIndexes{},
		analyzers:           map[string]*text.Analyzer{},
		largeOwnerSnippets:  cmp.Or(o.LargeOwnerSnippets, defaultLargeOwnerSnippets),
		segmentSnippets:     cmp.Or(chosenSnippets, deltaSnippets),
		burstSnippets:       cmp.Or(chosenSnippets, burstDeltaSnippets),
		work:                make(chan struct{}, 1),
		sweepWork:           make(chan struct{}, 1),
		stop:                stop,
		done:                make(chan struct{}),
		postings:            newPostingsCache(o.CacheBytes - o.CacheBytes/signatureShare),
		signatureRequests:   make(chan signatureRequest, 1024),
		ownerFilterRequests: make(chan segmentRequest, 256),
		dictionaryRequests:  make(chan segmentRequest, 256),
		ownerRequests:       make(chan ownerOfIndex, 256),
		vocabularyRequests:  make(chan *Index, 256),
		singlesRequests:     make(chan *Index, 256),
		purgeRequests:       make(chan purgeRequest),
	}
	w.storeLimits(Limits{CacheBytes: o.CacheBytes, DeltaBytes: int64(cmp.Or(o.DeltaBytes, MaxDeltaBytes))})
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

// Close stops the background goroutine.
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
	return w.sweep(0, math.MaxUint32)
}

// sweep deletes the rows of the deleted collections with ids in [from, to).
func (w *Indexes) sweep(from, to uint32) error {
	v, err := w.db.View()
	if err != nil {
		return err
	}
	defer v.Close()
	for id := from; id < to; id++ {
		// Seek to the next collection that has rows.
		key, _, err := first(v, appendCollection(nil, id), appendCollection(nil, to))
		if err != nil || key == nil {
			return err
		}
		id = binary.BigEndian.Uint32(key)
		w.mu.RLock()
		alive := w.colls[id] != nil // a new collection is in w.colls before any view has its rows
		w.mu.RUnlock()
		if alive {
			continue
		}
		if err := w.deleteRows(appendCollection(nil, id), appendCollection(nil, id+1)); err != nil {
			return err
		}
	}
	return nil
}

// first returns the first row with a key in [lo, hi). key is nil if there is none.
func first(r Reader, lo, hi []byte) (key, row []byte, err error) {
	for key, row = range r.Few(lo, hi, &err) {
		break
	}
	return key, row, err
}

func (w *Indexes) loadCollection(v View, c *snippet.Collection) error {
	own := &collectionIndexes{name: c.Name, analyzer: string(c.Analyzer)}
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
			// This build is left over from an interrupted rebuild, or its record is damaged. If no build remains, the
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
	x, err := w.newIndex(c.ID, build, r.Analyzer, r.Covered)
	if err != nil {
		return nil, err
	}
	x.version = r.Version
	state := x.state.Load()
	for _, record := range r.Segments {
		segment, err := x.openSegment(v, record)
		if err != nil {
			return nil, err
		}
		state.segments = append(state.segments, segment)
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
	if err := x.loadTombstones(v, state.tombstones); err != nil {
		return nil, err
	}
	if err := w.dropSegments(v, x, state.segments); err != nil {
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

// dropSegments deletes the rows of segments that the index doesn't use, which a crash may leave.
func (w *Indexes) dropSegments(v View, x *Index, live []*Segment) error {
	ids := []uint32{0}
	for _, segment := range live {
		ids = append(ids, segment.Id)
	}
	slices.Sort(ids)
	ids = append(ids, math.MaxUint32)
	// Check each gap between the ids of the live segments. Range deletions slow down reads, so a gap is
	// deleted only if it has rows.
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
