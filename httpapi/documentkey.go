package httpapi

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Below this package, a document of a collection with ids per owner is known by its key (snippet.DocumentKey). This
// file makes keys from the ids and owners of requests, both of which have been validated, so a client can't forge one.
// Whatever renders a document removes the owner from its key with snippet.DocumentID.

// ownerParams name the owner of the document in a path.
var ownerParams = []string{wire.ParamOwnerType, wire.ParamOwnerID}

// namesDocument reports whether the path has a collection and the id of a document.
func (r *route) namesDocument() bool { return strings.Contains(r.Path, "/:collection/docs/:id") }

// checkDocumentOwner parses the owner of the document in the path.
func (x *exchange) checkDocumentOwner() (err error) {
	if x.route.namesDocument() {
		x.documentOwner, err = x.owner()
	}
	return err
}

// keyIn returns the key of the document that the request means by an id.
func (c *call) keyIn(coll *snippet.Collection, id string) string {
	if !coll.IDsPerOwner {
		return id
	}
	return snippet.DocumentKey(id, cmp.Or(c.documentOwner, c.scope))
}

// renderIDs returns a collection's setting ids.
func renderIDs(perOwner bool) string {
	if perOwner {
		return wire.IDsPerOwner
	}
	return wire.IDsGlobal
}

// idsPerOwner validates a collection's setting ids. The result is nil if the setting is absent.
func (b *builder) idsPerOwner(ids *string) (*bool, error) {
	if ids == nil {
		return nil, nil
	}
	if *ids != wire.IDsGlobal && *ids != wire.IDsPerOwner {
		return nil, b.wrong("ids", "must be %s or %s, it is %.40q", wire.IDsGlobal, wire.IDsPerOwner, *ids)
	}
	return new(*ids == wire.IDsPerOwner), nil
}

// setOwner gives the document of a put the owner that the request names outside of the document.
func (b *builder) setOwner(in *wire.DocumentInput, owner *wire.Owner) error {
	if in.Owner != nil && *in.Owner != *owner {
		return b.wrong("owner", "is not %s %q, which the request names as the owner; leave it out",
			owner.Type, owner.ID)
	}
	in.Owner = owner
	return nil
}

// collectionAt reads a collection at a consistency level. It returns nil if there is none.
func (s *service) collectionAt(ctx context.Context, name string, level contract.Level) (*snippet.Collection, error) {
	want := contract.Consistency{Level: level}
	v, _, err := s.backend.View(ctx, want)
	if err != nil {
		return nil, waited(want, err)
	}
	defer v.Close()
	return v.Collection(name)
}

// assumeIDs returns whether to build a command for a collection with ids per owner. The local state is enough for that:
// if it is behind, or can't be read, the state machine answers IDS_CONFLICT.
func (s *service) assumeIDs(ctx context.Context, p *proposal) (perOwner bool, err error) {
	mutations, scope := mutationsOf(p.command), ownerOf(p.command.GetScope())
	namesOwner := func(m *command.Mutation) bool { return !m.NamedOwner(scope).IsZero() }
	if !slices.ContainsFunc(mutations, namesOwner) {
		return false, nil // the keys are the ids in both kinds of collections
	}
	if len(mutations[0].GetDeleteDocuments().GetIds()) > 0 && s.sharded() {
		// The router leaves out the keys that it doesn't find, so no state machine would see that they are wrong.
		coll, err := s.collectionAt(ctx, p.collection, contract.Linearizable)
		return coll != nil && coll.IDsPerOwner, err
	}
	coll, _ := s.collectionAt(ctx, p.collection, contract.Local)
	return coll != nil && coll.IDsPerOwner, nil
}

// setKeys turns the ids in a command into keys, for a collection that has ids per owner before the command, or doesn't.
// It may be called again with the other assumption.
func setKeys(c *command.Command, perOwner bool) {
	scope := ownerOf(c.GetScope())
	for _, m := range mutationsOf(c) {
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
			*key = snippet.DocumentKey(snippet.DocumentID(*key), owner)
		}
	}
}

func ownerOf(o *command.Owner) snippet.Owner { return snippet.Owner{Type: o.GetType(), ID: o.GetId()} }

// exportStart returns the key after which an export begins, or "". owner is the owner whose documents are exported.
func (c *call) exportStart(owner snippet.Owner) (key string, err error) {
	after, err := c.ownerIn(wire.ParamAfterOwnerType, wire.ParamAfterOwnerID)
	if err != nil {
		return "", err
	}
	if !c.params.Has(wire.ParamAfter) {
		if !after.IsZero() {
			return "", wrongParam(wire.ParamAfterOwnerType, "needs %s, the id of that owner's document", wire.ParamAfter)
		}
		return "", nil
	}
	id := c.params.Get(wire.ParamAfter)
	if err := snippet.ValidateID(wire.ParamAfter, id); err != nil {
		return "", badParameter(wire.ParamAfter, err)
	}
	return snippet.DocumentKey(id, cmp.Or(after, owner)), nil
}
