package shards

import (
	"context"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

// foresee sets the signpost of a document before its home asks for it, if it is likely to be new: the home would refuse
// the document with an entry as large as that. A wrong guess does no harm: a signpost without a document leads to "not
// found", and one that is missing is asked for.
func (s *Shards) foresee(ctx context.Context, w contract.Write, p *plan) error {
	put := p.c.GetMutation().GetPutDocument()
	if p.away = p.createsAway(s.catalog()); !p.away {
		return nil
	}
	if isNew, err := s.likelyNew(ctx, p); err != nil || !isNew {
		return nil // the home says what it needs
	}
	owner := put.GetOwner()
	if owner == nil {
		owner = p.c.GetScope()
	}
	w.Operations = 0 // as in follow
	return s.see(ctx, w, p, &command.IDEntry{Id: put.GetId(), Owner: owner})
}

// createsAway reports whether a command creates a document, if that isn't there, whose home is in another shard than
// the slot of its id.
func (p *plan) createsAway(c *command.Catalog) bool {
	m := p.c.GetMutation()
	if condition := m.GetCondition(); m.GetPutDocument() == nil || condition.GetIfPresent() ||
		condition.GetIfRevision() != 0 {
		return false
	}
	at := p.places[m.DocumentID()]
	return shardOf(c, at.own) != shardOf(c, at.home)
}

// likelyNew reports whether a document is probably new, in a collection that is there. This node's state may know. Else
// it is as the last one was.
func (s *Shards) likelyNew(ctx context.Context, p *plan) (bool, error) {
	g, err := s.own()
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
	id, catalog := p.c.GetMutation().DocumentID(), s.catalog()
	for _, slot := range []byte{p.places[id].own, p.places[id].home} {
		if shardOf(catalog, slot) == s.o.Name {
			found, err := look(v, p.collection, slot, id)
			return err == nil && found.nothing() && found.Slot.final(0), err
		}
	}
	return s.creates.Load(), nil
}

// learn notes whether a document that clients have put was new.
func (s *Shards) learn(p *plan, r *command.Result) {
	if p.away && r.GetOutcome().Applied() {
		s.creates.Store(r.GetOutcome() == command.Outcome_CREATED)
	}
}
