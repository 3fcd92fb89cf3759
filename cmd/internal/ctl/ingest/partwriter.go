package ingest

import (
	"context"
	"errors"
	"slices"

	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/importer"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// maxConflicts is how often one request is repeated while others keep patching the document.
const maxConflicts = 20

// errOtherTexts means that a document no longer consists of the parts that were written.
var errOtherTexts = errors.New("another writer has changed its texts or deleted it")

// partWriter writes one document in several requests, with optimistic concurrency control. Each request is conditional
// on the last known revision, so that two writers' texts can't be mixed. A patch changes the revision too, for example
// when a consumer of the change feed tags the document. So after a conflict, the writer reads the document, and goes
// on if the texts are still its own.
type partWriter struct {
	run   *importRun
	doc   *importer.Document
	count func(wire.VectorReport)

	// revision is the document's last known revision, or 0 if the document doesn't exist.
	revision uint64
	// begun is set once the first part is known to have replaced the stored version.
	begun bool
	// stored counts the snippets that are known to be written, and inDoubt those of a part whose outcome is unknown.
	stored, inDoubt int
	// patched is set if somebody else has changed the document between two parts.
	patched bool
}

// write writes all parts, provided that the stored document has the revision w.revision. After an error, w.begun says
// whether there are parts to undo.
func (w *partWriter) write(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	// An interrupt doesn't cancel the first part. A cancelled request could still replace the stored version later,
	// after the import has concluded that there is nothing to undo. The client's timeout still applies.
	if err := w.putFirst(context.WithoutCancel(ctx)); err != nil {
		return err
	}
	for _, group := range w.doc.Rest {
		if err := w.whileOwn(ctx, func() error { return w.appendGroup(ctx, group) }); err != nil {
			return err
		}
	}
	return nil
}

func (w *partWriter) putFirst(ctx context.Context) error {
	replaced := w.revision
	condition := client.IfAbsent()
	if replaced != 0 {
		condition = client.IfMatch(replaced)
	}
	stored, meta, err := w.run.cl.PutDocument(ctx, w.run.name, w.doc.First.ID, w.doc.First, condition)
	w.stored = len(w.doc.First.Snippets)
	// The put may have been applied although its response was lost, so read the document to find out.
	if client.OutcomeUnknown(err) {
		w.begun = w.refresh(ctx) == nil && w.revision != replaced
	}
	if err != nil {
		return err
	}
	w.count(meta.Vectors)
	w.revision = stored.Revision
	w.begun = true
	return nil
}

func (w *partWriter) appendGroup(ctx context.Context, group []wire.SnippetInput) error {
	operations := make([]wire.Operation, len(group))
	for i := range group {
		at := w.stored + i
		operations[i] = wire.Operation{Op: wire.OpPutSnippet, ID: w.doc.First.ID, Index: &at, Snippet: &group[i]}
	}
	operations[0].IfRevision = w.revision
	batch, meta, err := w.run.cl.Batch(ctx, w.run.name, operations, w.owner())
	if client.OutcomeUnknown(err) {
		w.inDoubt = len(group)
	}
	if err != nil {
		return err
	}
	w.count(meta.Vectors)
	for _, result := range batch.Results {
		w.revision = max(w.revision, result.Revision)
	}
	w.stored += len(group)
	w.inDoubt = 0
	return nil
}

// whileOwn sends a request that is conditional on w.revision. After a conflict, it repeats the request with the new
// revision, as long as the texts are the writer's own.
func (w *partWriter) whileOwn(ctx context.Context, request func() error) error {
	for conflicts := 0; ; conflicts++ {
		err := request()
		if client.CodeOf(err) != wire.CodeRevisionMismatch || conflicts == maxConflicts {
			return err
		}
		switch readErr := w.refresh(ctx); {
		case errors.Is(readErr, errOtherTexts):
			return err
		case readErr != nil:
			return readErr
		}
		w.patched = true
	}
}

// refresh sets w.revision to the document's current one, or returns errOtherTexts.
func (w *partWriter) refresh(ctx context.Context) error {
	var found wire.Document
	keys := []string{w.run.keyOf(&w.doc.First)}
	if err := w.run.Read(ctx, keys, true, func(_ string, doc *wire.Document) { found = *doc }); err != nil {
		return err
	}
	n := len(found.Snippets)
	hasOwnLength := n == w.stored || n == w.stored+w.inDoubt
	hasOtherOwner := w.doc.First.Owner != nil && !remote.SameOwner(found.Owner, w.doc.First.Owner)
	if found.Revision == 0 || hasOtherOwner || !hasOwnLength {
		return errOtherTexts
	}
	sameText := func(own wire.SnippetInput, stored wire.Snippet) bool { return own.Content == stored.Content }
	if !slices.EqualFunc(w.doc.Whole().Snippets[:n], found.Snippets, sameText) {
		return errOtherTexts
	}
	w.revision = found.Revision
	return nil
}

func (w *partWriter) owner() client.CallOption {
	return client.OwnedBy(remote.KeyOwner(w.run.keyOf(&w.doc.First)).OrAny())
}
