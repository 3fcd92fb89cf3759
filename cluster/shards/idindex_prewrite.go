package shards

import (
	"context"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

// prewriteIDEntry sets the signpost of a document before its home asks for it, if it is likely to be new: the home would refuse
// the document with an entry as large as that. A wrong guess does no harm: a signpost without a document leads to "not
// found", and one that is missing is asked for.
func (s *Shards) prewriteIDEntry(ctx context.Context, w contract.Write, p *plan) error {
	put := p.cmd.GetMutation().GetPutDocument()
	if p.remoteCreate = p.mayCreateRemotely(s.catalog()); !p.remoteCreate {
		return nil
	}
	if isNew, err := s.likelyNew(ctx, p); err != nil || !isNew {
		return nil // the home says what it needs
	}
	owner := put.GetOwner()
	if owner == nil {
		owner = p.cmd.GetScope()
	}
	w.Operations = 0 // as in follow
	return s.ensureIDEntry(ctx, w, p, &command.IDEntry{Id: put.GetId(), Owner: owner})
}

// mayCreateRemotely reports whether a command creates a document, if that isn't there, whose home is in another shard than
// the slot of its id.
func (p *plan) mayCreateRemotely(c *command.Catalog) bool {
	m := p.cmd.GetMutation()
	if condition := m.GetCondition(); m.GetPutDocument() == nil || condition.GetIfPresent() ||
		condition.GetIfRevision() != 0 {
		return false
	}
	at := p.routes[m.DocumentID()]
	return shardOf(c, at.idSlot) != shardOf(c, at.createSlot)
}

// likelyNew reports whether a document is probably new, in a collection that is there. This node's state may know. Else
// it is as the last one was.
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
	if coll, err := v.Collection(p.collection); err != nil || coll == nil {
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

// notePutOutcome notes whether a document that clients have put was new.
func (s *Shards) notePutOutcome(p *plan, r *command.Result) {
	if p.remoteCreate && r.GetOutcome().Applied() {
		s.lastPutCreated.Store(r.GetOutcome() == command.Outcome_CREATED)
	}
}
