package shards

import (
	"cmp"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// A batch may delete a document and create another one with its id, whose place is elsewhere. No signpost can be set
// for that one before, because the old one needs it. So the batch hands the id over, in steps of its joint write: it
// releases the id where the old document was, creates the new one, and gives it the signpost.

// reassignment is what a plan has learned about that. Most batches need none of it: their new document has the old owner.
type reassignment struct {
	// refused: a shard has refused a new document. From then on, all ids of deleted documents are handed over.
	reassignAll bool
	// guessedDeleted are the operations before which the document may be gone, because those of some owner were deleted; false:
	// it wasn't.
	guessedDeleted map[int]bool
	// neededCollections has the dimension that operations give to a collection that the batch has deleted and created again.
	neededCollections map[int]*command.ResultCollection
	steps             map[stepKey]*route
}

// stepKey names a step of a hand-over: the client's operation that needs it, and what it does in which slot.
type stepKey struct {
	clientOp int
	kind     stepKind
	slot     byte
}

type stepKind int

const (
	stepRelease stepKind = iota
	stepCreate
	stepAssign
)

// batchState is what the operations of a batch so far have done.
type batchState struct {
	documents map[string]*documentState
	// deletedOwners are the owners whose documents they have deleted, and dropped says that they have deleted the collection.
	deletedOwners     map[snippet.Owner]bool
	collectionDeleted bool
	collectionMissing bool // they haven't created it again
}

// documentState is the document that an id has at some point of a batch.
type documentState struct {
	route   *route
	owner   snippet.Owner // zero: it has none, or the node doesn't know
	written bool          // by the batch
	deleted bool          // the batch has deleted it
}

// apply takes note of what an operation does to more than its own document.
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

// planDocument adds a mutation of one document, with the steps that hand its id over.
func (p *plan) planDocument(before *batchState, i int, m *command.Mutation) {
	id, put := m.DocumentID(), m.GetPutDocument() != nil
	doc := p.documentOf(before, i, m)
	// A client that may only touch one owner's documents gives no id to another one.
	reassign := put && p.cmd.GetScope() == nil && (doc.deleted && (p.reassignAll || doc.written || doc.route.idReleased) || p.guessedDeleted[i])
	if !reassign {
		p.operations = append(p.operations, operation{mutation: m, clientOp: i, route: doc.route})
		switch {
		case put && doc.deleted:
			*doc = documentState{route: doc.route, owner: p.owner(m), written: true}
		case put:
			doc.owner, doc.written = cmp.Or(p.owner(m), doc.owner), true
		case m.GetDeleteDocument() != nil:
			doc.deleted = true
		}
		return
	}
	old, idSlot := doc.route, doc.route.idSlot
	version := max(old.entryVersion, old.followed.GetVersion())
	add := func(clientOp int, at *route, step *command.Mutation) {
		step.Collection = p.collection
		p.operations = append(p.operations, operation{mutation: step, clientOp: clientOp, route: at})
	}
	release := &command.Mutation_ReleaseId{
		ReleaseId: &command.ReleaseID{Id: id, IdEntryVersion: version, OwnerSlot: uint32(old.slot)},
	}
	// These are parts of the operation before: the first result of an operation is the client's.
	if doc.written || !old.idReleased {
		add(i-1, p.stepRoute(stepKey{i, stepRelease, old.slot}, idSlot), &command.Mutation{Op: release})
	}
	if old.slot != idSlot && !old.idReleased {
		add(i-1, p.stepRoute(stepKey{i, stepRelease, idSlot}, idSlot), &command.Mutation{Op: release})
	}
	*doc = documentState{owner: p.owner(m), written: true}
	doc.route = p.stepRoute(stepKey{i, stepCreate, command.DocumentSlot(p.collection, id, doc.owner)}, idSlot)
	p.operations = append(p.operations, operation{mutation: m, clientOp: i, route: doc.route})
	entry := &command.IDEntry{Id: id, Owner: m.GetPutDocument().GetOwner(), Above: version}
	add(i, p.stepRoute(stepKey{i, stepAssign, idSlot}, idSlot), &command.Mutation{Op: &command.Mutation_AssignId{AssignId: entry}})
}

// documentOf returns the document that a mutation finds.
func (p *plan) documentOf(before *batchState, i int, m *command.Mutation) *documentState {
	id := m.DocumentID()
	if doc := before.documents[id]; doc != nil {
		return doc
	}
	doc, idSlot := &documentState{}, command.Slot(p.collection, id)
	if before.collectionDeleted {
		doc.route, doc.deleted = p.stepRoute(stepKey{i, stepCreate, idSlot}, idSlot), true
	} else {
		if doc.route = p.routes[id]; doc.route == nil {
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

// stepRoute returns the place of a step, which remembers whether its slot has moved on.
func (p *plan) stepRoute(key stepKey, idSlot byte) *route {
	if p.steps[key] == nil {
		if p.steps == nil {
			p.steps = map[stepKey]*route{}
		}
		p.steps[key] = &route{idSlot: idSlot, createSlot: key.slot, slot: key.slot, pinned: true, idReleased: key.kind == stepCreate}
	}
	return p.steps[key]
}

// learnReassignment reports whether a batch was refused for what it does after a deletion. Then the plan has learned
// something.
func (p *plan) learnReassignment(r *command.Result) bool {
	if !r.GetOutcome().OfShards() || p.cmd.GetScope() != nil || int(r.GetFailedOperation()) >= len(p.operations) {
		return false
	}
	o := p.operations[r.GetFailedOperation()]
	var collectionDeleted, ownerDeleted, deleted bool
	for _, m := range p.mutations()[:o.clientOp] {
		collectionDeleted = collectionDeleted || m.GetDeleteCollection() != nil
		ownerDeleted = ownerDeleted || m.GetDeleteOwner() != nil
		deleted = deleted || m.GetDeleteDocument() != nil && m.DocumentID() == o.mutation.DocumentID()
	}
	switch {
	case r.GetOutcome() == command.Outcome_COLLECTION_NEEDED && collectionDeleted:
		if p.neededCollections == nil {
			p.neededCollections = map[int]*command.ResultCollection{}
		}
		p.neededCollections[o.clientOp] = r.GetCollection()
		return true
	case o.mutation.GetPutDocument() == nil || o.route.pinned || !p.refusedAtOldSlot(o, r):
		return false
	case !p.reassignAll && (deleted || ownerDeleted):
		p.reassignAll = true
		return true
	case ownerDeleted && r.GetMove() == 0:
		p.guessDeleted(o.clientOp)
		return true
	}
	return false
}

// guessDeleted hands over the id of an operation, and of all others whose documents were found where no signpost names the
// owner.
func (p *plan) guessDeleted(clientOp int) {
	if p.guessedDeleted == nil {
		p.guessedDeleted = map[int]bool{}
	}
	for _, o := range p.operations {
		_, tried := p.guessedDeleted[o.clientOp]
		if o.clientOp > clientOp && !tried && o.mutation.GetPutDocument() != nil && o.route.slot == o.route.idSlot && o.route.slot != o.route.createSlot {
			p.guessedDeleted[o.clientOp] = true
		}
	}
	p.guessedDeleted[clientOp] = true
}

// refusedAtOldSlot reports whether a shard has refused a new document because it looked for it at another place than its own.
func (p *plan) refusedAtOldSlot(o operation, r *command.Result) bool {
	if r.GetOutcome() == command.Outcome_ID_ENTRY_NEEDED {
		return o.route.followed != nil && ownerOf(o.route.followed.GetOwner()) != p.owner(o.mutation)
	}
	return r.GetOutcome() == command.Outcome_WRONG_SHARD
}

// resetSteps begins again with an id after a shard has refused a step of its hand-over. It reports whether the shard
// has told why.
func (p *plan) resetSteps(o operation, r *command.Result) bool {
	p.steps, p.reassignAll = nil, false
	at := p.routes[o.mutation.GetReleaseId().GetId()]
	if at == nil {
		return false
	}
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
