package shards

import (
	"context"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

// prewriteIDEntry writes the id index entry before a put that will probably create a document. This is only an
// optimization. Without the entry, the owner's shard would log the whole document just to refuse it with
// ID_ENTRY_NEEDED, and the retry would log the document again.
//
// A wrong prediction is harmless. An entry without a document reads as "not found", and a missing entry is requested by
// the owner's shard.
func (s *Shards) prewriteIDEntry(ctx context.Context, w contract.Write, p *plan) error {
	put := p.cmd.GetMutation().GetPutDocument()
	if p.remoteCreate = p.mayCreateRemotely(s.catalog()); !p.remoteCreate {
		return nil
	}
	if isNew, err := s.likelyNew(ctx, p); err != nil || !isNew {
		return nil // the owner's shard requests the entry if it needs one
	}
	owner := put.GetOwner()
	if owner == nil {
		owner = p.cmd.GetScope()
	}
	if scope := p.cmd.GetScope(); scope != nil && ownerOf(scope) != ownerOf(owner) {
		// The put will be refused. It must not take an id for another owner, and each retry must reach the shard that
		// has stored the refusal, whatever the prediction is.
		return nil
	}
	w.Operations = 0 // index maintenance doesn't count against the client's rate limit
	return s.ensureIDEntry(ctx, w, p, &command.IDEntry{Id: put.GetId(), Owner: owner})
}

// mayCreateRemotely reports whether the command is a single put that may create a document in a different shard than
// the one that owns the slot of its id. Only such a put needs an id index entry.
func (p *plan) mayCreateRemotely(c *command.Catalog) bool {
	m := p.cmd.GetMutation()
	if condition := m.GetCondition(); m.GetPutDocument() == nil || condition.GetIfPresent() ||
		condition.GetIfRevision() != 0 {
		return false
	}
	at := p.routes[m.DocumentID()]
	return shardOf(c, at.idSlot) != shardOf(c, at.createSlot)
}

// likelyNew predicts whether the put of a plan creates its document in an existing collection. If this node's shard
// owns the slot of the id or of the owner, a local read tells. Otherwise the prediction is that the put does the same
// as the previous one.
func (s *Shards) likelyNew(ctx context.Context, p *plan) (bool, error) {
	g, err := s.servingGroup()
	if err != nil {
		return false, err
	}
	v, err := g.ReadView(ctx, contract.Consistency{Level: contract.Local})
	if err != nil {
		return false, err
	}
	defer v.Close()
	if coll, err := v.Collection(p.collection); err != nil || coll == nil || coll.IDsPerOwner {
		return false, err
	}
	id, catalog := p.cmd.GetMutation().DocumentID(), s.catalog()
	for _, slot := range []byte{p.routes[id].idSlot, p.routes[id].createSlot} {
		if shardOf(catalog, slot) == s.o.Name {
			found, err := lookup(v, p.collection, slot, id)
			return err == nil && found.empty() && found.Slot.authoritative(0), err
		}
	}
	return s.lastPutCreated.Load(), nil
}

// notePutOutcome records whether a put created its document, for the next prediction of likelyNew.
func (s *Shards) notePutOutcome(p *plan, r *command.Result) {
	if p.remoteCreate && r.GetOutcome().Applied() {
		s.lastPutCreated.Store(r.GetOutcome() == command.Outcome_CREATED)
	}
}
