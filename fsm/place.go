package fsm

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage"
	"github.com/snipdb/snipdb/storage/snippet"
)

// This file checks that a command has reached the right shard, and maintains the id index.
//
// A document with an owner is stored in the owner's slot, but ids are unique across all shards, and a request may name
// only an id. The id index is the global secondary index that solves both: the shard with the id's slot maps the id to
// the owner. Entries are written before their documents and are not removed with them, so an entry may be stale. Before
// a stale entry is replaced, its version is fenced in the old owner's shard, so that a delayed creation can't use it.
// In a collection with ids per owner, the slot of a document's key is the slot that stores it, so there are no entries.
//
// A shard that can't serve a command refuses it with an outcome that tells the router (package cluster/shards) what to
// do next. In a cluster without shards, none of these checks refuses anything. Refusal texts are part of the stored
// format, and say "signpost" for an id index entry.

// documentSlot returns the slot that stores a document: the owner's slot, or the id's slot if there is no owner.
func (c *change) documentSlot(owner snippet.Owner, id string) byte {
	return command.DocumentSlot(c.name, id, owner)
}

// checkOwnerIsHere refuses a change of all of an owner's documents if some of them may be in another shard, or if a
// prepared transaction puts a document for the owner.
func (c *change) checkOwnerIsHere(owner snippet.Owner) error {
	if c.sys.shard == nil {
		return nil
	}
	ownerSlot, move := c.documentSlot(owner, ""), uint64(0)
	if c.atReassignmentLevel() { // while the owner's slot moves, a transaction may have a part in both shards
		move = c.where.GetMove()
	}
	inBothShards := move != 0 && move == c.sys.shard.move() && c.sys.shard.leaving(ownerSlot)
	if err := c.wrongShard(ownerSlot, move); err != nil && !inBothShards {
		return err
	}
	return c.checkUnlocked(target{collection: c.name, id: command.OwnerKey(owner)})
}

// targetSlot returns the slot in which the router is looking for a document.
func (c *change) targetSlot(id string) byte {
	if c.where != nil {
		return byte(c.where.GetSlot())
	}
	return command.Slot(c.name, id)
}

// checkMissingDocument is called when a command's document isn't in this shard. It returns nil if the document exists
// nowhere. Otherwise it returns WRONG_SHARD, or REDIRECTED with the id index entry.
func (c *change) checkMissingDocument(id string) error {
	// For a released id, checkTargetSlot has checked the slot already.
	if c.sys.shard == nil || c.wasHere(id, nil) || c.where.GetIdReleased() {
		return nil
	}
	idSlot, targetSlot := command.Slot(c.name, id), c.targetSlot(id)
	wrong := c.wrongShard(targetSlot, c.where.GetMove())
	if targetSlot != idSlot && wrong == nil && !c.finishing {
		return c.checkNotReassigned(id)
	}
	if targetSlot != idSlot || snippet.KeyHasOwner(id) || wrong != nil && !c.sys.shard.leaving(idSlot) {
		return wrong
	}
	if !c.scope.IsZero() {
		return cmp.Or(wrong, c.requireSlot(c.documentSlot(c.scope, id)))
	}
	s, err := c.idEntry(id)
	if err != nil || s.Owner.IsZero() || c.finishing { // Finish may have written an entry that Prepare didn't see
		return cmp.Or(err, wrong)
	}
	return redirect(id, s)
}

// noteRemoved remembers that the running command has deleted a document. This shard keeps serving the id for the rest
// of the command, even if the slot is leaving: should the command be refused, the document will still be here.
func (c *change) noteRemoved(d *snippet.Document) {
	if c.sys.shard == nil {
		return
	}
	if c.removed == nil {
		c.removed = map[target]snippet.Owner{}
	}
	c.removed[target{collection: c.name, id: d.ID}] = d.Owner
}

