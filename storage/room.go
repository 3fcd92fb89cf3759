package storage

import (
	"context"
	"errors"
)

// This file decides how much of the disk an optional rewrite may take, such as a manual compaction or a merge of the
// text index. A rewrite needs room for its whole output, because the Raft snapshot keeps the replaced files.
//
// A floor is the space that a rewrite must leave. The mark is Options.DiskLowBytes, below which writes are refused.

// errNoRoom is the error of a compaction that has reached its floor.
var errNoRoom = errors.New("the compaction would leave too little disk space for writes")

// leftBytes returns the free space without what the memtables will still write. The node compares the same figure with
// the mark.
func (db *DB) leftBytes() int64 {
	unflushed := db.Unflushed()  // first, so that a flush in between is counted twice rather than not at all
	free, _ := freeBytes(db.dir) // 0 if it isn't known
	return free - int64(unflushed)
}

// usualFloor is a fifth above the mark, where a leader would hand over to another node.
func (db *DB) usualFloor() int64 { return db.opts.DiskLowBytes + db.opts.DiskLowBytes/5 }

// emergencyFloor is for a node that refuses writes already. It leaves half of the mark for the Raft log.
func (db *DB) emergencyFloor() int64 { return db.opts.DiskLowBytes / 2 }

// reclaimFloor is the floor of a rewrite that gives space back. A node needs such a rewrite most when it is close to
// the mark, so the rewrite may always take half of the space above the mark.
func (db *DB) reclaimFloor() int64 {
	aboveMark := db.leftBytes() - db.opts.DiskLowBytes
	if aboveMark < 0 {
		return db.emergencyFloor()
	}
	return min(db.usualFloor(), db.opts.DiskLowBytes+aboveMark/2)
}

// roomAbove returns the output that a rewrite may plan. A quarter of the space above the floor stays for the writes
// that arrive meanwhile, unless the node refuses them.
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

// compactAbove runs manual compactions, and cancels them when the disk reaches a floor or ctx ends.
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
	return err
}
