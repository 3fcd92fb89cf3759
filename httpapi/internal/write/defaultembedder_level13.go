package write

import (
	"context"
	"slices"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

// This file serves a cluster below command.DefaultEmbedderLevel, whose commands can't carry the default embedder.
// Delete it, with its two calls and Command.AssumeCollection, when command.BaseLevel reaches that level.

// checkAndSetDefaultEmbedder reads whether the command is about to create its collection, and if so sets the default
// embedder. Another write may create the collection in between, which then gets the embedder too.
func (o *Operation) checkAndSetDefaultEmbedder(ctx context.Context, p *Proposal) error {
	mutations := p.command.Mutations()
	if !slices.ContainsFunc(mutations, takesDefaultEmbedder) {
		return nil
	}
	if mutations[0].GetPutCollection().GetIdsPerOwner() && !takesDefaultEmbedder(mutations[0]) {
		// The batch creates the collection itself, with ids per owner and its own choice of vectors. If
		// createCollection came first, the collection would have global ids.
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

// recreateCollection follows the refusal COLLECTION_GONE, so that the command can be proposed again.
func (o *Operation) recreateCollection(ctx context.Context, p *Proposal, refusal *command.Result) error {
	p.command.AssumeCollection(false)
	return o.createCollection(ctx, p, contract.Consistency{Level: contract.Session, MinIndex: refusal.GetIndex()})
}
