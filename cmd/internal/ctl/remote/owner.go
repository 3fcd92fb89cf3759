package remote

import (
	"context"
	"errors"

	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// SameOwner reports whether two owners are equal, or both absent.
func SameOwner(a, b *wire.Owner) bool {
	if a == nil || b == nil {
		return a == b
	}
	return *a == *b
}

// DocumentKey returns the key of a document in a collection with ids per owner.
func DocumentKey(id string, owner *wire.Owner) string {
	if owner == nil {
		return id
	}
	return snippet.DocumentKey(id, snippet.Owner{Type: owner.Type, ID: owner.ID})
}

// KeyOwner returns the owner in a document key; nil if the key is just an id.
func KeyOwner(key string) *wire.Owner {
	if !snippet.KeyHasOwner(key) {
		return nil
	}
	owner := snippet.KeyOwner(key)
	return &wire.Owner{Type: owner.Type, ID: owner.ID}
}

// FiltersOf returns one filter for each owner of these document keys, because a request can name only one.
func FiltersOf(keys []string) (filters []client.Filter) {
	position := map[snippet.Owner]int{}
	for _, key := range keys {
		i, ok := position[snippet.KeyOwner(key)]
		if !ok {
			i = len(filters)
			filters = append(filters, client.Filter{Owner: KeyOwner(key)})
			position[snippet.KeyOwner(key)] = i
		}
		filters[i].IDs = append(filters[i].IDs, snippet.DocumentID(key))
	}
	return filters
}

// WithOwner sends a request by id with its owner. If the node is of a release that doesn't take an owner there, it
// sends the request again without one: such a cluster has no collection with ids per owner.
func WithOwner(owner *wire.Owner, send func(*wire.Owner) error) error {
	err := send(owner)
	if owner != nil && isOwnerRefused(err) {
		return send(nil)
	}
	return err
}

// isOwnerRefused reports whether a node has refused a request because of the parameters that name an owner.
func isOwnerRefused(err error) bool {
	refused, ok := errors.AsType[*client.Error](err)
	if !ok || refused.Problem.Code != wire.CodeInvalidParameter {
		return false
	}
	return refused.Problem.Field == wire.ParamOwnerType || refused.Problem.Field == wire.ParamOwnerID
}

// HasIDsPerOwner reports whether requests by id must name the owner. They needn't if the collection doesn't exist yet,
// or if the token is for one owner, which may not read the collection's settings.
func HasIDsPerOwner(
	ctx context.Context, cl *client.Client, collection string, opts ...client.ReadOption,
) (bool, error) {
	c, _, err := cl.GetCollection(ctx, collection, opts...)
	if IsMissing(err) || IsForbidden(err) {
		return false, nil
	}
	return err == nil && c.IDs == wire.IDsPerOwner, err
}