// wasHere reports whether slots are leaving this shard and the running command has deleted the document. If owner isn't
// nil, the document must have had that owner.
func (c *change) wasHere(id string, owner *snippet.Owner) bool {
	of, removed := c.removed[target{collection: c.name, id: id}]
	return removed && (owner == nil || of == *owner) && !empty(c.sys.shard.row.GetLeaving())
}

// rollbackCheckLevel is the format level from which withoutMoveIfRemoved also applies to a command's first operation.
// That operation's refusal may be stored under the idempotency key, so lower levels must keep it as it was.
const rollbackCheckLevel = 7

// withoutMoveIfRemoved takes the move number out of a refusal if the running command has deleted the document, or has
// removed it as expired. The number would tell the slot's new shard that the document isn't here, but the rollback
// brings it back.
func (c *change) withoutMoveIfRemoved(id string, err error) error {
	var r *refusal
	mayChange := c.operation > 0 || c.sys.level >= rollbackCheckLevel
	if mayChange && errors.As(err, &r) && r.move != 0 && c.wasHere(id, nil) {
		r.move, r.current = 0, 0
	}
	return err
}

// checkTargetSlot refuses a command about a document if this shard doesn't have the target slot, or if the slot is
// leaving and neither the document nor its id index entry is still here. This way the result is stored, under its
// idempotency key, in the shard where a retry will look for it.
func (c *change) checkTargetSlot(m *command.Mutation) error {
	id := m.DocumentID()
	if id == "" || c.finishing || c.wasHere(id, nil) && !c.where.GetIdReleased() {
		return nil
	}
	targetSlot := c.targetSlot(id)
	wrong := c.wrongShard(targetSlot, c.where.GetMove())
	if wrong == nil || c.where.GetIdReleased() || !c.sys.shard.leaving(targetSlot) || c.coll == nil {
		return wrong
	}
	// A prepared transaction may be creating the document here. Sending the command on to the new shard could create a
	// second one.
	if err := c.checkUnlocked(target{collection: c.name, id: id}); err != nil {
		return err
	}
	idSlot := command.Slot(c.name, id)
	d, err := c.b.Document(c.coll.ID, id)
	if err != nil || d != nil && targetSlot == c.documentSlot(d.Owner, id) {
		return err
	}
	s, err := c.idEntry(id)
	if err != nil || targetSlot == idSlot && (!s.Owner.IsZero() || d != nil && !c.needsStoredRedirect(m, d, s)) {
		return err
	}
	return wrong
}

// checkArrivingDocument refuses to change a document whose slot is still arriving, unless the command targets that
// slot. The router then had to try the old shard first, which may have a stored result under the command's idempotency
// key. owner is the owner that the command names.
func (c *change) checkArrivingDocument(d *snippet.Document, owner snippet.Owner) error {
	if d == nil || c.sys.shard == nil {
		return nil
	}
	docSlot := c.documentSlot(d.Owner, d.ID)
	if !contains(c.sys.shard.row.GetArriving(), docSlot) || c.targetSlot(d.ID) == docSlot {
		return nil
	}
	s, err := c.idEntry(d.ID)
	switch {
	case err != nil:
		return err
	case d.Owner.IsZero(): // the document has no owner, so it is in the id's slot
		return c.idEntryNeeded(d.ID, owner, s)
	}
	return redirect(d.ID, &storage.IDEntry{Version: s.Version, Owner: d.Owner})
}

// requireSlot refuses a command unless this shard owns the slot. It is for commands that target another slot than the
// one that stores the document.
func (c *change) requireSlot(docSlot byte) error {
	if c.finishing || c.sys.shard.owns(docSlot) {
		return nil
	}
	return refuse(command.Outcome_WRONG_SHARD, "another shard than %q has slot %d", c.sys.shard.row.GetShard(), docSlot)
}

