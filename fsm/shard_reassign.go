package fsm

import (
	"cmp"
	"slices"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Id reassignment: a batch may delete a document and reuse its id for a new document in another shard. Normally the id
// index entry is written before the document is created, but here the old document needs the old entry until the batch
// commits. So the transaction itself fences the old entry (releaseID) and writes the new one (assignID). The creation
// between them has Place.IdReleased set and skips the check of the id index.

// maxStepsPerOperation is how many mutations of a transaction one operation of a batch can expand to: two ReleaseID,
// one PutCollection, the operation itself, and one AssignId.
const maxStepsPerOperation = 5

// atReassignmentLevel reports whether the state has reached storage.IDReassignmentLevel. Besides id reassignment, that
// level brought several smaller changes of behaviour, which callers must not apply below it.
func (e *entry) atReassignmentLevel() bool { return e.sys.level >= storage.IDReassignmentLevel }

// claimIDEntry claims an id for a step of a reassignment, and returns its id index entry.
func (c *change) claimIDEntry(id string) (*storage.IDEntry, error) {
	if err := cmp.Or(c.requireShard(), invalid(snippet.ValidateID("id", id))); err != nil {
		return nil, err
	}
	if err := c.claimDocument(c.name, id); err != nil {
		return nil, err
	}
	if c.coll == nil {
		return &storage.IDEntry{}, nil
	}
	return c.idEntry(id)
}

// checkIDEntrySlot refuses a step of a reassignment if another shard serves the target slot. An id index entry whose
// slot is leaving, but which has not moved yet, is still changed here.
func (c *change) checkIDEntrySlot(id string, current *storage.IDEntry) error {
	targetSlot := c.targetSlot(id)
	if targetSlot == command.Slot(c.name, id) && c.hasLeavingEntry(id, current) {
		return nil
	}
	return c.wrongShard(targetSlot, c.hint.GetMove())
}

// releaseID checks that the target slot has no document with the id. In the old owner's slot, it also fences the old id
// index entry, so that a delayed creation that carries the entry is refused. In the id's slot, it checks that the entry
// is the one that the coordinator saw.
func (c *change) releaseID(in *command.ReleaseID) (*command.Result, error) {
	id := in.GetId()
	current, err := c.claimIDEntry(id)
	if err != nil {
		return nil, err
	}
	if c.coll != nil {
		d, err := c.b.Document(c.coll.ID, id)
		if err != nil {
			return nil, err
		}
		if d != nil {
			return nil, refuse(command.Outcome_WRONG_SHARD, "the id %q is still taken here", id)
		}
	}
	if err := c.checkIDEntrySlot(id, current); err != nil {
		return done(), err
	}
	if c.coll == nil {
		return done(), nil // without a collection there is no entry to fence or to compare
	}

	// The step in the old owner's slot.
	if c.targetSlot(id) != command.Slot(c.name, id) {
		if current.Owner.IsZero() { // otherwise the entry itself is here, and assignID replaces it
			c.fence(id, current, in.GetIdEntryVersion())
		}
		return done(), nil
	}

	// The step in the id's slot. Prepare has compared the entry, and Finish must not do so again, because slots may
	// have begun to move in between.
	if c.sharding.finishing {
		return done(), nil
	}
	// An entry matters only if it points at another shard. This shard was found above to have no such document.
	entrySlot := c.documentSlot(current.Owner, id)
	if current.Owner.IsZero() || c.sys.shard.owns(entrySlot) {
		return done(), nil
	}
	// The other release covers only the version and the slot that the coordinator saw. Any other entry may lead to a
	// document that the batch has not deleted. The refusal carries the entry, so that the router can follow it.
	isExpected := current.Version == in.GetIdEntryVersion() && uint32(entrySlot) == in.GetOwnerSlot()
	if !isExpected {
		return nil, &refusal{
			outcome:   command.Outcome_WRONG_SHARD,
			detail:    "the signpost is another one",
			idEntries: []*command.IDEntry{idEntryMessage(id, current)},
		}
	}
	return done(), nil
}

// checkReleased refuses the creation of a reassignment if it finds a document that the batch has not written. The batch
// would have deleted that document, had the coordinator known of it. A final refusal such as OWNER_CONFLICT would
// therefore be wrong, and the earlier steps can't be relied on to refuse first: a refused part holds no locks, so the
// document may be gone when they run.
func (c *change) checkReleased(d *snippet.Document, touchedBefore []target) error {
	if d == nil || !c.hint.GetIdReleased() {
		return nil
	}
	if c.sharding.finishing || c.sys.level < command.ReleaseCheckLevel {
		return nil
	}
	writtenByBatch := slices.Contains(touchedBefore, target{collection: c.name, id: d.ID})
	if writtenByBatch {
		return nil
	}
	return refuse(command.Outcome_WRONG_SHARD, "the id %q is still taken here", d.ID)
}

// assignID points the id index entry of a released id at the new document's owner. A document in the id's own slot
// needs no entry, so an old entry is only cleared.
func (c *change) assignID(in *command.IDEntry) (*command.Result, error) {
	id := in.GetId()
	owner := ownerOf(in.GetOwner())
	current, err := c.claimIDEntry(id)
	if err != nil {
		return nil, err
	}
	err = cmp.Or(invalid(snippet.ValidateOwner("owner", owner)), c.checkIDEntrySlot(id, current), c.requireCollection())
	if err != nil {
		return nil, err
	}
	if c.documentSlot(owner, id) == command.Slot(c.name, id) {
		owner = snippet.Owner{}
	}
	if !owner.IsZero() || !current.Owner.IsZero() {
		c.putIDEntry(id, owner, current, in.GetAbove())
	}
	return done(), nil
}

// checkNotReassigned handles a command that followed an id index entry to the owner's slot and found no document. If
// the entry has been fenced since, the id may now belong to a document in another shard, and "not found" would be
// wrong. The command gets WRONG_SHARD, and the router reads the id index again.
func (c *change) checkNotReassigned(id string) error {
	if !c.atReassignmentLevel() {
		return nil
	}
	// "Not found" is right if the command has deleted the document itself. It is also right for a command with a scope,
	// which doesn't see the documents of other owners.
	_, removed := c.sharding.removed[target{collection: c.name, id: id}]
	if removed || !c.scope.IsZero() {
		return nil
	}
	current, err := c.idEntry(id)
	if err != nil {
		return err
	}
	// There is no fence, or the router knows of it and has read the id index since.
	if current.Version <= c.hint.GetFencedVersion() {
		return nil
	}
	// This shard has the entry itself, and it still points at the target slot.
	if !current.Owner.IsZero() && c.documentSlot(current.Owner, id) == c.targetSlot(id) {
		return nil
	}
	return refuse(command.Outcome_WRONG_SHARD, "another document may have got the id %q", id)
}
