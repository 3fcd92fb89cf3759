package ingest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/importer"
	"github.com/snipdb/snipdb/httpapi/loader"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// vectorPage is how many snippets are read with their vectors at a time.
const vectorPage = 200

// impossibleRevision is no document's revision: the first entry of a log is Raft's configuration.
const impossibleRevision = 1

// sendLarge writes r.sent, which is a document that is too large for a line of an import, and its continuations. An
// error ends the import.
func (r *importRun) sendLarge(ctx context.Context) error {
	parts := make([]*importer.Document, len(r.sent))
	for i := range r.sent {
		parts[i] = &r.sent[i].Document
	}
	result, err := r.storeText(ctx, parts)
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

// storeText writes a document and its continuations, unless a proxy would let only some of them be replaced.
func (r *importRun) storeText(ctx context.Context, parts []*importer.Document) (loader.Result, error) {
	if len(parts) > 1 {
		refusal, err := asRefusal(ctx, r.checkProxyLimit(ctx, parts))
		if refusal != nil || err != nil {
			return loader.Result{Refusal: refusal}, err
		}
	}
	return r.loader.StoreText(ctx, parts)
}

// checkProxyLimit returns a proxy's refusal of the largest document that replaces a stored one. Only a request reveals
// the limit, so it sends that document with a condition that can't hold.
func (r *importRun) checkProxyLimit(ctx context.Context, docs []*importer.Document) error {
	var replacing []*importer.Document
	for _, doc := range docs {
		err := r.Read(ctx, []string{r.keyOf(&doc.First)}, false, func(string, *wire.Document) {
			replacing = append(replacing, doc)
		})
		if remote.IsUnavailable(err) { // the writes will report any other error that matters
			return err
		}
	}
	if len(replacing) < 2 { // new documents are deleted again after a refusal
		return nil
	}
	largest := slices.MaxFunc(replacing, func(a, b *importer.Document) int { return cmp.Compare(a.Bytes, b.Bytes) })
	_, _, err := r.cl.PutDocument(ctx, r.name, largest.First.ID, largest.Whole(), client.IfMatch(impossibleRevision))
	if isTooLargeForProxy(err) || remote.IsUnavailable(err) {
		return err
	}
	return nil
}

// deleteContinuations deletes the former continuations of the texts that were written. They must go with the version
// that they belong to, also without --sync. A sync judges the documents with an origin itself, so it passes withOrigin
// false.
func (r *importRun) deleteContinuations(ctx context.Context, withOrigin bool) error {
	mayDelete := func(_ string, doc *wire.Document) bool { return withOrigin || originOf(doc).Source == "" }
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

// Put implements loader.Collection. It writes a document in a request of its own, or in parts if that is too large.
func (r *importRun) Put(ctx context.Context, doc *importer.Document) (created uint64, _ *wire.Problem, _ error) {
	stored, meta, err := r.cl.PutDocument(ctx, r.name, doc.First.ID, doc.Whole())
	switch {
	case isTooLargeForProxy(err):
		created, err = r.createInParts(ctx, doc, err)
	case isTooLarge(err):
		err = r.replaceInParts(ctx, *doc)
	case err == nil:
		r.countVectors(meta.Vectors)
		if meta.Status == http.StatusCreated {
			created = stored.Revision
		}
	}
	refusal, err := asRefusal(ctx, err)
	return created, refusal, err
}

// isTooLarge reports whether a request was refused for its size, so that its parts may still pass.
func isTooLarge(err error) bool {
	refused, ok := errors.AsType[*client.Error](err)
	return ok && refused.Status == http.StatusRequestEntityTooLarge && !client.OutcomeUnknown(err)
}

// isTooLargeForProxy reports whether such a refusal is a proxy's, which has no code.
func isTooLargeForProxy(err error) bool { return isTooLarge(err) && client.CodeOf(err) == "" }

// Batch implements loader.Collection.
func (r *importRun) Batch(
	ctx context.Context, puts []*importer.Document, deletes []loader.Stored,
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

// createInParts writes a new document that a proxy has refused with tooLarge, and deletes it again if a part fails. It
// never replaces a document: the proxy's limit can be raised, so it is no reason to risk the stored version.
func (r *importRun) createInParts(ctx context.Context, doc *importer.Document, tooLarge error) (uint64, error) {
	revision, err := r.putAndAppend(ctx, *doc, client.IfAbsent())
	if err == nil {
		return revision, nil
	}
	if client.CodeOf(err) == wire.CodeAlreadyExists {
		return 0, fmt.Errorf("the stored version is kept: %w", tooLarge)
	}
	if revision != 0 {
		// If this fails too, err says what is stored.
		deleted, _ := r.Delete(ctx, []loader.Stored{{Key: r.keyOf(&doc.First), Revision: revision}})
		if deleted > 0 {
			return 0, errors.Unwrap(err)
		}
	}
	return 0, err
}

// replaceInParts writes a document that the nodes refuse as one write. A cluster below format level 7 does so above
// 2 MiB, and any cluster above a node's limit for one request, which a document can exceed by appends.
func (r *importRun) replaceInParts(ctx context.Context, doc importer.Document) error {
	doc, err := r.keepVectors(ctx, doc)
	if err != nil {
		return err
	}
	_, err = r.putAndAppend(ctx, doc)
	return err
}

// putAndAppend writes a document in several requests, the first with opts. It returns the last revision that it has
// written, also with an error.
func (r *importRun) putAndAppend(
	ctx context.Context, doc importer.Document, opts ...client.WriteOption,
) (revision uint64, _ error) {
	stored, meta, err := r.cl.PutDocument(ctx, r.name, doc.First.ID, doc.First, opts...)
	if err != nil {
		return 0, err
	}
	r.note("it is written in parts and not atomically, because it is too large for one write to this cluster " +
		"or its proxy")
	r.countVectors(meta.Vectors)
	revision = stored.Revision
	owner := remote.KeyOwner(r.keyOf(&doc.First))
	index := len(doc.First.Snippets)
	for _, group := range doc.Rest {
		operations := make([]wire.Operation, len(group))
		for i := range group {
			at := index + i
			operations[i] = wire.Operation{Op: wire.OpPutSnippet, ID: doc.First.ID, Index: &at, Snippet: &group[i]}
		}
		operations[0].IfRevision = revision // so that two writers' texts can't be mixed
		batch, meta, err := r.cl.Batch(ctx, r.name, operations, client.OwnedBy(owner))
		if err != nil {
			return revision, fmt.Errorf("only the first %d snippets are stored: %w", index, err)
		}
		r.countVectors(meta.Vectors)
		for _, result := range batch.Results {
			revision = max(revision, result.Revision)
		}
		index += len(group)
	}
	return revision, nil
}

// keepVectors returns a document with the vectors that its texts have in the collection. The first request replaces
// the stored document, and keeps only the vectors of its own snippets.
func (r *importRun) keepVectors(ctx context.Context, doc importer.Document) (importer.Document, error) {
	stored, err := r.readVectors(ctx, &doc.First)
	if remote.IsUnavailable(err) {
		return doc, fmt.Errorf("read the vectors of %s: %w", doc.First.ID, err)
	}
	// After any other error there is no such document, or the write will report what is wrong.
	if len(stored) == 0 {
		return doc, nil
	}
	whole := doc.Whole()
	for i := len(doc.First.Snippets); i < len(whole.Snippets); i++ {
		s := &whole.Snippets[i]
		hasVector := s.Vector != nil || s.VectorBase64 != ""
		if old := stored[s.Content]; !hasVector && old.VectorBase64 != "" {
			s.VectorBase64 = old.VectorBase64
			s.Model = old.Model
			s.EmbeddedBy = old.EmbeddedBy
		}
	}
	return importer.Item{Doc: whole}.Divide() // the vectors have made the groups too large
}

// readVectors returns the snippets of a document's stored version with their vectors, by text. After an error, it has
// those that were read until then.
func (r *importRun) readVectors(ctx context.Context, doc *wire.DocumentInput) (map[string]wire.Snippet, error) {
	owner := remote.KeyOwner(r.keyOf(doc))
	byID := client.ListQuery{Filter: client.Filter{IDs: []string{doc.ID}, Owner: owner}}
	found, _, err := r.cl.ListDocuments(ctx, r.name, byID, remote.Linearizable)
	if err != nil || len(found.Items) == 0 {
		return nil, err
	}
	if found.Items[0].Title != doc.Title { // a model reads the title too, so the vectors are outdated
		return nil, nil
	}
	stored := map[string]wire.Snippet{}
	for cursor := ""; ; {
		page, _, err := r.cl.ListSnippets(ctx, r.name, doc.ID, vectorPage, cursor,
			remote.Linearizable, client.OwnedBy(owner), client.WithEmbeddings(client.AsBase64))
		if err != nil {
			return stored, err
		}
		for _, s := range page.Items {
			stored[s.Content] = s
		}
		if page.NextCursor == "" {
			return stored, nil
		}
		cursor = page.NextCursor
	}
}
