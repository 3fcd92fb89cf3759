package client

import (
	"context"
	"errors"
	"net/http"
	"slices"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// maxCreateRounds is how often an append with CreateIfMissing tries to append and then to create. A second round means
// that another writer has just created the document, and a third that it was also deleted again.
const maxCreateRounds = 3

// AppendSnippets adds snippets to the end of a document. Concurrent appends are safe. If the document doesn't exist,
// the error matches IsNotFound, so that a late write doesn't bring back a deleted document: see CreateIfMissing.
func (c *Client) AppendSnippets(
	ctx context.Context, coll, id string, in wire.SnippetsInput, opts ...WriteOption,
) (*wire.Document, Meta, error) {
	if writeConfig(opts).create {
		return c.appendOrCreate(ctx, coll, id, in, opts)
	}
	return c.appendToExisting(ctx, coll, id, in, opts)
}

func (c *Client) appendToExisting(
	ctx context.Context, coll, id string, in wire.SnippetsInput, opts []WriteOption,
) (*wire.Document, Meta, error) {
	return c.writeDocument(ctx, http.MethodPost, coll, path("collections", coll, "docs", id, "snippets"), in, opts)
}

// appendOrCreate appends the snippets, or puts them as a new document. The put is conditional, so only one of several
// concurrent writers creates the document, and the others append. It has the snippets, so a refusal of them leaves no
// empty document behind.
func (c *Client) appendOrCreate(
	ctx context.Context, coll, id string, in wire.SnippetsInput, opts []WriteOption,
) (doc *wire.Document, meta Meta, err error) {
	cfg := writeConfig(opts)
	if cfg.key != "" || cfg.ifMatch != nil || cfg.ifPresent || cfg.ifAbsent {
		return nil, Meta{}, errors.New(
			"client: an append with CreateIfMissing may make several writes, so it takes no idempotency key or condition")
	}
	newDoc := wire.DocumentInput{
		Snippets: in.Snippets, Content: in.Content, Split: in.Split, Verbatim: in.Verbatim, Metadata: cfg.newMetadata,
	}
	putOpts := append(slices.Clone(opts), IfAbsent())
	for range maxCreateRounds {
		doc, meta, err = c.appendToExisting(ctx, coll, id, in, opts)
		if !IsNotFound(err) || OutcomeUnknown(err) {
			return doc, meta, err
		}
		doc, meta, err = c.PutDocument(ctx, coll, id, newDoc, putOpts...)
		if !IsAlreadyExists(err) || OutcomeUnknown(err) {
			return doc, meta, err
		}
	}
	if refusal, ok := errors.AsType[*Error](err); ok {
		refusal.Status = http.StatusConflict
		refusal.Problem = createConflict(cfg.owner)
	}
	return nil, meta, err
}

// createConflict explains why a document could be neither appended to nor created.
func createConflict(owner *wire.Owner) wire.Problem {
	problem := wire.Problem{Status: http.StatusConflict, Outcome: OutcomeNotApplied}
	if owner != nil { // ids are global: the id is taken, but this owner can't append to the document
		problem.Code = wire.CodeOwnerConflict
		problem.Detail = "the id is taken by another owner's document; use another id, or ids per owner"
		return problem
	}
	problem.Code = wire.CodeWriteConflict
	problem.Detail = "others keep creating and deleting the document; try again"
	return problem
}
