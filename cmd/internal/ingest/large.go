package ingest

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/snipdb/snipdb/cmd/internal/remote"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/importer"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// vectorPage is how many snippets are read with their vectors at a time.
const vectorPage = 200

// sendLarge writes r.sent, which is a document that is too large for a line of an import, and its continuations. It
// goes last to first (see importer.Document.IsContinuedIn), and handles the results like those of lines. An error ends
// the import.
func (r *importRun) sendLarge(ctx context.Context) error {
	results := make([]wire.ImportResult, len(r.sent))
	for i := len(results) - 1; i >= 0; i-- {
		var err error
		if results[i], err = r.putLarge(ctx, r.sent[i].Document); err != nil {
			return err
		}
		if refusal := results[i]; refusal.Status >= http.StatusMultipleChoices {
			if err := r.undoCreations(ctx, results, refusal); err != nil {
				return err
			}
			break
		}
	}
	for _, result := range results {
		r.answer(result)
	}
	return nil
}

// undoCreations deletes the documents of r.sent that were created. They, and those that weren't sent, get the refusal
// as their result.
func (r *importRun) undoCreations(ctx context.Context, results []wire.ImportResult, refusal wire.ImportResult) error {
	for i, result := range results {
		if doc := &r.sent[i].First; result.Status == http.StatusCreated {
			_, err := r.cl.DeleteDocument(ctx, r.name, doc.ID,
				client.IfMatch(result.Revision), client.OwnedBy(remote.KeyOwner(r.keyOf(doc))))
			if remote.IsUnavailable(err) { // any other error means that somebody else has changed it
				return err
			}
		}
		if result.Status != http.StatusOK {
			results[i] = refusal
		}
	}
	return nil
}

// putLarge writes a document in a request of its own.
func (r *importRun) putLarge(ctx context.Context, doc importer.Document) (wire.ImportResult, error) {
	stored, meta, err := r.cl.PutDocument(ctx, r.name, doc.First.ID, doc.Whole())
	if err == nil {
		return wire.ImportResult{Status: meta.Status, Revision: stored.Revision, VectorReport: meta.Vectors}, nil
	}
	refused, ok := errors.AsType[*client.Error](err)
	// A proxy's 413 has no code and states no outcome. Parts may still pass its limit.
	if ok && refused.Status == http.StatusRequestEntityTooLarge &&
		(refused.Problem.Code == "" || !client.OutcomeUnknown(err)) {
		r.count(func(report *Report) {
			report.Notes["it is written in parts and not atomically, because it is too large for one write to this cluster"]++
		})
		if err = r.putAndAppend(ctx, doc); err == nil {
			return wire.ImportResult{Status: http.StatusOK}, nil
		}
	}
	if refused, ok = errors.AsType[*client.Error](err); !ok || remote.IsUnavailable(err) || ctx.Err() != nil {
		return wire.ImportResult{}, err
	}
	return wire.ImportResult{
		Status: refused.Status, Code: string(refused.Problem.Code), Detail: remote.Message(err),
	}, nil
}

// putAndAppend writes a document in several requests. A cluster below format level 7 needs that for more than 2 MiB,
// and any cluster for more than a node's limit for one request, which a document can exceed by appends.
func (r *importRun) putAndAppend(ctx context.Context, doc importer.Document) error {
	doc, err := r.keepVectors(ctx, doc)
	if err != nil {
		return err
	}
	_, meta, err := r.cl.PutDocument(ctx, r.name, doc.First.ID, doc.First)
	if err != nil {
		return err
	}
	r.countVectors(meta.Vectors)
	index, owner := len(doc.First.Snippets), remote.KeyOwner(r.keyOf(&doc.First))
	for _, group := range doc.Rest {
		operations := make([]wire.Operation, len(group))
		for i := range group {
			at := index + i
			operations[i] = wire.Operation{Op: wire.OpPutSnippet, ID: doc.First.ID, Index: &at, Snippet: &group[i]}
		}
		if _, meta, err = r.cl.Batch(ctx, r.name, operations, client.OwnedBy(owner)); err != nil {
			return fmt.Errorf("only the first %d snippets are stored: %w", index, err)
		}
		r.countVectors(meta.Vectors)
		index += len(group)
	}
	return nil
}

// keepVectors returns a document with the vectors that its texts have in the collection. The first request replaces
// the stored document, and keeps only the vectors of its own snippets.
func (r *importRun) keepVectors(ctx context.Context, doc importer.Document) (importer.Document, error) {
	newest := client.WithConsistency(client.Linearizable())
	owner := remote.KeyOwner(r.keyOf(&doc.First))
	byID := client.ListQuery{Filter: client.Filter{IDs: []string{doc.First.ID}, Owner: owner}}
	found, _, err := r.cl.ListDocuments(ctx, r.name, byID, newest)
	if err == nil && (len(found.Items) == 0 || found.Items[0].Title != doc.First.Title) {
		return doc, nil // a model reads the title, too
	}
	stored := map[string]wire.Snippet{}
	for cursor, more := "", err == nil; more; more = err == nil && cursor != "" {
		var page *wire.SnippetList
		page, _, err = r.cl.ListSnippets(ctx, r.name, doc.First.ID, vectorPage, cursor,
			newest, client.OwnedBy(owner), client.WithEmbeddings(client.AsBase64))
		if err == nil {
			for _, s := range page.Items {
				stored[s.Content] = s
			}
			cursor = page.NextCursor
		}
	}
	if remote.IsUnavailable(err) {
		return doc, fmt.Errorf("read the vectors of %s: %w", doc.First.ID, err)
	}
	// After any other error there is no such document, or the write will report what is wrong.
	whole := doc.Whole()
	for i := len(doc.First.Snippets); i < len(whole.Snippets); i++ {
		if s := &whole.Snippets[i]; s.Vector == nil && s.VectorBase64 == "" {
			old := stored[s.Content]
			if old.VectorBase64 != "" {
				s.VectorBase64, s.Model, s.EmbeddedBy = old.VectorBase64, old.Model, old.EmbeddedBy
			}
		}
	}
	return importer.Item{Doc: whole}.Divide()
}
