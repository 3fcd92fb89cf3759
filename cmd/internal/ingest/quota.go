package ingest

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"github.com/snipdb/snipdb/cmd/internal/remote"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// At a quota, a renamed file's new document fits only once the old one is deleted. A quota counts the net change of a
// batch, so both go into one.

const (
	// maxBatchBytes leaves room below the 2 MiB of a batch for what Document.Bytes doesn't count.
	maxBatchBytes = 3 << 19
	// maxFutileRetries is how many files that replace nothing are refused again before the others aren't tried.
	maxFutileRetries = 8
)

// retryRefused writes the documents that a quota has refused, each file together with the deletion of the documents
// that wait for it.
func (s *folderSync) retryRefused(ctx context.Context, r *importRun, waiting []*storedDocument) error {
	byFile := map[string][]*storedDocument{}
	for _, doc := range waiting {
		for file := range doc.waitsFor {
			byFile[file] = append(byFile[file], doc)
		}
	}
	var replacing, others []string
	for _, file := range slices.Sorted(maps.Keys(s.refused)) {
		if s.failed[file] || slices.ContainsFunc(s.refused[file], func(r *refusal) bool { return !r.retry }) {
			others = append(others, file) // it won't be stored in full, so it replaces nothing
			delete(byFile, file)
		} else if len(byFile[file]) > 0 {
			replacing = append(replacing, file)
		} else {
			others = append(others, file)
		}
	}
	var left []string
	for _, file := range replacing {
		if ok, err := s.replace(ctx, r, []string{file}, byFile); err != nil {
			return err
		} else if !ok {
			left = append(left, file)
		}
	}
	if len(left) > 1 { // their texts may be too similar to tell which replaces which
		if _, err := s.replace(ctx, r, left, byFile); err != nil {
			return err
		}
	}
	for futile := 0; len(others) > 0 && futile < maxFutileRetries; others = others[1:] {
		if ok, err := s.replace(ctx, r, others[:1], byFile); err != nil {
			return err
		} else if !ok {
			futile++
		}
	}
	return nil
}

// replace writes the refused documents of files, and deletes those that wait for nothing else. It reports whether the
// quota had room for that.
func (s *folderSync) replace(
	ctx context.Context, r *importRun, files []string, waiting map[string][]*storedDocument,
) (bool, error) {
	var puts []*refusal
	var deletes []*storedDocument
	var bytes int64
	served := map[*storedDocument]int{}
	for _, file := range files {
		for _, put := range s.refused[file] {
			if put.retry {
				puts, bytes = append(puts, put), bytes+put.Bytes
			}
		}
		for _, doc := range waiting[file] {
			if served[doc]++; served[doc] == len(doc.waitsFor) {
				deletes = append(deletes, doc)
			}
		}
	}
	if len(puts) == 0 {
		return false, nil
	}
	write := s.replaceAtomically
	if len(puts)+len(deletes) > snippet.MaxBatch || bytes > maxBatchBytes {
		write = s.deleteThenWrite
	}
	if ok, err := write(ctx, r, puts, deletes); !ok {
		return false, err
	}
	for _, file := range files {
		for _, doc := range waiting[file] {
			delete(doc.waitsFor, file)
		}
	}
	return true, nil
}

// replaceAtomically writes one batch, and reports whether it was accepted.
func (s *folderSync) replaceAtomically(
	ctx context.Context, r *importRun, puts []*refusal, deletes []*storedDocument,
) (bool, error) {
	var operations []wire.Operation
	for _, doc := range deletes {
		operation := operationOn(doc.key, wire.OpDeleteDoc)
		operation.MissingOK = true
		operations = append(operations, operation)
	}
	for _, put := range puts {
		operations = append(operations, wire.Operation{Op: wire.OpPutDoc, ID: put.First.ID, Doc: new(put.Whole())})
	}
	_, meta, err := s.cl.Batch(ctx, s.name, operations)
	if remote.IsUnavailable(err) || ctx.Err() != nil {
		return false, cmp.Or(err, context.Cause(ctx))
	}
	if refused := err != nil; refused { // the first refusals are reported
		return false, nil
	}
	r.countVectors(meta.Vectors)
	r.report.Deleted += len(deletes)
	for _, put := range puts {
		put.retry = false
		r.countImported(put.Document)
	}
	return true, nil
}

