package client

import (
	"cmp"
	"context"
	"net/http"
	"strings"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// The response to a retry leaves out what has changed since the first attempt, and then says that it is incomplete.
// Callers never get such a response, because they would take its absent fields for empty ones.

// writeDocument sends a write whose response is a document. In the place of an incomplete response, it returns the
// document as it is now.
func (c *Client) writeDocument(
	ctx context.Context, method, coll, route string, in any, opts []WriteOption,
) (*wire.Document, Meta, error) {
	doc, meta, err := write[wire.Document](ctx, c, method, route, in, opts)
	if err != nil || !doc.Incomplete {
		return doc, meta, err
	}
	if doc.ID == "" {
		return nil, meta, errIncomplete(method, route, "the document has been deleted since")
	}
	owner := cmp.Or(writeConfig(opts).owner, doc.Owner)
	doc, _, err = c.GetDocument(ctx, coll, doc.ID, OwnedBy(owner.OrAny()), WithConsistency(Linearizable()))
	if err != nil {
		return nil, meta, errIncomplete(method, route, "reading the document has failed: "+err.Error())
	}
	doc.Snippets = nil
	return doc, meta, nil
}

// writeSnippet sends a write whose response is a snippet.
func (c *Client) writeSnippet(
	ctx context.Context, r *request, in any, opts []WriteOption,
) (*wire.Snippet, Meta, error) {
	r.keyed = true
	s, meta, err := send[wire.Snippet](ctx, c, r, in, opts)
	if err == nil && s.Incomplete { // reading wouldn't help, because the index may be another snippet's by now
		return nil, meta, errIncomplete(r.method, r.path, "the snippet has changed since")
	}
	return s, meta, err
}

// errIncomplete returns the error of a write that was applied, and whose response is incomplete.
func errIncomplete(method, route string, reasons ...string) error {
	return &Error{Method: method, Path: route, Status: http.StatusOK, Problem: wire.Problem{
		Code:    wire.CodeOutcomeUnknown,
		Outcome: OutcomeUnknownToNode,
		Detail:  "an earlier attempt was applied, but its response is no longer known: " + strings.Join(reasons, "; "),
	}}
}