// idEntry returns the id index entry of an id. If there is none, the entry has version 0 and no owner.
func (c *change) idEntry(id string) (*storage.IDEntry, error) {
	if snippet.KeyHasOwner(id) {
		return &storage.IDEntry{}, nil
	}
	s, err := c.b.IDEntry(c.coll.ID, id)
	if s == nil {
		s = &storage.IDEntry{}
	}
	return s, err
}

// checkCreation refuses to create a document that belongs in another shard, or whose id may be in use in another shard
// (invariant X1).
func (c *change) checkCreation(id string, owner snippet.Owner) error {
	s := c.sys.shard
	if s == nil {
		return nil
	}
	if err := c.checkUnlocked(ownerDeletionLock(c.name, owner)); err != nil {
		return err
	}
	if c.where.GetIdReleased() {
		return cmp.Or(c.noteEntryMoved(id, owner), c.raiseRevisionAbove(c.where.GetRevision()))
	}
	if c.wasHere(id, &owner) {
		return nil
	}
	idSlot, docSlot, targetSlot := command.Slot(c.name, id), c.documentSlot(owner, id), c.targetSlot(id)
	current, err := &storage.IDEntry{}, error(nil)
	if c.coll != nil {
		if current, err = c.idEntry(id); err != nil {
			return err
		}
	}
	switch wrong := c.wrongShard(targetSlot, c.where.GetMove()); {
	case wrong == nil:
	case targetSlot != idSlot || current.Owner.IsZero() || !s.leaving(idSlot):
		return wrong
	case current.Version > c.where.GetFencedVersion():
		return redirect(id, current)
	default:
		// The stale entry must be cleared here before the new shard may create the document.
		return c.idEntryNeeded(id, snippet.Owner{}, &storage.IDEntry{Version: current.Version})
	}
	if targetSlot != docSlot {
		err = c.requireSlot(docSlot)
	}
	if err != nil || c.coll == nil {
		return err
	}
	if err := c.raiseRevisionAbove(c.where.GetRevision()); err != nil {
		return err
	}
	version := c.where.GetIdEntryVersion()
	entrySlot := c.documentSlot(current.Owner, id)
	switch hasIndexEntry := s.owns(idSlot) || idSlot == docSlot; {
	case hasIndexEntry && current.Owner.IsZero(): // the id is free
	case hasIndexEntry && current.Version > c.where.GetFencedVersion() &&
		entrySlot != targetSlot && !s.owns(entrySlot) && !c.finishing:
		return redirect(id, current)
	case hasIndexEntry: // the entry is fenced, or points at this shard, which has no such document: clear it
		c.b.PutIDEntry(c.coll.ID, id, storage.IDEntry{Version: current.Version})
	case c.finishing ||
		version > s.moveFence() && (version > current.Version || version == current.Version && current.Owner == owner):
		// The id's slot is in another shard, and the command carries an entry that isn't fenced here.
		if version > s.moveFence() { // otherwise the part was prepared before the move, and the mover will find it
			return c.noteEntryMoved(id, owner)
		}
	default:
		return c.idEntryNeeded(id, owner, current)
	}
	c.keepEarlyEntry(id, owner, current)
	return nil
}

// idEntryNeeded refuses to create a document until the router has written its id index entry in the shard with the id's
// slot. The refusal says which version the entry must exceed.
func (c *change) idEntryNeeded(id string, owner snippet.Owner, current *storage.IDEntry) error {
	needed := &command.IDEntry{Id: id, Owner: ownerMessage(owner), Above: max(current.Version, c.sys.shard.moveFence())}
	if current.Owner.IsZero() {
		needed.Version = current.Version
	}
	return &refusal{
		outcome:   command.Outcome_ID_ENTRY_NEEDED,
		detail:    fmt.Sprintf("the shard with the id %q must know of the document first", id),
		idEntries: []*command.IDEntry{needed},
	}
}

