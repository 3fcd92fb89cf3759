package fsm

import (
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage"
	"github.com/snipdb/snipdb/storage/snippet"
)

// An id's slot may leave a shard while the document stays there, in its owner's slot. A request that names only the id
// reaches this shard first during the migration, and the slot's new shard afterwards. If this shard served it directly
// after copying its idempotency keys, the new shard would have nothing under the key, and a retry could be applied
// again.
//
// So once the new shard has the id index entry, such a request is sent on to it. That shard stores its redirect under
// the key. A fence from the current move records that the entry is there.

// entryMovedLevel is the format level from which a shard does what this file describes.
const entryMovedLevel = 7

// staysWithoutIDSlot reports whether a document stays in this shard while the slot of its id leaves. That includes a
// document in an arriving slot: a migration ends separately for each old shard, so this one may own that slot at any
// time.
func (c *change) staysWithoutIDSlot(id string, owner snippet.Owner) bool {
	s := c.sys.shard
	if c.sys.level < entryMovedLevel || !s.leaving(command.Slot(c.name, id)) {
		return false
	}
	docSlot := c.documentSlot(owner, id)
	return s.owns(docSlot) || contains(s.row.GetArriving(), docSlot)
}

// noteEntryMoved records that the new shard of an id's slot has the id index entry of a document that stays here. An
// entry that is still here is left alone: the migrator's scan comes to the document after it has moved the entry.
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

// keepEarlyEntry is called for a creation that needs no id index entry. Another shard may have learned of a migration
// first, and asked for an entry with a version of that migration. Without an owner, that entry would look like the
// fence of noteEntryMoved. So it gets the new document's owner, and moves like any other entry.
func (c *change) keepEarlyEntry(id string, owner snippet.Owner, current *storage.IDEntry) {
	s := c.sys.shard
	idSlot := command.Slot(c.name, id)
	// A document in the id's slot moves with that slot, so no fence is ever looked for.
	if c.sys.level < entryMovedLevel || c.documentSlot(owner, id) == idSlot {
		return
	}
	// The version is of a migration that this shard doesn't know yet.
	ofNextMove := s.owns(idSlot) && current.Version > s.moveFence()+versionsPerMigration
	// The same was true at Prepare, and the shard has learned of the migration before Finish.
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
