package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"

	"github.com/snipdb/snipdb/httpapi/internal/emptyvalue"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// Only makes a list of ids, owners or collections that limits a call:
//
//	db.DeleteDocuments(ctx, "notes", client.Filter{IDs: client.Only(ticked), Owner: &user})
//	db.Search(ctx, "notes", wire.SearchInput{Text: text, Owners: client.Only(teams)})
//
// A list that is nil or empty matches nothing, so the call sends no request and returns an empty result. There is one
// exception: a read with both OwnedBy and an empty list of owners reads the documents of the owner in OwnedBy.
func Only[T string | wire.Owner](list []T) *wire.Only[T] {
	if list == nil {
		list = []T{} // nil would be encoded as null
	}
	return (*wire.Only[T])(&list)
}

// isEmptyList reports whether a list was given, and has no entries.
func isEmptyList[T string | wire.Owner](list *wire.Only[T]) bool {
	return list != nil && len(*list) == 0
}

// ownersBeside returns the list of owners that a read should send. That is normally owners itself. If the call has the
// option OwnedBy, an empty list becomes nil, and a non-empty list is an error.
func (cfg *callConfig) ownersBeside(owners *wire.Only[wire.Owner]) (*wire.Only[wire.Owner], error) {
	switch {
	case cfg.owner == nil:
		return owners, nil
	case len(owners.Items()) > 0:
		return nil, errors.New("client: a read takes either OwnedBy or Owners")
	}
	_, err := cfg.ownerOr(nil)
	return nil, err
}

// errOwners refuses Filter.Owners in a deletion, a patch or an export.
var errOwners = errors.New("client: only lists and counts take Filter.Owners; make this call for one Owner at a time")

// readMatching sends a list or count request to the route that ends with segment. q must already hold the query
// parameters of f, and the call's other parameters. If the filter has an empty list of ids or owners, readMatching
// sends no request and returns the argument named nothing.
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
	// A list of owners can only be sent in a POST body. This request must never fall back to a GET with query
	// parameters, which would lose the list.
	if owners != nil {
		r.path = path("collections", coll, bodyForms[r.method+" "+segment])
		r.method = http.MethodPost
		r.query.Del(wire.ParamID)
		r.query.Del(wire.ParamFilter)
		body := wire.SelectionInput{IDs: f.IDs.Items(), Filter: json.RawMessage(f.Match), Owners: *owners}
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
	if err := emptyvalue.Check(f.Match); err != nil {
		return nil, Meta{}, fmt.Errorf("client: in Filter.Match, %w", err)
	}
	if isEmptyList(f.IDs) {
		return new(T), Meta{}, nil
	}
	r := &request{
		method: method, path: path("collections", coll, "docs"), query: f.values(), keyed: true, divisible: true,
	}
	return send[T](ctx, c, r, in, opts)
}
