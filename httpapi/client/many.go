package client

import (
	"context"
	"net/http"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// PatchDocuments merges metadata (RFC 7396) into the documents that match the filter, up
// to a limit per call: call it again while the result has More set.
func (c *Client) PatchDocuments(
	ctx context.Context, coll string, f Filter, in wire.MetadataPatch, opts ...WriteOption,
) (*wire.PatchDocumentsResult, Meta, error) {
	r := &request{method: http.MethodPatch, path: path("collections", coll, "docs"), query: f.values(), keyed: true}
	return send[wire.PatchDocumentsResult](ctx, c, r, in, opts)
}

// CountDocuments counts the documents that match the filter. If groupBy names a metadata field, the result also has a
// count for each of its values.
func (c *Client) CountDocuments(
	ctx context.Context, coll string, f Filter, groupBy string, opts ...ReadOption,
) (*wire.CountResult, Meta, error) {
	q := f.values()
	if groupBy != "" {
		q.Set(wire.ParamGroupBy, groupBy)
	}
	return read[wire.CountResult](ctx, c, path("collections", coll, "count"), q, opts)
}

// AppendSnippets adds snippets to the end of a document. Concurrent appends are safe.
func (c *Client) AppendSnippets(
	ctx context.Context, coll, id string, in wire.SnippetsInput, opts ...WriteOption,
) (*wire.Document, Meta, error) {
	return write[wire.Document](ctx, c, http.MethodPost, path("collections", coll, "docs", id, "snippets"), in, opts)
}
