package ingest

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/files"
	"github.com/snipdb/snipdb/httpapi/files/store"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// sendLarge writes the documents in r.sent: one that is too large for a line of a bulk import, and its continuations,
// which hold the rest of a long text. If sendLarge returns an error, the import ends.
func (r *importRun) sendLarge(ctx context.Context) error {
	parts := make([]*files.Document, len(r.sent))
	for i := range r.sent {
		parts[i] = &r.sent[i].Document
	}
	result, err := r.loader.StoreText(ctx, parts)
	if result.Mixture != "" {
		r.note(result.Mixture + "; import it again")
	}
	if err != nil {
		return err
	}
	for _, part := range parts {
		if refusal := result.Refusal; result.Written[part] {
			r.answer(wire.ImportResult{Status: http.StatusOK})
		} else {
			r.answer(wire.ImportResult{Status: refusal.Status, Code: string(refusal.Code), Detail: refusal.Detail})
		}
	}
	return nil
}

// deleteContinuations deletes the continuation documents that are left over from longer, earlier versions of the texts
// that were written. They are part of a replaced version, so they are deleted even without --sync. A sync decides about
// those of its source itself.
func (r *importRun) deleteContinuations(ctx context.Context, source *store.Source) error {
	mayDelete := func(_ string, doc *wire.Document) bool {
		folder := store.OriginOf(doc).Folder
		isEarlierVersion := folder == "" || source.Is(folder) && !source.Sync || !source.Is(folder) && source.Replace
		return !isOffLimits(&r.options, doc) && isEarlierVersion
	}
	stale, err := r.loader.StaleParts(ctx, r.report.failedFiles, mayDelete)
	if err != nil {
		return fmt.Errorf("look for the continuations of earlier versions: %w", err)
	}
	deleted, err := r.Delete(ctx, stale)
	if deleted > 0 {
		r.report.Deleted += deleted
		r.report.Notes["the document is deleted, because it continued a text that is shorter now"] += deleted
	}
	if err != nil {
		return fmt.Errorf("delete the continuations of earlier versions: %w", err)
	}
	return nil
}

// Put implements store.Collection.
func (r *importRun) Put(ctx context.Context, doc *files.Document) (created uint64, _ *wire.Problem, _ error) {
	created, err := r.put(ctx, doc)
	refusal, err := asRefusal(ctx, err)
	return created, refusal, err
}

// Batch implements store.Collection.
func (r *importRun) Batch(
	ctx context.Context, puts []*files.Document, deletes []store.Stored,
) (*wire.Problem, error) {
	var operations []wire.Operation
	for _, doc := range deletes {
		operation := operationOn(doc.Key, wire.OpDeleteDoc)
		operation.IfRevision = doc.Revision
		operation.MissingOK = true
		operations = append(operations, operation)
	}
	for _, doc := range puts {
		operations = append(operations, wire.Operation{Op: wire.OpPutDoc, ID: doc.First.ID, Doc: new(doc.Whole())})
	}
	_, meta, err := r.cl.Batch(ctx, r.name, operations)
	if err == nil {
		r.countVectors(meta.Vectors)
	}
	return asRefusal(ctx, err)
}

// asRefusal returns the error of a write as a refusal if it concerns only that write. Any other error ends the import.
func asRefusal(ctx context.Context, err error) (*wire.Problem, error) {
	refused, ok := errors.AsType[*client.Error](err)
	if !ok || remote.IsUnavailable(err) || ctx.Err() != nil {
		return nil, err
	}
	return &wire.Problem{Status: refused.Status, Code: refused.Problem.Code, Detail: remote.Message(err)}, nil
}
