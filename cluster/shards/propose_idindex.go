package shards

import (
	"context"
	"fmt"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

// prewriteIDEntry writes the id index entry before a put that will probably create a document. This is only an
// optimization. Without the entry, the owner's shard would log the whole document just to refuse it with
// ID_ENTRY_NEEDED, and the retry would log the document again.
//
// A wrong prediction is harmless. An entry without a document reads as "not found", and a missing entry is requested by
// the owner's shard.
func (rt *router) prewriteIDEntry(ctx context.Context, w contract.Write, p *plan) error {
	put := p.cmd.GetMutation().GetPutDocument()
	p.remoteCreate = p.mayCreateRemotely(rt.catalog.current())
	if !p.remoteCreate {
		return nil
	}
	if isNew, err := rt.likelyNew(ctx, p); err != nil || !isNew {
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
	return rt.ensureIDEntry(ctx, w, p, &command.IDEntry{Id: put.GetId(), Owner: owner})
}

// mayCreateRemotely reports whether the command is a single put that may create a document in a different shard than
// the one that owns the slot of its id. Only such a put needs an id index entry.
func (p *plan) mayCreateRemotely(c *command.Catalog) bool {
	m := p.cmd.GetMutation()
	mustExist := m.GetCondition().GetIfPresent() || m.GetCondition().GetIfRevision() != 0
	if m.GetPutDocument() == nil || mustExist {
		return false
	}
	at := p.routes[m.DocumentID()]
	return shardOf(c, at.idSlot) != shardOf(c, at.createSlot)
}

// likelyNew predicts whether the put of a plan creates its document in an existing collection. If this node's shard
// owns the slot of the id or of the owner, a local read tells. Otherwise the prediction is that the put does the same
// as the previous one.
func (rt *router) likelyNew(ctx context.Context, p *plan) (bool, error) {
	g, err := rt.client.servingGroup()
	if err != nil {
		return false, err
	}
	v, err := g.ReadView(ctx, contract.Consistency{Level: contract.Local})
	if err != nil {
		return false, err
	}
	defer v.Close()
	// An entry can't be written before its collection exists, and a collection with ids per owner has no entries.
	if coll, err := v.Collection(p.collection); err != nil || coll == nil || coll.IDsPerOwner {
		return false, err
	}
	id := p.cmd.GetMutation().DocumentID()
	catalog := rt.catalog.current()
	for _, slot := range []byte{p.routes[id].idSlot, p.routes[id].createSlot} {
		if shardOf(catalog, slot) == rt.o.Name {
			found, err := lookup(v, p.collection, slot, id)
			return err == nil && found.empty() && found.Slot.authoritative(0), err
		}
	}
	return rt.lastPutCreated.Load(), nil
}

// notePutOutcome records whether a put created its document, for the next prediction of likelyNew.
func (rt *router) notePutOutcome(p *plan, r *command.Result) {
	if p.remoteCreate && r.GetOutcome().Applied() {
		rt.lastPutCreated.Store(r.GetOutcome() == command.Outcome_CREATED)
	}
}

// ensureIDEntry writes the id index entry that a new document needs, and updates the document's route for the next
// attempt. If the id turns out to belong to another document, the route leads to that document instead. If the route
// has followed another owner's entry and found no document, ensureIDEntry only fences that stale entry; a later attempt
// replaces it.
//
// Calls for different ids of one plan may run concurrently.
func (rt *router) ensureIDEntry(ctx context.Context, w contract.Write, p *plan, want *command.IDEntry) error {
	at := p.routes[want.GetId()]
	if at == nil {
		return fmt.Errorf("shards: a shard wants an id index entry for %q, which is not in the request", want.GetId())
	}
	if at.followed != nil && ownerOf(at.followed.GetOwner()) != ownerOf(want.GetOwner()) {
		return rt.fenceStaleEntry(ctx, w, p, at)
	}
	item, err := rt.ids.writeIDEntry(ctx, w, p.collection, at.idSlot, false, &command.IDEntry{
		Id: want.GetId(), Owner: want.GetOwner(), Version: at.fencedVersion, Above: want.GetAbove(),
	})
	if err != nil {
		return err
	}
	switch item.GetOutcome() {
	case command.Outcome_DONE:
		at.entryVersion = item.GetIdEntries()[0].GetVersion()
	case command.Outcome_ALREADY_EXISTS: // the document is in the shard of the id: send the write there
		at.slot = at.idSlot
		at.redirect = nil
	case command.Outcome_REDIRECTED: // the entry names another owner, who may have the document
		at.follow(item.GetIdEntries()[0], p.collection)
	case command.Outcome_COLLECTION_NOT_FOUND: // an earlier operation of the batch creates it, or it was just deleted
		// A refusal can be ignored here, because the write's next attempt gets it too.
		_, err = rt.putCollection(ctx, w, p, &command.ResultCollection{Name: p.collection})
	}
	return err
}

// fenceStaleEntry fences the id index entry that a route has followed without finding a document. Afterwards the old
// owner's shard creates no document with that version of the entry, so the id can go to another document. If the old
// owner's shard has the document after all, nothing is fenced. Either way the route starts over.
func (rt *router) fenceStaleEntry(ctx context.Context, w contract.Write, p *plan, at *route) error {
	item, err := rt.ids.writeIDEntry(ctx, w, p.collection, at.slot, true, at.followed)
	if err != nil {
		return err
	}
	if item.GetOutcome() == command.Outcome_DONE {
		if at.fencedVersion == at.followed.GetVersion() {
			// The route has followed this entry again after fencing it. A restore has brought the entry back, and the
			// owner's shard refuses it because of a later fence. Clear it, or the route would follow it forever.
			_, err = rt.ids.writeIDEntry(ctx, w, p.collection, at.idSlot, false,
				&command.IDEntry{Id: at.followed.GetId(), Version: at.fencedVersion})
		}
		at.fencedVersion = at.followed.GetVersion()
	}
	at.reset()
	return err
}
