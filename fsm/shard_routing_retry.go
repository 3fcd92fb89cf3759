package fsm

import (
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage"
	"github.com/snipdb/snipdb/storage/snippet"
)

// This file keeps a retry from being applied twice when an id's slot leaves a shard while the document stays there, in
// its owner's slot. During the migration, a request that names only the id goes to this shard first. After the
// migration, its retry goes to the slot's new shard. Suppose that this shard served the request after the idempotency
// keys had been copied. The new shard would then not know the request's key, and the retry could be applied again.
//
// So once the new shard has the id index entry, this shard sends such a request there. The new shard redirects the
// request to the owner's slot, and stores that redirect under the idempotency key. To remember that the entry has
// moved, this shard keeps a fence (an entry without an owner) with a version of the current migration.

// entryMovedLevel is the format level from which a shard does what this file describes.
const entryMovedLevel = command.StagingLevel

// staysWithoutIDSlot reports whether a document stays in this shard while the slot of its id leaves. A document in an
// arriving slot counts as staying: a migration ends separately for each old shard, so the arriving slot may become this
// shard's own at any moment.
func (c *change) staysWithoutIDSlot(id string, owner snippet.Owner) bool {
	s := c.sys.shard
	if c.sys.level < entryMovedLevel || !s.leaving(command.Slot(c.name, id)) {
		return false
	}
	docSlot := c.documentSlot(owner, id)
	return s.owns(docSlot) || contains(s.row.GetArriving(), docSlot)
}

// noteEntryMoved is for a document that stays here while its id's slot leaves. It writes a fence, which records that
// the slot's new shard now has the id index entry. If the entry is still here, it does nothing: the migrator moves the
// entry first, and this function runs again when the scan reaches the document.
func (c *change) noteEntryMoved(id string, owner snippet.Owner) error {
	if c.coll == nil || !c.staysWithoutIDSlot(id, owner) {
		return nil
	}
	current, err := c.idEntry(id)
	if err != nil {
		return err
	}
	if fence := c.sys.shard.moveFence(); current.Owner.IsZero() && current.Version < fence {
		c.b.PutIDEntry(c.coll.ID, id, storage.IDEntry{Version: fence})
	}
	return nil
}

// keepEarlyEntry is called when a document is created that needs no id index entry. Usually it does nothing. But
// another shard may have learned of a migration first, and requested an entry whose version belongs to that migration.
// If that entry were left without an owner, it would be mistaken for the fence that noteEntryMoved writes. So the entry
// gets the new document's owner, and later moves like any other entry.
func (c *change) keepEarlyEntry(id string, owner snippet.Owner, current *storage.IDEntry) {
	s := c.sys.shard
	idSlot := command.Slot(c.name, id)
	// A document in the id's slot moves with that slot, so no fence is ever looked for.
	if c.sys.level < entryMovedLevel || c.documentSlot(owner, id) == idSlot {
		return
	}
	// The entry's version belongs to a migration that this shard doesn't know of yet.
	ofNextMove := s.owns(idSlot) && current.Version > s.moveFence()+command.VersionsPerMigration
	// Or the shard didn't know of that migration at Prepare, but has learned of it before this Finish.
	ofRunningMove := s.leaving(idSlot) && current.Version > s.moveFence()
	if ofNextMove || ofRunningMove {
		c.putIDEntry(id, owner, current, 0)
	}
}

// needsStoredRedirect reports whether a mutation that has found its document by a leaving id's slot must be sent on
// all the same. That concerns only the first operation of a request with an idempotency key, and only if it names no
// owner, because a retry would otherwise start in the owner's slot.
func (c *change) needsStoredRedirect(m *command.Mutation, d *snippet.Document, current *storage.IDEntry) bool {
	storesRedirect := c.sharding.keyed && c.operation == 0 && !c.sharding.participant
	namesOwner := !c.scope.IsZero() || !ownerOf(m.GetPutDocument().GetOwner()).IsZero()
	if !storesRedirect || namesOwner {
		return false
	}
	entryHasMoved := current.Owner.IsZero() && current.Version >= c.sys.shard.moveFence() // see noteEntryMoved
	return entryHasMoved && c.staysWithoutIDSlot(d.ID, d.Owner)
}
