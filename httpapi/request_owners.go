package httpapi

import (
	"fmt"
	"slices"

	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/jsonbody"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// checkOwners checks the field owners of a list, a count or a recall, and returns the owners sorted and without
// duplicates. The result is nil if the field is absent. hasOwner says that the request also names a single owner.
func (c *call) checkOwners(given []wire.Owner, hasOwner bool) ([]snippet.Owner, error) {
	switch {
	case given == nil:
		return nil, nil
	case len(given) == 0:
		return nil, apierr.Field("owners", "is empty: name an owner, or skip the request")
	case len(given) > snippet.MaxSearchOwners:
		return nil, apierr.Field("owners", "may have at most %d entries, it has %d", snippet.MaxSearchOwners, len(given))
	case hasOwner:
		return nil, apierr.Field("owners", "and a single owner exclude each other: put that owner into the list")
	}
	owners := make([]snippet.Owner, len(given))
	for i, o := range given {
		var err error
		owners[i], err = c.checkOwner(fmt.Sprintf("owners[%d]", i), o)
		if err != nil {
			return nil, err
		}
	}
	c.activity.For(owners...)
	slices.SortFunc(owners, snippet.CompareOwners)
	return slices.Compact(owners), nil
}

// checkOwner checks that an owner in a request's body is valid, and that the token may see its documents.
func (c *call) checkOwner(field string, given wire.Owner) (snippet.Owner, error) {
	owner := snippet.Owner{Type: given.Type, ID: given.ID}
	if owner.IsZero() {
		return owner, apierr.Field(field, "needs a type and an id")
	}
	if err := snippet.ValidateOwner(field, owner); err != nil {
		return owner, err
	}
	return owner, c.allowOwner(owner)
}

// limitingOwner returns the owner to which the body of a write limits itself, or nil if the field is absent.
func limitingOwner(given wire.OwnerCondition) (*wire.Owner, error) {
	owner, isPresent := given.(*wire.Owner)
	if isPresent && owner == nil {
		return nil, apierr.Null("owner")
	}
	return owner, nil
}

// setOwners applies the field owners of a body form.
func (c *call) setOwners(given []wire.Owner) error {
	owners, err := c.checkOwners(given, c.params.Has(wire.ParamOwnerType) || c.params.Has(wire.ParamOwnerID))
	if err != nil {
		return err
	}
	if len(owners) == 1 { // this needs no merge, and is all that a token for one owner can ask for
		c.params.Set(wire.ParamOwnerType, owners[0].Type)
		c.params.Set(wire.ParamOwnerID, owners[0].ID)
		return nil
	}
	c.owners = owners
	return nil
}

// setOwnersOfRecall checks whose facts a recall asks for. Afterwards in.Owners is nil, or has several owners in order.
func (c *call) setOwnersOfRecall(in *wire.RecallInput) error {
	named, _ := in.Owner.(*wire.Owner) // a read takes null as absent
	owners, err := c.checkOwners(in.Owners.Items(), named != nil)
	if err != nil {
		return err
	}
	in.Owners = nil
	switch len(owners) {
	case 0:
		in.Owner, err = c.ownerOfFacts(named)
	case 1:
		in.Owner = jsonbody.Owner(owners[0])
	default:
		in.Owners = new(wire.Only[wire.Owner])
		for _, owner := range owners {
			*in.Owners = append(*in.Owners, wire.Owner(owner))
		}
	}
	return err
}
