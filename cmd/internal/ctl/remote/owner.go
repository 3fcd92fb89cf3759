package remote

import (
	"context"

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

// OwnedIDs are the ids of one owner's documents. Owner is nil if their keys are just ids.
type OwnedIDs struct {
	Owner *wire.Owner
	IDs   []string
}

// Filter returns the filter for some of the ids.
func (o OwnedIDs) Filter(ids []string) client.Filter {
	return client.Filter{Owner: o.Owner.OrAny(), IDs: client.Only(ids)}
}

// GroupByOwner groups document keys by their owners, because a request can name only one.
func GroupByOwner(keys []string) (groups []OwnedIDs) {
	position := map[snippet.Owner]int{}
	for _, key := range keys {
		i, ok := position[snippet.KeyOwner(key)]
		if !ok {
			i = len(groups)
			groups = append(groups, OwnedIDs{Owner: KeyOwner(key)})
			position[snippet.KeyOwner(key)] = i
		}
		groups[i].IDs = append(groups[i].IDs, snippet.DocumentID(key))
	}
	return groups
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
