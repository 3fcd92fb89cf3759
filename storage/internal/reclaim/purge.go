package reclaim

import (
	"context"
	"fmt"
)

// This file finds room for the compactions of a purge, which rewrites the whole database.

// CheckRoom fails if writing so many bytes would make the node refuse clients' writes. The files may be large only
// because of deleted data, and Reclaim can compact them in steps.
func (r *Reclaimer) CheckRoom(bytes int64) error {
	disk, err := r.measure()
	if need := bytes + r.Threshold; err == nil && int64(disk.Left) < need {
		return r.askForRoom(fmt.Sprintf("the disk has %d MiB free, and rewriting the database needs at least %d MiB",
			disk.Left/mib, need/mib+1))
	}
	return err
}

// askForRoom asks Reclaim for a compaction, and returns the problem as an error that says what to do.
func (r *Reclaimer) askForRoom(problem string) error {
	r.roomWanted.Store(true)
	return fmt.Errorf("%s: add disk space. Or, if much was deleted, purge again once the node has compacted "+
		"its files, which it now tries: wait a minute, and see what snipctl doctor says", problem)
}

// WithRoom runs a manual compaction. If RocksDB refuses it for lack of room, it tries once more: another compaction may
// have held the room, or the last reading of the free space may have counted files that are gone.
func (r *Reclaimer) WithRoom(ctx context.Context, run func() error) error {
	err := r.inTurn(ctx, run)
	if !isTooLarge(err) {
		return err
	}
	r.awaitRest(ctx, handoverTimeout, func() bool { return false })
	r.db.Shared.SetRoom(uint64(max(r.LeftBytes()-r.emergencyFloor(), 0)))
	if err = r.inTurn(ctx, run); isTooLarge(err) {
		return r.askForRoom("the disk has no room for the next compaction")
	}
	return err
}
