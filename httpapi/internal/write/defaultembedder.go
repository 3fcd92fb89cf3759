package write

import (
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/internal/query"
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
	if exists, err := o.w.hasCollection(ctx, p.collection); err != nil || exists {
		return err
	}
	dimension := proto.Uint32(uint32(o.w.opts.Embedders.Dimensions(name)))
	for _, m := range mutations {
		if put := m.GetPutCollection(); put != nil && creates(m) {
			put.Embedder, put.Dimension = &name, dimension
			return nil
		}
	}
	return o.createCollection(ctx, p, &command.PutCollection{Embedder: &name, Dimension: dimension})
}

// createCollection creates the collection of a proposal, unless it exists.
//
// A node does that for one write per collection at a time. With shards, each creation is a transaction in all of them,
// and those of an import's first lines would conflict with each other until their deadlines.
func (o *Operation) createCollection(ctx context.Context, p *Proposal, put *command.PutCollection) error {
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
	if exists, err := o.w.hasCollection(ctx, p.collection); err != nil || exists {
		return err
	}
	first := &command.Mutation{
		Collection: p.collection,
		Condition:  &command.Condition{IfAbsent: true},
		Op:         &command.Mutation_PutCollection{PutCollection: put},
	}
	// With the scope, the collection counts against the owner's limit and gets the default quota. If it exists by now,
	// the refusal doesn't matter.
	op := &command.Command_Mutation{Mutation: first}
	_, err := o.w.node.ProposeFor(ctx, o.origin(0), &command.Command{Scope: p.command.GetScope(), Op: op})
	return err
}

// hasCollection reports whether a collection exists in this node's state, which may lag.
func (w *Writer) hasCollection(ctx context.Context, name string) (bool, error) {
	coll, err := query.CollectionAt(ctx, w.node, name, contract.Local)
	return coll != nil, err
}
