package textindex

import (
	"context"
	"maps"
	"slices"
	"time"
)

// retryAfter is how long the background goroutine waits before it retries a failed flush, merge or rebuild.
const retryAfter = time.Minute

// run is the background goroutine. It ends when the database is closed.
func (w *Indexes) run(ctx context.Context) {
	defer close(w.done)
	var retry <-chan time.Time // nil unless maintain has failed
	// The loop calls maintain after a signal on w.work, a timer or a purge. The other requests only fill caches, so
	// they skip maintain, and their errors are only logged.
	for {
		select {
		case <-ctx.Done():
			return
		case <-w.work:
		case <-retry:
		case <-w.recheck:
		case request := <-w.purgeRequests:
			w.servePurge(ctx, request)
		case <-w.sweepWork:
			if w.sweepDropped() == nil {
				continue
			}
			// The sweep has failed. It is repeated by maintain, which logs the error and retries.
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
		case request := <-w.dictionaryRequests:
			if err := w.buildDictionary(ctx, request); err != nil && ctx.Err() == nil {
				w.log.Error("searches for new words stay slow: a segment of the text index can't be read", "err", err)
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
			w.serveVocabularyRequest(ctx, x)
			continue
		}
		retry = nil
		if err := w.maintain(ctx); err != nil && ctx.Err() == nil {
			// Searches still work with what is in memory. If RocksDB can't write at all, the state
			// machine will notice and stop the process.
			w.log.Error("the text index can't be written; it will be retried", "err", err)
			retry = time.After(retryAfter)
			w.recheck = nil // a recheck would repeat the failure several times a second while deletions go on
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
	return w.sweepDropped()
}

// sweepDropped deletes the rows that the background goroutine has written for collections after their deletion.
func (w *Indexes) sweepDropped() error {
	w.mu.RLock()
	dropped := slices.Clone(w.dropped)
	w.mu.RUnlock()
	for _, id := range dropped {
		if err := w.sweep(id, id+1); err != nil {
			return err
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.dropped = slices.Delete(w.dropped, 0, len(dropped))
	return nil
}

func (w *Indexes) maintainCollection(ctx context.Context, id uint32, c *collectionIndexes) (did bool, err error) {
	w.mu.RLock()
	x := c.current
	wanted := c.analyzer
	alive := w.colls[id] == c // the collection may have been deleted since maintain copied the map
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
		var from, to int
		from, to, err = w.nextMerge(x)
		if from == to {
			return false, err
		}
		err = w.merge(ctx, x, from, to)
	}
	return true, err
}
