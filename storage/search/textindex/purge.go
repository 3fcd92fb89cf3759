package textindex

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"
)

// purgeRequest asks the background goroutine to run purge, and to send the result to done.
type purgeRequest struct {
	ctx  context.Context
	done chan error
}

// Purge deletes the rows that name something deleted before the call: the terms of deleted snippets, and the owners
// that have no snippets left. The rows stay in RocksDB's files until they are compacted.
func (w *Indexes) Purge(ctx context.Context) error {
	request := purgeRequest{ctx, make(chan error, 1)}
	select {
	case w.purgeRequests <- request:
		return <-request.done
	case <-w.done:
		return errors.New("textindex: purge: the index is closed")
	case <-ctx.Done():
		return ctx.Err()
	}
}

// servePurge runs a request in the background goroutine, until either context ends.
func (w *Indexes) servePurge(ctx context.Context, request purgeRequest) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(request.ctx, cancel)()
	if err := w.purge(ctx); err != nil {
		request.done <- fmt.Errorf("textindex: purge: %w", err)
	}
	close(request.done)
}

func (w *Indexes) purge(ctx context.Context) error {
	// An index that is due to be rebuilt may have terms without tombstones, such as those of old titles. So a
	// rebuild that has failed is tried at once.
	w.mu.Lock()
	for _, c := range w.colls {
		c.rebuildAfter = time.Time{}
	}
	w.mu.Unlock()
	if err := w.maintain(ctx); err != nil {
		return err
	}
	for _, x := range w.all() {
		if err := w.rewriteSegments(ctx, x); err != nil {
			return err
		}
		if err := w.dropUnusedRows(ctx, x); err != nil {
			return err
		}
	}
	return w.sweep(0, math.MaxUint32)
}

// rewriteSegments rewrites the segments that have deleted snippets. The deltas are in no file, and a flush leaves their
// deleted snippets out.
func (w *Indexes) rewriteSegments(ctx context.Context, x *Index) error {
	for _, segment := range x.state.Load().segments {
		state := x.state.Load()
		if state.tombstones.Count(segment.From, segment.To) == 0 {
			continue
		}
		// The segment may have moved up in the list, because an earlier one disappears if all its snippets are deleted.
		i := slices.Index(state.segments, segment)
		if err := w.merge(ctx, x, i, i+1); err != nil {
			return err
		}
		if err := w.flushFull(ctx); err != nil { // commits go on meanwhile
			return err
		}
	}
	return nil
}

// dropUnusedRows deletes what an interrupted merge has left, and the counts of the owners without snippets. Commits
// delete those too, but not during a rebuild, and not in earlier releases.
func (w *Indexes) dropUnusedRows(ctx context.Context, x *Index) error {
	v, err := w.db.View()
	if err != nil {
		return err
	}
	defer v.Close()
	if err := w.dropSegments(v, x, x.state.Load().segments); err != nil {
		return err
	}
	var empty [][]byte
	for key, row := range v.All(ctx, x.key(nil, rowOwner), x.key(nil, rowOwner+1), &err) {
		if isEmptyOwner(row) {
			empty = append(empty, bytes.Clone(key))
		}
	}
	if err != nil {
		return err
	}
	for keys := range slices.Chunk(empty, ownersAtOnce) {
		if err := w.dropOwners(keys); err != nil {
			return err
		}
	}
	return nil
}

// dropOwners deletes the counts of those owners that still have no snippets. It reads the counts again while commits
// wait, because an owner may have written since they were listed.
func (w *Indexes) dropOwners(keys [][]byte) error {
	_, release := w.db.Hold()
	defer release()
	rows := w.db.NewRows()
	for _, key := range keys {
		row, err := w.db.Get(key)
		if err != nil {
			return err
		}
		if isEmptyOwner(row) {
			rows.Delete(key)
		}
	}
	return rows.Write()
}

func isEmptyOwner(row []byte) bool {
	counts, err := parseCounts(row)
	return err == nil && counts.empty()
}