// needCollection notes that a document would create its collection, or set its dimension. With several shards, that
// must happen in all of them first: see collectionNeeded.
func (c *change) needCollection(dimension int) {
	if c.sys.shard != nil && (c.needed == nil || c.needed.GetName() == c.name) {
		if c.needed == nil {
			c.neededBy = uint32(c.operation)
		}
		c.needed = &command.ResultCollection{Name: c.name, Dimension: uint32(dimension)}
	}
}

// collectionNeeded refuses a command that would otherwise be applied, because a collection must have the same settings
// in all shards. The router creates or changes the collection everywhere and retries.
func (x *execution) collectionNeeded() error {
	return &refusal{
		outcome:    command.Outcome_COLLECTION_NEEDED,
		detail:     fmt.Sprintf("collection %q must be the same in all shards", x.needed.GetName()),
		collection: x.needed,
	}
}

// redirect refuses a command with the id index entry that points at the slot where the document is, or was.
func redirect(id string, s *storage.IDEntry) error {
	return &refusal{
		outcome:   command.Outcome_REDIRECTED,
		detail:    fmt.Sprintf("document %q is in another shard", id),
		idEntries: []*command.IDEntry{idEntryMessage(id, s)},
	}
}

func idEntryMessage(id string, s *storage.IDEntry) *command.IDEntry {
	return &command.IDEntry{Id: id, Owner: ownerMessage(s.Owner), Version: s.Version}
}

func ownerMessage(o snippet.Owner) *command.Owner { return &command.Owner{Type: o.Type, Id: o.ID} }

// addRemainingIDEntries extends the refusal of one operation of a batch by the id index entries for which the remaining
// operations would be refused in the same way. The router can then handle all of them in one round trip. If the refusal
// says that a slot has moved on, the ids of the other documents that have moved on are added.
func (x *execution) addRemainingIDEntries(refused error, rest []*command.Mutation) error {
	var r *refusal
	if !errors.As(refused, &r) || r.idEntries == nil && r.move == 0 {
		return refused
	}
	if x.needed != nil && r.idEntries != nil { // an id index entry needs an existing collection
		return x.collectionNeeded()
	}
	for _, m := range rest {
		c, err := x.change(m)
		if err != nil {
			return err
		}
		id := m.DocumentID()
		named := slices.ContainsFunc(r.idEntries, func(s *command.IDEntry) bool { return s.GetId() == id })
		if id == "" || c.coll == nil || named || c.where.GetIdReleased() {
			continue
		}
		// The router acts on these ids as if the document were not here. But the rollback brings back one that the
		// batch has deleted, and a prepared part may be creating one.
		t := target{collection: c.name, id: id}
		if _, removed := x.removed[t]; removed || x.sys.shard.lockHolder(t) != nil {
			continue
		}
		d, err := c.b.Document(c.coll.ID, id)
		if err != nil {
			return err
		}
		if d != nil {
			continue
		}
		if put := m.GetPutDocument(); put != nil {
			err = c.checkCreation(id, c.ownerFor(put))
		} else {
			err = c.checkMissingDocument(id)
		}
		var also *refusal
		switch {
		case err == nil:
		case !errors.As(err, &also):
			return err
		case also.outcome == r.outcome && also.move != 0:
			r.idEntries = append(r.idEntries, &command.IDEntry{Id: id})
		case also.outcome == r.outcome:
			r.idEntries = append(r.idEntries, also.idEntries...)
		}
	}
	return r
}

