package client

import (
	"context"
	"fmt"
	"net/url"
	"slices"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// OwnedBy limits a call to the documents of an owner. A call by id then addresses that owner's document, as do the
// operations of a Batch that name no owner. nil has no effect, so the Owner of a hit or a change can be passed as it
// is.
//
// In a collection with ids per owner, a call by id without an owner addresses the ownerless document, unless the token
// is for one owner. In other collections the option is not needed, and a document of another owner is not found.
// Nodes of releases without ids per owner refuse the option in calls by id.
func OwnedBy(owner *wire.Owner) CallOption {
	return callOption(func(cfg *callConfig) { cfg.owner = owner })
}

// ownerOr returns the owner of a call whose arguments may name one as well. Two different owners are an error.
func (cfg *callConfig) ownerOr(named *wire.Owner) (*wire.Owner, error) {
	switch {
	case cfg.owner == nil:
		return named, nil
	case named != nil && *named != *cfg.owner:
		return nil, fmt.Errorf("client: the call names the owner %q, but has the option OwnedBy %q",
			named.Type+"/"+named.ID, cfg.owner.Type+"/"+cfg.owner.ID)
	}
	return cfg.owner, nil
}

// addOwner adds the owner of OwnedBy to the query parameters.
func (cfg *callConfig) addOwner(q url.Values) error {
	if q.Has(wire.ParamOwnerType) {
		_, err := cfg.ownerOr(&wire.Owner{Type: q.Get(wire.ParamOwnerType), ID: q.Get(wire.ParamOwnerID)})
		return err
	}
	setOwner(q, cfg.owner)
	return nil
}

func setOwner(q url.Values, owner *wire.Owner) {
	if owner != nil {
		q.Set(wire.ParamOwnerType, owner.Type)
		q.Set(wire.ParamOwnerID, owner.ID)
	}
}

// moveOwnerToBody returns the body of a write with the owner of OwnedBy in it, if that kind of body has owners. The
// owner is then removed from cfg. The caller's values are not modified.
func (cfg *callConfig) moveOwnerToBody(body any) (_ any, err error) {
	if cfg.owner == nil {
		return body, nil
	}
	switch in := body.(type) {
	case wire.DocumentInput:
		in.Owner, err = cfg.ownerOr(in.Owner)
		body = in
	case wire.RememberInput:
		in.Owner, err = cfg.ownerOr(in.Owner)
		body = in
	case wire.ForgetInput:
		in.Owner, err = cfg.ownerOr(in.Owner)
		body = in
	case wire.BatchInput:
		in.Operations = slices.Clone(in.Operations)
		for i := range in.Operations {
			op := &in.Operations[i]
			namesOwner := op.Owner != nil || op.Doc != nil && op.Doc.Owner != nil
			if op.ID != "" && !namesOwner { // an operation without an id is about the collection
				op.Owner = cfg.owner
			}
		}
		body = in
	default:
		return body, nil
	}
	cfg.owner = nil
	return body, err
}

// UsageQuery selects a page of a collection's usage.
type UsageQuery struct {
	// Owner selects one owner; nil means all.
	Owner *wire.Owner
	// Limit is the maximum number of owners, 0 for the node's default.
	Limit int
	// Cursor is the NextCursor of the previous page.
	Cursor string
}

// ListUsage returns how many documents and bytes each owner stores in a collection, as its quota counts them. A token
// for one owner gets only that owner's usage.
func (c *Client) ListUsage(
	ctx context.Context, coll string, q UsageQuery, opts ...ReadOption,
) (*wire.UsageList, Meta, error) {
	query := ListQuery{Filter: Filter{Owner: q.Owner}, Limit: q.Limit, Cursor: q.Cursor}.values()
	return read[wire.UsageList](ctx, c, path("collections", coll, "usage"), query, opts)
}
