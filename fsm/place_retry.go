package fsm

import (
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage"
	"github.com/snipdb/snipdb/storage/snippet"
)

// An id's slot may leave a shard while the document stays there, in its owner's slot. A request that names only the id
// reaches this shard first during the move, and the slot's new shard afterwards. If this shard served it directly after
// copying its idempotency keys, the new shard would have nothing under the key, and a retry could be applied again.
//
// So once the new shard has the id index entry, such a request is sent on to it. That shard stores its redirect under
// the key. A fence from the current move records that the entry is there.

// entryMovedLevel is the format level from which a shard does what this file describes.
const entryMovedLevel = 7

// staysWithoutIDSlot reports whether a document stays in this shard while the slot of its id leaves.
func (c *change) staysWithoutIDSlot(id string, owner snippet.Owner) bool {
	s := c.sys.shard
	return c.sys.level >= entryMovedLevel && s.leaving(command.Slot(c.name, id)) && s.owns(c.documentSlot(owner, id))
}

// noteEntryMoved records that the new shard of an id's slot has the id index entry of a document that stays here. An
// entry that is still here is left alone: it leaves a fence when it moves.
func (c *change) noteEntryMoved(id string, owner snippet.Owner) error {
	if c.coll == nil || !c.staysWithoutIDSlot(id, owner) {
		return nil
	}
	current, err := c.idEntry(id)
	if fence := c.sys.shard.moveFence(); err == nil && current.Owner.IsZero() && current.Version < fence {
		c.b.PutIDEntry(c.coll.ID, id, storage.IDEntry{Version: fence})
	}
	return err
}

// needsStoredRedirect reports whether a mutation that has found its document in the id's slot must be sent on all the
// same. That concerns only the first operation of a request with an idempotency key, and only if it names no owner,
// because a retry would otherwise start in the owner's slot.
func (c *change) needsStoredRedirect(m *command.Mutation, d *snippet.Document, current *storage.IDEntry) bool {
	first := c.keyed && c.operation == 0 && !c.participant
	namesOwner := !c.scope.IsZero() || !ownerOf(m.GetPutDocument().GetOwner()).IsZero()
	return first && !namesOwner && c.staysWithoutIDSlot(d.ID, d.Owner) &&
		current.Owner.IsZero() && current.Version >= c.sys.shard.moveFence()
}
