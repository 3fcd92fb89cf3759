package shards

import (
	"cmp"
	"context"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Id reassignment: a batch may delete a document and then create one with the same id and another owner, in another
// slot. The usual order, id index entry first and document second, doesn't work here, because the old document needs
// its entry until the batch commits. So the batch's transaction updates the index itself, in up to four steps:
//
//  1. ReleaseID in the old owner's slot checks that the document is gone, and fences its id index entry.
//  2. ReleaseID in the slot of the id checks that the entry is still the one that the plan has seen.
//  3. The put creates the document in the new owner's slot, without consulting the index.
//  4. AssignId in the slot of the id points the entry to the new owner.
//
// Most batches that delete and re-create a document keep its owner and need none of this. So a batch is first sent as
// it is, and the plan adds the steps only after a shard has refused the new document.

// reassignment is what a plan has learned about the ids that its batch must reassign. Unlike batchState, it lasts
// across attempts.
type reassignment struct {
	// reassignAll is set once a shard has refused a put that follows a deletion. From then on, the plan reassigns the
	// id of every document that the batch deletes and puts again.
	reassignAll bool
	// guessedDeleted concerns the puts that follow a deletion by owner or with an owner as its condition, where the
	// plan may not know whether the deletion covers the old document. It is keyed by the index of the client's
	// mutation. true means that the plan assumes so and reassigns the id; false means that a shard has disproved the
	// assumption.
	guessedDeleted map[int]bool
	// neededCollections holds the dimension that a put gives to a collection which the batch has deleted before, keyed
	// by the index of the client's mutation.
	neededCollections map[int]*command.ResultCollection
	// steps keeps the routes of the steps, so that a redirect to a migration target survives buildOperations.
	steps map[stepKey]*route
}

// stepKey identifies a step of an id reassignment across attempts.
type stepKey struct {
	clientOp int // the index of the put that needs the step
	kind     stepKind
	slot     byte
}

type stepKind int

const (
	stepRelease stepKind = iota // steps 1 and 2
	stepCreate                  // step 3
	stepAssign                  // step 4
)

// batchState simulates the effect of a batch's mutations up to the one that is being planned. buildOperations starts a
// new one each time.
type batchState struct {
	documents map[string]*documentState // by id, for the ids that the batch has named so far
	// deletedOwners are the owners whose documents the batch has deleted.
	deletedOwners map[snippet.Owner]bool
	// collectionDeleted is true if the batch has deleted the collection, and with it all id index entries.
	collectionDeleted bool
	// collectionMissing is true if the batch has deleted the collection and not created it again.
	collectionMissing bool
}

// documentState describes the document that has an id at the current point of a batch.
type documentState struct {
	route   *route
	owner   snippet.Owner // zero if the document has no owner, or the plan doesn't know it
	written bool          // the batch has put the document
	deleted bool          // the batch has deleted the document
}

// apply records the effect of a mutation on the collection and on whole owners. planDocument records its effect on a
// single document.
func (s *batchState) apply(m *command.Mutation) {
	if m.GetDeleteCollection() != nil {
		*s = batchState{collectionDeleted: true, collectionMissing: true}
	}
	if m.GetPutCollection() != nil || m.GetPutDocument() != nil {
		s.collectionMissing = false
	}
	owner := ownerOf(m.GetDeleteOwner().GetOwner())
	if owner.IsZero() {
		return
	}
	if s.deletedOwners == nil {
		s.deletedOwners = map[snippet.Owner]bool{}
	}
	s.deletedOwners[owner] = true
	for _, doc := range s.documents {
		doc.deleted = doc.deleted || doc.owner == owner
	}
}

// planDocument adds the client's mutation i, which concerns one document. If the mutation is a put that reassigns the
// id, it adds the other steps around it.
func (p *plan) planDocument(before *batchState, i int, m *command.Mutation) {
	id := m.DocumentID()
	put := m.GetPutDocument() != nil
	doc := p.documentOf(before, i, m)
	// A command that is scoped to one owner can't give an id to another owner, so it never needs a reassignment.
	// Neither does a key with an owner, which stays in that owner's slot.
	mayChangeOwner := p.cmd.GetScope() == nil && !snippet.KeyHasOwner(id)
	// The plan waits for a refusal before it reassigns, unless the batch itself has put the deleted document or has
	// freed its id.
	needsSteps := p.reassignAll || doc.written || doc.route.idReleased
	deleted := doc.deleted && needsSteps
	reassign := put && mayChangeOwner && (deleted || p.guessedDeleted[i])
	if !reassign {
		p.operations = append(p.operations, operation{mutation: m, clientOp: i, route: doc.route})
		switch {
		case put && doc.deleted:
			*doc = documentState{route: doc.route, owner: p.owner(m), written: true}
		case put:
			doc.owner = cmp.Or(p.owner(m), doc.owner)
			doc.written = true
		case m.GetDeleteDocument() != nil:
			// A deletion may be conditional on the owner. If the plan doesn't know the owner, it assumes a match.
			only := ownerOf(m.GetCondition().GetIfOwner())
			ownerUnknown := doc.owner.IsZero() && !doc.written
			if only.IsZero() || ownerUnknown || only == doc.owner {
				doc.deleted = true
			}
		}
		return
	}
	old := doc.route
	idSlot := doc.route.idSlot
	version := max(old.entryVersion, old.followed.GetVersion())
	add := func(clientOp int, at *route, step *command.Mutation) {
		step.Collection = p.collection
		p.operations = append(p.operations, operation{mutation: step, clientOp: clientOp, route: at})
	}
	release := &command.Mutation_ReleaseId{
		ReleaseId: &command.ReleaseID{Id: id, IdEntryVersion: version, OwnerSlot: uint32(old.slot)},
	}
	// The releases are attributed to the previous mutation, because the client receives the result of the first
	// operation of each mutation. After a deletion of the collection, only a document that the batch has put since has
	// to be released.
	if doc.written || !old.idReleased {
		add(i-1, p.stepRoute(stepKey{i, stepRelease, old.slot}, idSlot), &command.Mutation{Op: release})
	}
	if old.slot != idSlot && !old.idReleased { // in the same slot, one release does both steps
		add(i-1, p.stepRoute(stepKey{i, stepRelease, idSlot}, idSlot), &command.Mutation{Op: release})
	}
	*doc = documentState{owner: p.owner(m), written: true}
	doc.route = p.stepRoute(stepKey{i, stepCreate, command.DocumentSlot(p.collection, id, doc.owner)}, idSlot)
	p.operations = append(p.operations, operation{mutation: m, clientOp: i, route: doc.route})
	entry := &command.IDEntry{Id: id, Owner: m.GetPutDocument().GetOwner(), Above: version}
	assign := &command.Mutation_AssignId{AssignId: entry}
	add(i, p.stepRoute(stepKey{i, stepAssign, idSlot}, idSlot), &command.Mutation{Op: assign})
}

// documentOf returns the state of the document that the client's mutation i finds. The first mention of an id creates
// the state and, unless an earlier attempt has done so, the route.
func (p *plan) documentOf(before *batchState, i int, m *command.Mutation) *documentState {
	id := m.DocumentID()
	if doc := before.documents[id]; doc != nil {
		return doc
	}
	doc := &documentState{}
	idSlot := command.Slot(p.collection, id)
	if before.collectionDeleted {
		// The deletion has freed all ids, so the routes to the earlier documents don't apply.
		doc.route = p.stepRoute(stepKey{i, stepCreate, idSlot}, idSlot)
		doc.deleted = true
	} else {
		doc.route = p.routes[id]
		if doc.route == nil {
			doc.route = &route{idSlot: idSlot, createSlot: command.DocumentSlot(p.collection, id, p.owner(m))}
			doc.route.reset()
			p.routes[id] = doc.route
		}
		doc.owner = ownerOf(doc.route.followed.GetOwner())
		doc.deleted = before.deletedOwners[doc.owner]
	}
	if before.documents == nil {
		before.documents = map[string]*documentState{}
	}
	before.documents[id] = doc
	return doc
}

// stepRoute returns the route of a step, and creates it on first use.
func (p *plan) stepRoute(key stepKey, idSlot byte) *route {
	if p.steps[key] == nil {
		if p.steps == nil {
			p.steps = map[stepKey]*route{}
		}
		p.steps[key] = &route{
			idSlot: idSlot, createSlot: key.slot, slot: key.slot, pinned: true, idReleased: key.kind == stepCreate,
		}
	}
	return p.steps[key]
}

// highestReleasedVersion returns the highest version of an id index entry that the plan's steps fence, or 0.
func (p *plan) highestReleasedVersion() (version uint64) {
	for _, o := range p.operations {
		version = max(version, o.mutation.GetReleaseId().GetIdEntryVersion())
	}
	return version
}

// informSourcesOfSteps calls informSource for the steps that fence or write an id index entry.
func (rt *router) informSourcesOfSteps(ctx context.Context, c *command.Catalog, p *plan) error {
	for _, o := range p.operations {
		if o.mutation.GetReleaseId() == nil && o.mutation.GetAssignId() == nil {
			continue
		}
		if err := rt.ids.informSource(ctx, c, o.route.shard(c)); err != nil {
			return err
		}
	}
	return nil
}

// learnReassignment checks whether r refuses a put because of a deletion earlier in the same batch. If so, it updates
// the plan for the next attempt and returns true. Otherwise it changes nothing.
func (p *plan) learnReassignment(r *command.Result) bool {
	if !r.GetOutcome().OfShards() || p.cmd.GetScope() != nil || int(r.GetFailedOperation()) >= len(p.operations) {
		return false
	}
	o := p.operations[r.GetFailedOperation()]
	var collectionDeleted, ownerDeleted, deleted bool
	for _, m := range p.cmd.Mutations()[:o.clientOp] {
		collectionDeleted = collectionDeleted || m.GetDeleteCollection() != nil
		ownerDeleted = ownerDeleted || m.GetDeleteOwner() != nil
		deleted = deleted || m.GetDeleteDocument() != nil && m.DocumentID() == o.mutation.DocumentID()
	}
	afterDeletion := deleted || ownerDeleted
	switch {
	case r.GetOutcome() == command.Outcome_COLLECTION_NEEDED && collectionDeleted:
		// putCollection can't help, because the batch would delete that collection again. The creation must be part of
		// the batch.
		if p.neededCollections == nil {
			p.neededCollections = map[int]*command.ResultCollection{}
		}
		p.neededCollections[o.clientOp] = r.GetCollection()
		return true
	case o.mutation.GetPutDocument() == nil, snippet.KeyHasOwner(o.mutation.DocumentID()):
		return false // only a put can give an id to another owner, and not if its key names the owner
	case o.route.pinned:
		return false // the put is a step of a reassignment already: see resetSteps
	case !p.refusedAtOldSlot(o, r):
		return false
	case afterDeletion && !p.reassignAll:
		p.reassignAll = true
		return true
	case afterDeletion && r.GetMove() == 0:
		// The put was refused even with reassignAll, so the plan has missed that the earlier deletion covers the old
		// document. A refusal with a migration number doesn't show that: it only sends the put on to the migration's
		// target.
		p.guessDeleted(o.clientOp)
		return true
	}
	return false
}

// guessDeleted assumes that an earlier deletion has removed the old document of the put clientOp. To save attempts, it
// assumes the same for each later put whose old document was found in the slot of its id, where no id index entry
// reveals the owner, unless that assumption was tried before.
func (p *plan) guessDeleted(clientOp int) {
	if p.guessedDeleted == nil {
		p.guessedDeleted = map[int]bool{}
	}
	for _, o := range p.operations {
		_, tried := p.guessedDeleted[o.clientOp]
		laterPut := o.clientOp > clientOp && o.mutation.GetPutDocument() != nil
		if !laterPut || tried {
			continue
		}
		foundInIDSlot := o.route.slot == o.route.idSlot && o.route.slot != o.route.createSlot
		if foundInIDSlot {
			p.guessedDeleted[o.clientOp] = true
		}
	}
	p.guessedDeleted[clientOp] = true
}

// refusedAtOldSlot reports whether a shard has refused a put because the put was routed to the slot of the deleted
// document, and not to the slot where the new document belongs.
func (p *plan) refusedAtOldSlot(o operation, r *command.Result) bool {
	if r.GetOutcome() == command.Outcome_ID_ENTRY_NEEDED {
		return o.route.followed != nil && ownerOf(o.route.followed.GetOwner()) != p.owner(o.mutation)
	}
	return r.GetOutcome() == command.Outcome_WRONG_SHARD
}

// resetSteps discards all reassignment steps after a shard has refused step o, and restarts the route of that id. It
// returns true if the refusal carries the current id index entry, so that the next attempt can follow the entry at
// once. Otherwise the caller should refresh the catalog first.
func (p *plan) resetSteps(o operation, r *command.Result) bool {
	p.steps = nil
	p.reassignAll = false
	at := p.routes[o.mutation.GetReleaseId().GetId()]
	if at == nil {
		return false // the step is not a release, or the batch has deleted the collection before it names the id
	}
	// A release is attributed to the mutation before its put. Its refusal disproves the guess for that put.
	if p.guessedDeleted[o.clientOp+1] {
		p.guessedDeleted[o.clientOp+1] = false
	}
	at.reset()
	if entries := r.GetIdEntries(); r.GetMove() == 0 && len(entries) > 0 {
		at.follow(entries[0], p.collection)
		return true
	}
	return false
}