// eachIDEntry validates a command that sets or fences id index entries, and calls each for every entry. Every entry
// gets its own result. An entry whose id has a document in this shard is skipped with ALREADY_EXISTS.
func (x *execution) eachIDEntry(
	in *command.IDEntries,
	each func(c *change, want *command.IDEntry, current *storage.IDEntry) (*command.Result, error),
) (*command.Result, error) {
	if n := len(in.GetIdEntries()); x.sys.shard == nil || n == 0 || n > snippet.MaxBatch {
		return nil, refuse(command.Outcome_INVALID, "a shard takes 1 to %d signposts at once, these are %d",
			snippet.MaxBatch, n)
	}
	c, err := x.change(&command.Mutation{
		Collection: in.GetCollection(), Place: &command.Place{Move: in.GetMove()},
	})
	if err != nil {
		return nil, err
	}
	if err := c.requireCollection(); err != nil {
		return nil, err
	}
	r := &command.Result{Outcome: command.Outcome_DONE}
	for _, want := range in.GetIdEntries() {
		id, owner := want.GetId(), ownerOf(want.GetOwner())
		if err := cmp.Or(snippet.ValidateID("id", id), snippet.ValidateOwner("owner", owner)); err != nil {
			return nil, invalid(err)
		}
		if err := x.checkUnlocked(target{collection: c.name, id: id}); err != nil {
			return nil, err
		}
		d, err := c.read(id)
		if err != nil {
			return nil, err
		}
		if d != nil {
			r.Items = append(r.Items, &command.Result{Outcome: command.Outcome_ALREADY_EXISTS})
			continue
		}
		current, err := c.idEntry(id)
		if err != nil {
			return nil, err
		}
		item, err := each(c, want, current)
		if err != nil {
			return nil, c.withoutMoveIfRemoved(id, err)
		}
		r.Items = append(r.Items, item)
	}
	return r, c.b.PutCollection(c.coll) // read may have removed expired documents
}

// setIDEntry writes an id index entry in the shard with the id's slot. An entry that points at another owner is
// replaced only if the router has fenced its version; otherwise the result is REDIRECTED with that entry. Setting an
// entry without an owner clears it, and keeps only a version.
func (x *execution) setIDEntry(
	c *change, want *command.IDEntry, current *storage.IDEntry,
) (*command.Result, error) {
	idSlot, owner := command.Slot(c.name, want.GetId()), ownerOf(want.GetOwner())
	wrong := x.wrongShard(idSlot, c.where.GetMove())
	if wrong != nil && (current.Owner.IsZero() || !x.sys.shard.leaving(idSlot)) {
		return nil, wrong
	}
	r := &command.Result{Outcome: command.Outcome_DONE}
	switch {
	case current.Owner.IsZero() || current.Version <= want.GetVersion(),
		current.Owner == owner && current.Version <= want.GetAbove():
		current = c.putIDEntry(want.GetId(), owner, current, max(want.GetVersion(), want.GetAbove()))
	case current.Owner != owner:
		r.Outcome = command.Outcome_REDIRECTED
	}
	r.IdEntries = []*command.IDEntry{idEntryMessage(want.GetId(), current)}
	return r, nil
}

// putIDEntry writes an id index entry with a higher version than the id has ever had.
func (c *change) putIDEntry(id string, owner snippet.Owner, current *storage.IDEntry, above uint64) *storage.IDEntry {
	next := &storage.IDEntry{Version: 1 + max(current.Version, above, c.sys.shard.moveFence()), Owner: owner}
	c.b.PutIDEntry(c.coll.ID, id, *next)
	return next
}

// fenceIDEntry makes this shard refuse creations that carry an id index entry up to the given version.
func (x *execution) fenceIDEntry(
	c *change, want *command.IDEntry, current *storage.IDEntry,
) (*command.Result, error) {
	if err := x.wrongShard(c.documentSlot(ownerOf(want.GetOwner()), want.GetId()), c.where.GetMove()); err != nil {
		return nil, err
	}
	c.fence(want.GetId(), current, want.GetVersion())
	return done(), nil
}

// fence stores a fence: an id index entry with a version and no owner. The shard with the id's slot needs no fence,
// because a creation there checks the entry itself.
func (c *change) fence(id string, current *storage.IDEntry, version uint64) {
	if current.Version < version && !c.sys.shard.owns(command.Slot(c.name, id)) {
		c.b.PutIDEntry(c.coll.ID, id, storage.IDEntry{Version: version})
	}
}