// deleteThenWrite is for more than one batch takes. It deletes only if the owner's usage shows that all puts fit then.
func (s *folderSync) deleteThenWrite(
	ctx context.Context, r *importRun, puts []*refusal, deletes []*storedDocument,
) (bool, error) {
	read := slices.Clone(deletes)
	for _, put := range puts {
		if stored := s.own[put.key]; stored != nil {
			read = append(read, stored)
		}
	}
	if err := s.readTexts(ctx, read); err != nil {
		return false, err
	}
	growth := map[*refusal]int64{}
	for _, put := range puts {
		if growth[put] = quotaBytes(new(put.Whole())); s.own[put.key] != nil {
			growth[put] -= s.own[put.key].text.bytes
		}
	}
	if ok, err := s.fits(ctx, r, puts, growth, deletes); !ok {
		return false, err
	}
	var keys []string
	for _, doc := range deletes {
		keys = append(keys, doc.key)
		clear(doc.waitsFor)
	}
	deleted, err := s.remove(ctx, keys)
	if r.report.Deleted += deleted; err != nil {
		return false, fmt.Errorf("make room in the quota: %w", err)
	}
	// Documents that shrink make room for those that grow.
	slices.SortStableFunc(puts, func(a, b *refusal) int { return cmp.Compare(growth[a], growth[b]) })
	for _, batch := range inBatches(puts) {
		if put := batch[0]; put.Bytes > maxBatchBytes {
			result, err := r.putLarge(ctx, put.Document)
			if err != nil || result.Status >= http.StatusMultipleChoices {
				return false, err
			}
			put.retry = false
			r.countVectors(result.VectorReport)
			r.countImported(put.Document)
		} else if ok, err := s.replaceAtomically(ctx, r, batch, nil); !ok {
			return false, err
		}
	}
	return true, nil
}

// fits reports whether the puts have one owner, whose quota has room for them after the deletions.
func (s *folderSync) fits(
	ctx context.Context, r *importRun, puts []*refusal, growth map[*refusal]int64, deletes []*storedDocument,
) (bool, error) {
	owner := puts[0].First.Owner // nil with a token for one owner
	settings, _, err := s.settings(ctx, r.dryRun)
	if err != nil {
		return false, fmt.Errorf("read the quota: %w", err)
	}
	usage, _, err := s.cl.ListUsage(ctx, s.name, client.UsageQuery{Owner: owner}, remote.Linearizable)
	if err != nil {
		return false, fmt.Errorf("read the usage of the quota: %w", err)
	}
	if len(usage.Items) != 1 {
		return false, nil
	}
	used := usage.Items[0]
	documents, bytes := int64(used.Documents), int64(used.Bytes)
	for _, put := range puts {
		if !remote.SameOwner(put.First.Owner, owner) {
			return false, nil
		}
		if bytes += growth[put]; s.own[put.key] == nil {
			documents++
		}
	}
	for _, doc := range deletes {
		if remote.SameOwner(doc.owner, &used.Owner) {
			documents, bytes = documents-1, bytes-doc.text.bytes
		}
	}
	quota := cmp.Or(settings.Quota, &wire.Quota{})
	within := func(n int64, limit uint64) bool { return limit == 0 || uint64(max(n, 0)) <= limit }
	return within(documents, quota.Documents) && within(bytes, quota.Bytes), nil
}

// inBatches divides documents into batches. One that is too large for a batch is alone.
func inBatches(puts []*refusal) (batches [][]*refusal) {
	var bytes int64
	for _, put := range puts {
		last := len(batches) - 1
		if bytes += put.Bytes; last < 0 || bytes > maxBatchBytes || len(batches[last]) == snippet.MaxBatch {
			batches, last, bytes = append(batches, nil), last+1, put.Bytes
		}
		batches[last] = append(batches[last], put)
	}
	return batches
}

// quotaBytes returns the size of a document as a quota counts it.
func quotaBytes(doc *wire.DocumentInput) int64 {
	n := len(doc.ID) + len(doc.Title) + len(doc.Metadata)
	for _, text := range doc.Content {
		n += len(text)
	}
	for _, s := range doc.Snippets {
		n += len(s.Content) + 4*len(s.Vector) + len(s.VectorBase64)*3/4
	}
	return int64(n)
}

// reportRefused reports the failures that retryRefused hasn't mended, file by file.
func (s *folderSync) reportRefused(r *importRun) {
	for _, file := range slices.Sorted(maps.Keys(s.refused)) {
		for _, refused := range s.refused[file] {
			if refused.retry {
				r.fail(file, refused.failure)
			}
		}
	}
}
