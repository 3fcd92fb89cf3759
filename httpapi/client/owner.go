package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// OwnedBy limits a call to the documents of an owner, which is a *wire.Owner. A call by id then addresses that owner's
// document, as do the operations of a Batch. A document, an operation or a file that names another owner is refused,
// and so is a call with a nil owner.
//
// In a collection with ids per owner, a call by id without this option addresses the ownerless document, unless the
// token is for one owner. In other collections it addresses the document with that id, whoever owns it.
func OwnedBy(owner wire.OwnerCondition) CallOption {
	if owner == nil {
		owner = &wire.Owner{}
	}
	return callOption(func(cfg *callConfig) { cfg.owner = ownerIn(owner) })
}

var errNilOwner = errors.New("client: the owner is nil or empty: name an owner, or leave it out for all owners; " +
	"if nil is to mean all owners, pass owner.OrAny()")

// ownerIn returns the owner of a condition, or nil if the condition sets no limit. A nil pointer becomes the empty
// owner, which ownerOr refuses before the request is sent.
func ownerIn(condition wire.OwnerCondition) *wire.Owner {
	owner, isPointer := condition.(*wire.Owner)
	if isPointer && owner == nil {
		return &wire.Owner{}
	}
	return owner
}

// ownerOr returns the owner of a call whose arguments may name one as well. Two different owners are an error, and so
// is an empty one.
func (cfg *callConfig) ownerOr(named *wire.Owner) (*wire.Owner, error) {
	owner := cmp.Or(cfg.owner, named)
	switch {
	case owner != nil && *owner == wire.Owner{}:
		return nil, errNilOwner
	case named != nil && *named != *owner:
		return nil, fmt.Errorf("client: the call names the owner %q, but has the option OwnedBy %q",
			named.Type+"/"+named.ID, owner.Type+"/"+owner.ID)
	}
	return owner, nil
}

// conditionOr is ownerOr for a field of a request's body. The result is a valid *wire.Owner, or nil.
func (cfg *callConfig) conditionOr(named wire.OwnerCondition) (wire.OwnerCondition, error) {
	owner, err := cfg.ownerOr(ownerIn(named))
	if owner == nil {
		return nil, err
	}
	return owner, nil
}

// addOwner adds the owner of OwnedBy to the query parameters, which may name one already.
func (cfg *callConfig) addOwner(q url.Values) error {
	var named *wire.Owner
	if q.Has(wire.ParamOwnerType) {
		named = &wire.Owner{Type: q.Get(wire.ParamOwnerType), ID: q.Get(wire.ParamOwnerID)}
	}
	owner, err := cfg.ownerOr(named)
	setOwner(q, owner)
	return err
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
	switch in := body.(type) {
	case wire.DocumentInput:
		in.Owner, err = cfg.ownerOr(in.Owner)
		body = in
	case wire.RememberInput:
		in.Owner, err = cfg.conditionOr(in.Owner)
		body = in
	case wire.ForgetInput:
		in.Owner, err = cfg.conditionOr(in.Owner)
		body = in
	case wire.TokenInput:
		in.Owner, err = cfg.conditionOr(in.Owner)
		body = in
	case wire.BatchInput:
		in.Operations, err = cfg.ownedOperations(in.Operations)
		body = in
	default:
		return body, nil
	}
	cfg.owner = nil
	return body, err
}

// ownedOperations returns the operations of a batch with the owner of OwnedBy, which must agree with the owners that
// they name.
func (cfg *callConfig) ownedOperations(operations []wire.Operation) (_ []wire.Operation, err error) {
	operations = slices.Clone(operations)
	for i := range operations {
		op := &operations[i]
		if owner, _ := op.Owner.(*wire.Owner); op.Doc != nil && owner == nil {
			op.Owner = op.Doc.Owner.OrAny() // a put may have a nil owner, like any record
		}
		if op.ID == "" && op.Owner == nil { // the operation is about the collection
			continue
		}
		op.Owner, err = cfg.conditionOr(op.Owner)
		if err != nil {
			return nil, err
		}
	}
	return operations, nil
}

// UsageQuery selects a page of a collection's usage.
type UsageQuery struct {
	// Owner selects one owner.
	Owner wire.OwnerCondition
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
	query := ListQuery{Owner: q.Owner, Limit: q.Limit, Cursor: q.Cursor}.values()
	return read[wire.UsageList](ctx, c, path("collections", coll, "usage"), query, opts)
}
