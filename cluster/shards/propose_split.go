package shards

import (
	"context"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// split divides a deletion or patch of many documents into one mutation per shard, by where the documents are now.
// Documents that don't exist are left out, as a single shard would skip them. commitShard always gets a mutation, even
// an empty one.
func (rt *router) split(
	ctx context.Context, catalog *command.Catalog, m *command.Mutation, commitShard string,
) (map[string]*command.Mutation, error) {
	deletion := m.GetDeleteDocuments()
	patch := m.GetPatchDocuments()
	found := append(append([]*command.FoundDocument{}, deletion.GetDocuments()...), patch.GetDocuments()...)
	ids := append([]string{}, deletion.GetIds()...)
	for _, f := range found {
		ids = append(ids, f.GetId())
	}
	locations, err := rt.reads.locateDocuments(ctx, m.GetCollection(), ids)
	if err != nil {
		return nil, err
	}
	// A document that may migrate at any moment is named in its shard and in that shard's migration targets, so that
	// the transaction locks it wherever it is. If a newer migration has started than this catalog knows, the shards
	// refuse the mutation because of Place.Move.
	shardsOf := func(id string) []string {
		if locations[id] == "" {
			return nil
		}
		return append(migrationTargets(catalog, locations[id]), locations[id])
	}
	parts := map[string]*command.Mutation{}
	part := func(shard string) *command.Mutation {
		p := parts[shard]
		if p == nil {
			p = &command.Mutation{Collection: m.GetCollection(), Condition: m.GetCondition(), Links: m.GetLinks()}
			if catalog != nil {
				p.Place = &command.Place{Move: catalog.GetMove()}
			}
			// More only comes back in the result, so one part is enough to carry it.
			more := shard == commitShard && (deletion.GetMore() || patch.GetMore())
			if deletion != nil {
				p.Op = &command.Mutation_DeleteDocuments{DeleteDocuments: &command.DeleteDocuments{More: more}}
			} else {
				p.Op = &command.Mutation_PatchDocuments{PatchDocuments: &command.PatchDocuments{
					More: more, MetadataPatch: patch.GetMetadataPatch(),
				}}
			}
			parts[shard] = p
		}
		return p
	}
	part(commitShard)
	for _, f := range found {
		for _, shard := range shardsOf(f.GetId()) {
			p := part(shard)
			if in := p.GetDeleteDocuments(); in != nil {
				in.Documents = append(in.Documents, f)
			} else {
				p.GetPatchDocuments().Documents = append(p.GetPatchDocuments().Documents, f)
			}
		}
	}
	for _, id := range deletion.GetIds() {
		for _, shard := range shardsOf(id) {
			d := part(shard).GetDeleteDocuments()
			d.Ids = append(d.Ids, id)
		}
	}
	return parts, nil
}

// deleteOwnerByIDs rewrites the deletion of an owner's documents as a deletion of up to snippet.MaxOwnerDelete listed
// ids. It is used while the owner's slot is migrating and the documents are in two shards.
func (rt *router) deleteOwnerByIDs(ctx context.Context, m *command.Mutation) (*command.Mutation, error) {
	v, err := rt.reads.linearizableView(ctx)
	if err != nil {
		return nil, err
	}
	defer v.Close()
	coll, err := v.Collection(m.GetCollection())
	if err != nil {
		return nil, err
	}
	in := &command.DeleteDocuments{}
	q := snippet.ListQuery{Owner: ownerOf(m.GetDeleteOwner().GetOwner()), Limit: snippet.MaxPage}
	for coll != nil && len(in.GetIds())+snippet.MaxPage <= snippet.MaxOwnerDelete {
		page, err := v.Documents(ctx, coll.ID, q)
		if err != nil {
			return nil, err
		}
		for _, d := range page.Documents {
			in.Ids = append(in.Ids, d.ID)
		}
		q.Cursor = page.NextCursor
		in.More = q.Cursor != ""
		if !in.More {
			break
		}
	}
	return &command.Mutation{
		Collection: m.GetCollection(), Condition: m.GetCondition(),
		Op: &command.Mutation_DeleteDocuments{DeleteDocuments: in},
	}, nil
}
