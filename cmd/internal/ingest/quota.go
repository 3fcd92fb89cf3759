package ingest

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"github.com/snipdb/snipdb/cmd/internal/display"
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
		} else if len(byFile[file]) > 0 || s.groups[file] != "" {
			replacing = append(replacing, file)
		} else {
			others = append(others, file)
		}
	}
	for tried := 0; len(replacing) != tried; { // one that succeeds may make room for those before it
		var left []string
		for _, file := range replacing {
			if ok, err := s.replace(ctx, r, []string{file}, byFile); err != nil {
				return err
			} else if !ok {
				left = append(left, file)
			}
		}
		tried, replacing = len(replacing), left
	}
	if len(replacing) > 1 { // their texts may be too similar to tell which replaces which
		if _, err := s.replace(ctx, r, replacing, byFile); err != nil {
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
		write = s.replaceInSteps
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
	if client.IsQuotaExceeded(err) && len(deletes) > 0 { // unlike the first refusals, it counts what the deletions free
		for _, put := range puts {
			put.failure.Detail = remote.Message(err)
		}
	}
	if refused := err != nil; refused { // the puts have their failures
		return false, nil
	}
	r.countVectors(meta.Vectors)
	r.report.Deleted += len(deletes)
	for _, doc := range deletes {
		clear(doc.waitsFor)
	}
	for _, put := range puts {
		put.retry = false
		r.countImported(put.Document)
	}
	return true, nil
}

// replaceInSteps is for more than one batch takes. It begins only if the owners' usage shows that all puts will fit. A
// document is deleted in the batch that has its text, if there is one, so that an interruption doesn't lose that.
func (s *folderSync) replaceInSteps(
	ctx context.Context, r *importRun, puts []*refusal, deletes []*storedDocument,
) (bool, error) {
	read, byKey := slices.Clone(deletes), map[string]*refusal{}
	for _, put := range puts {
		if byKey[put.key] = put; s.own[put.key] != nil {
			read = append(read, s.own[put.key])
		}
	}
	if err := s.readTexts(ctx, read); err != nil {
		return false, err
	}
	var changes []usageChange
	var first []*storedDocument
	former := map[*refusal]*storedDocument{}
	for _, doc := range deletes {
		if put := byKey[doc.successor]; put != nil && put.Bytes <= maxBatchBytes {
			former[put] = doc
		} else {
			first, changes = append(first, doc), append(changes, usageChange{doc.owner, -1, -doc.text.bytes})
		}
	}
	growth := map[*refusal]int64{}
	for _, put := range puts {
		change := s.changeBy(new(put.Whole()))
		if doc := former[put]; doc != nil {
			change.documents, change.bytes = change.documents-1, change.bytes-doc.text.bytes
		}
		growth[put], changes = change.bytes, append(changes, change)
	}
	if ok, err := s.fits(ctx, changes); !ok {
		return false, err
	}
	var keys []string
	for _, doc := range first {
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
		var replaced []*storedDocument
		for _, put := range batch {
			if former[put] != nil {
				replaced = append(replaced, former[put])
			}
		}
		if put := batch[0]; put.Bytes > maxBatchBytes {
			result, err := r.putLarge(ctx, put.Document)
			if err != nil || result.Status >= http.StatusMultipleChoices {
				return false, err
			}
			put.retry = false
			r.countVectors(result.VectorReport)
			r.countImported(put.Document)
		} else if ok, err := s.replaceAtomically(ctx, r, batch, replaced); !ok {
			return false, err
		}
	}
	return true, nil
}

// usageChange is what a write adds to an owner's usage.
type usageChange struct {
	owner            *wire.Owner
	documents, bytes int64
}

// changeBy returns what a put adds. The text of the document that it replaces must have been read.
func (s *folderSync) changeBy(doc *wire.DocumentInput) usageChange {
	change := usageChange{cmp.Or(doc.Owner, s.options.Owner), 1, quotaBytes(doc)}
	if stored := s.own[s.options.Key(doc.ID, doc.Owner)]; stored != nil {
		change.documents, change.bytes = 0, change.bytes-stored.text.bytes
	}
	return change
}

// readQuota sets s.quota, unless it is known.
func (s *folderSync) readQuota(ctx context.Context) error {
	if s.quota != nil {
		return nil
	}
	settings, limited, err := s.settings(ctx, false)
	if remote.IsForbidden(err) { // the writes will say so
		settings = &wire.Collection{}
	} else if err != nil {
		return fmt.Errorf("read the quota: %w", err)
	}
	s.quota, s.ownersToken = cmp.Or(settings.Quota, &wire.Quota{}), limited
	return nil
}

// fits reports whether the quota allows all changes, if those that decrease the usage come first. An owner who is
// beyond a limit may write what doesn't increase that resource.
func (s *folderSync) fits(ctx context.Context, changes []usageChange) (bool, error) {
	if err := s.readQuota(ctx); err != nil {
		return false, err
	}
	type total struct {
		usageChange
		limitsDocuments, limitsBytes bool
	}
	totals := map[string]total{}
	for _, change := range changes {
		if s.ownersToken {
			change.owner = nil
		} else if change.owner == nil {
			continue // such documents are not limited
		}
		t := totals[display.Owner(change.owner)]
		t.usageChange = usageChange{change.owner, t.documents + change.documents, t.bytes + change.bytes}
		t.limitsDocuments = t.limitsDocuments || change.documents > 0 && s.quota.Documents > 0
		t.limitsBytes = t.limitsBytes || change.bytes > 0 && s.quota.Bytes > 0
		totals[display.Owner(change.owner)] = t
	}
	for _, t := range totals {
		if !t.limitsDocuments && !t.limitsBytes {
			continue
		}
		usage, _, err := s.cl.ListUsage(ctx, s.name, client.UsageQuery{Owner: t.owner}, remote.Linearizable)
		if err != nil {
			return false, fmt.Errorf("read the usage of the quota: %w", err)
		}
		for _, used := range usage.Items { // none if the owner has no documents
			t.documents, t.bytes = t.documents+int64(used.Documents), t.bytes+int64(used.Bytes)
		}
		if t.limitsDocuments && uint64(max(t.documents, 0)) > s.quota.Documents ||
			t.limitsBytes && uint64(max(t.bytes, 0)) > s.quota.Bytes {
			return false, nil
		}
	}
	return true, nil
}

// inBatches divides documents into batches, with room for a deletion for each. One that is too large is alone.
func inBatches(puts []*refusal) (batches [][]*refusal) {
	var bytes int64
	for _, put := range puts {
		last := len(batches) - 1
		if bytes += put.Bytes; last < 0 || bytes > maxBatchBytes || len(batches[last]) == snippet.MaxBatch/2 {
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
				r.fail(refused.file, refused.failure)
			}
		}
	}
}
