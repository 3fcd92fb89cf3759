package write

import (
	"cmp"
	"context"
	"slices"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/internal/query"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Below the API, a document of a collection with ids per owner is known by its key (snippet.Key). This
// file makes keys from the ids and owners of requests, both of which have been validated, so a client can't forge one.
// Whatever renders a document removes the owner from its key with Key.ID.

// idsPerOwner validates a collection's setting ids. The result is nil if the setting is absent.
func (b *Builder) idsPerOwner(ids *string) (*bool, error) {
	if ids == nil {
		return nil, nil
	}
	if *ids != wire.IDsGlobal && *ids != wire.IDsPerOwner {
		return nil, b.wrong("ids", "must be %s or %s, it is %.40q", wire.IDsGlobal, wire.IDsPerOwner, *ids)
	}
	return new(*ids == wire.IDsPerOwner), nil
}

// SetOwner gives the document of a put the owner that the request names outside of the document.
func (b *Builder) SetOwner(in *wire.DocumentInput, owner *wire.Owner) error {
	if in.Owner != nil && *in.Owner != *owner {
		return b.wrong("owner", "is not %s %q, which the request names as the owner; leave it out",
			owner.Type, owner.ID)
	}
	in.Owner = owner
	return nil
}

// assumeIDs returns whether to build a command for a collection with ids per owner. The local state is enough for that:
// if it is behind, or can't be read, the state machine answers IDS_CONFLICT.
func (w *Writer) assumeIDs(ctx context.Context, p *Proposal) (perOwner bool, err error) {
	mutations := p.command.Mutations()
	scope := OwnerOf(p.command.GetScope())
	namesOwner := func(m *command.Mutation) bool { return !m.NamedOwner(scope).IsZero() }
	if !slices.ContainsFunc(mutations, namesOwner) {
		return false, nil // the keys are the ids in both kinds of collections
	}
	if len(mutations[0].GetDeleteDocuments().GetIds()) > 0 && w.opts.Sharded() {
		// A wrong guess is normally caught by the state machine. But until all shards have command.CatalogLevel, the
		// router drops the keys that it doesn't find, so no state machine would see them. Read the newest state
		// instead.
		coll, err := query.CollectionAt(ctx, w.node, p.collection, contract.Linearizable)
		return coll != nil && coll.IDsPerOwner, err
	}
	coll, _ := w.localCollection(ctx, p)
	return coll != nil && coll.IDsPerOwner, nil
}

// setKeys turns the ids in a command into keys, for a collection that has ids per owner before the command, or doesn't.
// It may be called again with the other assumption.
func setKeys(c *command.Command, perOwner bool) {
	scope := OwnerOf(c.GetScope())
	for _, m := range c.Mutations() {
		// A batch can change the kind of ids for its later operations. After a deletion, a put creates the collection
		// again, with global ids.
		if put := m.GetPutCollection(); put != nil && put.IdsPerOwner != nil {
			perOwner = put.GetIdsPerOwner()
		} else if m.GetDeleteCollection() != nil {
			perOwner = false
		}
		var owner snippet.Owner
		if perOwner {
			owner = m.NamedOwner(scope)
		}
		for key := range m.ClientKeys() {
			id := snippet.Key(*key).ID() // without the owner that an earlier call may have added
			*key = string(snippet.KeyOf(id, owner))
		}
	}
}

// OwnerOf converts the owner of a command or a result; nil is the zero owner.
func OwnerOf(o *command.Owner) snippet.Owner { return snippet.Owner{Type: o.GetType(), ID: o.GetId()} }

// OnlyOwner returns the owner that a command names. It is zero if the command names none, or several.
func OnlyOwner(c *command.Command) (only snippet.Owner) {
	for _, m := range c.Mutations() {
		named := cmp.Or(OwnerOf(m.GetDeleteOwner().GetOwner()), m.NamedOwner(OwnerOf(c.GetScope())))
		only = cmp.Or(only, named)
		if !named.IsZero() && named != only {
			return snippet.Owner{}
		}
	}
	return only
}
