package write

import (
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

// applyDefaultEmbedder sets the default embedder on a collection that the command is about to create, unless the
// client sends vectors of its own or a dimension, and so makes the embeddings. If another write creates the collection
// between this check and the command, that write's choice stands.
func (o *Operation) applyDefaultEmbedder(ctx context.Context, p *Proposal) error {
	name := o.w.opts.DefaultEmbedder
	if name == "" || o.ExistingCollection || o.w.hasClientVectors(p, name) {
		return nil
	}
	mutations := mutationsOf(p.command)
	creates := func(m *command.Mutation) bool {
		put, condition := m.GetPutCollection(), m.GetCondition()
		return m.GetPutDocument() != nil && condition.GetIfRevision() == 0 && !condition.GetIfPresent() ||
			put != nil && put.Embedder == nil && put.Dimension == nil && !put.GetReindex()
	}
	if !slices.ContainsFunc(mutations, creates) {
		return nil
	}
	if mutations[0].GetPutCollection().GetIdsPerOwner() && !creates(mutations[0]) {
		return nil // a collection that is created before this batch would have global ids
	}
	v, err := o.w.node.View(ctx, contract.Consistency{Level: contract.Local})
	if err != nil {
		return err
	}
	defer v.Close()
	if coll, err := v.Collection(p.collection); err != nil || coll != nil {
		return err
	}
	dimension := proto.Uint32(uint32(o.w.opts.Embedders.Dimensions(name)))
	for _, m := range mutations {
		if put := m.GetPutCollection(); put != nil && creates(m) {
			put.Embedder, put.Dimension = &name, dimension
			return nil
		}
	}
	first := &command.Mutation{
		Collection: p.collection,
		Condition:  &command.Condition{IfAbsent: true},
		Op: &command.Mutation_PutCollection{
			PutCollection: &command.PutCollection{Embedder: &name, Dimension: dimension},
		},
	}
	// With the scope, the collection counts against the owner's limit and gets the default quota. If it exists by now,
	// the refusal doesn't matter.
	op := &command.Command_Mutation{Mutation: first}
	_, err = o.w.node.ProposeFor(ctx, o.origin(0), &command.Command{Scope: p.command.GetScope(), Op: op})
	return err
}
