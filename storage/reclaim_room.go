package storage

import (
	"context"
	"errors"
	"strings"
)

// This file decides how much of the disk an optional rewrite may take, such as a manual compaction or a merge of the
// text index. A rewrite needs room for its whole output, because the Raft snapshot keeps the replaced files.
//
// Two terms are used here. A floor is the free space that a rewrite must leave on the disk. The mark is
// Options.DiskLowBytes, the free space below which writes are refused.

// errNoRoom means that a compaction was skipped or cancelled, because it would take the free space below its floor.
var errNoRoom = errors.New("the compaction would leave too little disk space for writes")

// leftBytes returns the free disk space, minus the bytes that the memtables have yet to flush. The node uses the same
// figure to decide whether to refuse writes.
func (db *DB) leftBytes() int64 {
	unflushed := db.Unflushed()  // first, so that a flush in between is counted twice rather than not at all
	free, _ := freeBytes(db.dir) // 0 if it isn't known
	return free - int64(unflushed)
}

// usualFloor is 20 % above the mark. With less free space than this floor, a leader hands over to another node.
func (db *DB) usualFloor() int64 { return db.opts.DiskLowBytes + db.opts.DiskLowBytes/5 }

// emergencyFloor is for a node that refuses writes already. It leaves half of the mark for the Raft log.
func (db *DB) emergencyFloor() int64 { return db.opts.DiskLowBytes / 2 }

// reclaimFloor returns the floor for a rewrite that frees disk space. That is normally usualFloor. But a node needs
// such a rewrite most when it is close to the mark, so the rewrite may always use half of the space above the mark.
// Below the mark, emergencyFloor applies.
func (db *DB) reclaimFloor() int64 {
	aboveMark := db.leftBytes() - db.opts.DiskLowBytes
	if aboveMark < 0 {
		return db.emergencyFloor()
	}
	return min(db.usualFloor(), db.opts.DiskLowBytes+aboveMark/2)
}

// floorWhenAlone returns the floor for compactAlone, given the ordinary one. Only a node that refuses all writes may go
// below the mark. It refuses them if its disk is low, or if a jam has stopped them.
func (db *DB) floorWhenAlone(ordinary int64, low bool) int64 {
	if low || db.compactionPressure() >= 1 {
		return db.emergencyFloor()
	}
	return ordinary
}

// roomAbove returns how many bytes a rewrite may plan to write. It reserves a quarter of the space above the floor for
// the writes that arrive meanwhile, unless the node is refusing writes.
func (db *DB) roomAbove(floor int64) int64 {
	room := db.leftBytes() - floor
	if floor < db.opts.DiskLowBytes {
		return room - room/16 // a plan that just fits would be cancelled shortly before its end
	}
	return room - room/4
}

// hasRoomForSegment implements textindex.Options.HasRoom.
func (db *DB) hasRoomForSegment(bytes uint64, freesSpace bool) bool {
	floor := db.usualFloor()
	if freesSpace {
		floor = db.reclaimFloor()
	}
	const copies = 2 // in the write-ahead log, and in a table file
	return copies*int64(bytes) <= db.roomAbove(floor)
}

// compactAbove runs manual compactions, and cancels them when the free space falls to floor or ctx ends.
func (db *DB) compactAbove(ctx context.Context, floor int64, compact func() error) error {
	var reason error
	goOn := func() bool {
		reason = ctx.Err()
		if reason == nil && db.leftBytes() <= floor {
			reason = errNoRoom
		}
		return reason == nil
	}
	if !goOn() {
		return reason
	}
	stop := db.watchCompaction(goOn)
	err := compact()
	stop()
	if err != nil && reason != nil { // RocksDB only says that the compaction was paused
		return reason
	}
	if isTooLarge(err) {
		return errNoRoom
	}
	return err
}

// isTooLarge reports whether RocksDB's own check of the room has refused a compaction.
func isTooLarge(err error) bool {
	return err != nil && strings.Contains(err.Error(), "Compaction too large")
}
