package store

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/snipdb/snipdb/httpapi/files"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Stale documents are normally deleted last, so that a failure never costs a text. At a full quota, the new documents
// fit only once the stale ones are gone. A quota counts the net change of a batch, so both go into one.

const (
	// maxStepBytes leaves room below the 2 MiB of a batch for what files.Document.Bytes doesn't count.
	maxStepBytes = 3 << 19
	// maxStepPuts leaves room in a batch for one deletion with each put.
	maxStepPuts = snippet.MaxBatch / 2
)

// Swap writes puts and deletes stale documents in one batch. Those stale documents for which the batch has no room are
// left to the caller. Puts that are too much for a batch are refused.
func (l *Loader) Swap(ctx context.Context, puts []*files.Document, stale []Stored) (Result, error) {
	result := Result{Written: map[*files.Document]bool{}}
	room := snippet.MaxBatch - len(puts)
	if room <= 0 || bytesOf(puts) > snippet.MaxCommandBytes {
		result.Refusal = &wire.Problem{Code: wire.CodeLimitExceeded, Detail: "the documents are too many for one batch"}
		return result, nil
	}
	err := l.step(ctx, puts, stale[:min(len(stale), room)], &result)
	return result, err
}

// SwapInSteps is Swap for any number of documents. If they need several writes, it begins only if the quota has room
// for all. A stale document is deleted in the batch that writes its successor, so that an interruption doesn't lose its
// text. The other stale documents are deleted first.
func (l *Loader) SwapInSteps(ctx context.Context, puts []*files.Document, stale []Stored) (Result, error) {
	if len(puts)+len(stale) < snippet.MaxBatch && bytesOf(puts) <= maxStepBytes {
		return l.Swap(ctx, puts, stale)
	}
	result := Result{Written: map[*files.Document]bool{}}
	f, err := l.newForecast(ctx, puts, stale)
	if err != nil {
		return result, err
	}
	predecessors, first := l.pair(puts, stale)
	changes := map[*files.Document]change{}
	for _, put := range puts {
		changes[put] = f.changeByPut(put, predecessors[put].Key)
	}
	// Documents that shrink make room for those that grow.
	puts = slices.SortedStableFunc(slices.Values(puts), func(a, b *files.Document) int {
		return cmp.Compare(changes[a].bytes, changes[b].bytes)
	})
	for _, doc := range first {
		f.add(f.changeByDelete(doc.Key))
	}
	for _, put := range puts {
		f.add(changes[put])
	}
	result.Refusal, err = f.check(ctx)
	if err != nil || result.Refusal != nil {
		return result, err
	}

	if _, err := l.collection.Delete(ctx, first); err != nil {
		return result, fmt.Errorf("make room in the quota: %w", err)
	}
	result.Deleted = keysOf(first)
	for _, batch := range inBatches(puts) {
		var deletes []Stored
		for _, put := range batch {
			if predecessor, ok := predecessors[put]; ok {
				deletes = append(deletes, predecessor)
			}
		}
		if err := l.step(ctx, batch, deletes, &result); err != nil || result.Refusal != nil {
			return result, err
		}
	}
	return result, nil
}

// pair returns the stale document whose text each put takes over, and the other stale documents.
func (l *Loader) pair(puts []*files.Document, stale []Stored) (map[*files.Document]Stored, []Stored) {
	byKey := map[string]*files.Document{}
	for _, put := range puts {
		if put.Bytes <= maxStepBytes { // a larger one can't be in a batch with a deletion
			byKey[l.keyOf(put)] = put
		}
	}
	predecessors := map[*files.Document]Stored{}
	var others []Stored
	for _, doc := range stale {
		if put := byKey[doc.Successor]; put != nil {
			predecessors[put] = doc
			delete(byKey, doc.Successor) // its batch has room for only one deletion
		} else {
			others = append(others, doc)
		}
	}
	return predecessors, others
}

// step makes one atomic write, and records its outcome in result.
func (l *Loader) step(ctx context.Context, puts []*files.Document, deletes []Stored, result *Result) (err error) {
	isLarge := len(puts) == 1 && len(deletes) == 0 && puts[0].Bytes > maxStepBytes
	if isLarge {
		_, result.Refusal, err = l.collection.Put(ctx, puts[0])
	} else {
		result.Refusal, err = l.collection.Batch(ctx, puts, deletes)
	}
	if err != nil || result.Refusal != nil {
		return err
	}
	for _, put := range puts {
		result.Written[put] = true
	}
	result.Deleted = append(result.Deleted, keysOf(deletes)...)
	return nil
}

// inBatches divides documents into the puts of steps. A document above maxStepBytes is alone in its step.
func inBatches(puts []*files.Document) (batches [][]*files.Document) {
	for len(puts) > 0 {
		n := 1
		bytes := puts[0].Bytes
		for n < min(len(puts), maxStepPuts) && bytes+puts[n].Bytes <= maxStepBytes {
			bytes += puts[n].Bytes
			n++
		}
		batches = append(batches, puts[:n])
		puts = puts[n:]
	}
	return batches
}

func bytesOf(docs []*files.Document) (bytes int64) {
	for _, doc := range docs {
		bytes += doc.Bytes
	}
	return bytes
}
