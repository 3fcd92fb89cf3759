package client

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// Only returns a list of ids or owners that limits a call even if it has no entries:
//
//	db.DeleteDocuments(ctx, "notes", client.Filter{IDs: client.Only(ticked), Owner: &user})
//	db.Search(ctx, "notes", wire.SearchInput{Text: text, Owners: client.Only(teams)})
//
// A slice to which nothing was appended is nil, and a nil list is no condition: without Only, these calls would delete
// all of the user's documents, and search everybody's. A call with a list that is empty but not nil sends no request,
// and returns an empty result. The exception is an empty list of owners beside OwnedBy, which leaves that owner.
func Only[T string | wire.Owner](list []T) []T {
	if list == nil {
		return []T{}
	}
	return list
}

// isEmptyList reports whether a list was given, and has no entries.
func isEmptyList[T any](list []T) bool { return list != nil && len(list) == 0 }

// ownersBeside returns the list of owners that a read sends. It is nil if OwnedBy says whose documents are read.
func (cfg *callConfig) ownersBeside(owners []wire.Owner) ([]wire.Owner, error) {
	switch {
	case cfg.owner == nil:
		return owners, nil
	case len(owners) > 0:
		return nil, errors.New("client: a read takes either OwnedBy or Owners")
	}
	return nil, nil
}

// errOwners refuses Filter.Owners in a deletion, a patch or an export.
var errOwners = errors.New("client: only lists and counts take Filter.Owners; make this call for one Owner at a time")

// readMatching sends a list or a count, whose route ends with segment. q has the values of f and the call's other
// parameters. nothing is the result if the filter has an empty list.
func readMatching[T any](
	ctx context.Context, c *Client, coll, segment string, f Filter, q url.Values, opts []ReadOption, nothing *T,
) (*T, Meta, error) {
	r, err := c.readRequest(path("collections", coll, segment), q, opts)
	if err != nil {
		return nil, Meta{}, err
	}
	owners, err := readConfig(opts).ownersBeside(f.Owners)
	if err != nil {
		return nil, Meta{}, err
	}
	if isEmptyList(owners) || isEmptyList(f.IDs) {
		return nothing, Meta{}, nil
	}
	if owners != nil { // only the body form can name them, so this request must never fall back to the query form
		r.path = path("collections", coll, bodyForms[r.method+" "+segment])
		r.method = http.MethodPost
		r.query.Del(wire.ParamID)
		r.query.Del(wire.ParamFilter)
		body := wire.SelectionInput{IDs: f.IDs, Filter: json.RawMessage(f.Match), Owners: owners}
		if err := r.encode(body); err != nil {
			return nil, Meta{}, err
		}
	}
	return call[T](ctx, c, r)
}

// writeMatching sends a deletion or a patch of the documents that match a filter.
func writeMatching[T any](
	ctx context.Context, c *Client, method, coll string, f Filter, in any, opts []WriteOption,
) (*T, Meta, error) {
	if f.Owners != nil {
		return nil, Meta{}, errOwners
	}
	if isEmptyList(f.IDs) {
		return new(T), Meta{}, nil
	}
	r := &request{method: method, path: path("collections", coll, "docs"), query: f.values(), keyed: true}
	return send[T](ctx, c, r, in, opts)
}
