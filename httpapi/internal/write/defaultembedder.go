package write

import (
	"context"
	"slices"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// applyDefaultEmbedder sets the default embedder on a collection that the command is about to create, unless the
// client sends vectors of its own or a dimension, and so makes the embeddings.
func (o *Operation) applyDefaultEmbedder(ctx context.Context, p *Proposal) error {
	name := o.w.opts.DefaultEmbedder
	if name == "" || o.ExistingCollection || o.ownVectors || o.w.hasClientVectors(p, name) {
		return nil
	}
	mutations := p.command.Mutations()
	if !slices.ContainsFunc(mutations, takesDefaultEmbedder) {
		return nil
	}
	if mutations[0].GetPutCollection().GetIdsPerOwner() && !takesDefaultEmbedder(mutations[0]) {
		// The batch creates the collection itself, with ids per owner and its own choice of vectors. If createCollection
		// came first, the collection would have global ids.
		return nil
	}
	for i, m := range mutations {
		put := m.GetPutCollection()
		if put == nil || !takesDefaultEmbedder(m) {
			continue
		}
		if followsDeletion := i > 0 && mutations[i-1].GetDeleteCollection() != nil; !followsDeletion {
			// The local state won't do: if it lacked a collection that exists, the put would change its embedder.
			coll, err := o.w.collectionAt(ctx, p, contract.Consistency{Level: contract.Linearizable})
			if err != nil || coll != nil {
				return err
			}
		}
		o.w.setDefaultEmbedder(put)
		return nil
	}
	// The local state may still have a collection that was deleted. The state machine then answers COLLECTION_GONE.
	p.command.AssumeCollection(true)
	if coll, err := o.w.localCollection(ctx, p); err != nil || coll != nil {
		return err
	}
	return o.createCollection(ctx, p, contract.Consistency{Level: contract.Local})
}

func (w *Writer) setDefaultEmbedder(put *command.PutCollection) {
	put.Embedder = new(w.opts.DefaultEmbedder)
	put.Dimension = new(uint32(w.opts.Embedders.Dimensions(w.opts.DefaultEmbedder)))
}

// takesDefaultEmbedder reports whether a mutation may create its collection without saying where its vectors come from.
func takesDefaultEmbedder(m *command.Mutation) bool {
	if m.GetPutDocument() != nil {
		condition := m.GetCondition()
		needsStoredDocument := condition.GetIfRevision() != 0 || condition.GetIfPresent()
		return !needsStoredDocument
	}
	put := m.GetPutCollection()
	if put == nil || put.GetReindex() {
		return false
	}
	return put.Embedder == nil && put.Dimension == nil
}

// createCollection creates the collection of a proposal with the default embedder, unless it exists in state. The put
// of a document would create it without an embedder. If another write creates it first, that write's choice stands.
//
// A node does that for one write per collection at a time. With shards, each creation is a transaction in all of them,
// and those of an import's first lines would conflict with each other until their deadlines.
func (o *Operation) createCollection(ctx context.Context, p *Proposal, state contract.Consistency) error {
	done := make(chan struct{})
	for {
		other, running := o.w.creating.LoadOrStore(p.collection, done)
		if !running {
			break
		}
		select {
		case <-other.(chan struct{}):
		case <-ctx.Done():
			return contract.ErrExpired
		}
	}
	defer close(done)
	defer o.w.creating.Delete(p.collection)
	coll, err := o.w.collectionAt(ctx, p, state)
	if err != nil || coll != nil { // usually the write that this one has waited for has created it
		return err
	}
	put := &command.PutCollection{}
	o.w.setDefaultEmbedder(put)
	first := &command.Mutation{
		Collection: p.collection,
		Condition:  &command.Condition{IfAbsent: true},
		Op:         &command.Mutation_PutCollection{PutCollection: put},
	}
	// With the scope, the collection counts against the owner's limit and gets the default quota. If it exists by now,
	// the refusal doesn't matter.
	op := &command.Command_Mutation{Mutation: first}
	_, err = o.w.node.ProposeFor(ctx, o.origin(0), &command.Command{Scope: p.command.GetScope(), Op: op})
	return err
}

// localCollection returns the collection of a proposal in this node's state, which may lag, or nil.
func (w *Writer) localCollection(ctx context.Context, p *Proposal) (*snippet.Collection, error) {
	return w.collectionAt(ctx, p, contract.Consistency{Level: contract.Local})
}
