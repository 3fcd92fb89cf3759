package shards

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/fsm/command"
)

// The version of an id index entry is a fencing token. That works only if an id's versions never repeat, and if a fence
// is in the shard where a delayed creation ends up. Fences and cleared entries don't move with their slots. Instead, a
// migration invalidates the versions from before it. This file protects the versions that are issued during the
// migration itself.

// withVersionFloor returns an entry as it must be written in a shard, so that it gets a version that the id has never
// had. refusedIn is the migration number with which the source of the id's slot has sent the write on, or 0.
//
// The source and the target of a migrating slot both issue versions from the range of that migration, and the target
// doesn't learn those of an entry that the source has cleared. So the range is partitioned: the sources count from its
// beginning, and all other shards from its middle. No shard is both a source and a target in one migration.
func withVersionFloor(c *command.Catalog, shard string, refusedIn uint64, entry *command.IDEntry) *command.IDEntry {
	// A source gets no floor even for a slot that stays. It may not know of the migration yet, and would then clear
	// such an entry without a fence, although the owner's slot leaves.
	if migrating(c) && len(migrationTargets(c, shard)) > 0 {
		return entry
	}
	move := max(c.GetMove(), refusedIn) // the removal of a shard raises the number of a running migration
	middle := move*command.VersionsPerMigration + command.VersionsPerMigration/2
	raised := proto.CloneOf(entry)
	raised.Above = max(entry.GetAbove(), middle)
	return raised
}

// prepareFence must be called before a version of an id index entry is fenced in an owner's slot.
//
// Shards learn of a migration one by one. So the version may belong to a migration in which the owner's slot leaves,
// while the slot's source doesn't know that yet. The source would store the fence, and later send a delayed creation on
// to the target, which has no fence. prepareFence tells the source of the migration, so that the source sends the fence
// on as well.
func (ix *idIndex) prepareFence(ctx context.Context, ownerSlot byte, version uint64) error {
	nextRange := (ix.catalog.current().GetMove() + 1) * command.VersionsPerMigration
	if version > nextRange { // this node doesn't know of the version's migration either
		if err := ix.syncer.refreshLinearizable(ctx); err != nil {
			return err
		}
	}
	c := ix.catalog.current()
	source := shardOf(c, ownerSlot)
	if source == targetOf(c, ownerSlot) {
		return nil
	}
	if move, _ := ix.informed.Load(source); move == c.GetMove() {
		return nil
	}
	if err := ix.syncer.assignSlots(ctx, slotAssignment(c, source)); err != nil {
		return err
	}
	ix.informed.Store(source, c.GetMove())
	return nil
}
