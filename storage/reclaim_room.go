package storage

import (
	"context"
	"errors"
	"strings"

	"github.com/snipdb/snipdb/storage/diskspace"
)

// This file decides how much of the disk an optional rewrite may take, such as a manual compaction or a merge of the
// text index. A rewrite needs room for its whole output, because the Raft snapshot keeps the replaced files.
//
// Two terms are used here. A floor is the free space that a rewrite must leave on the disk. The mark is
// Options.DiskLowBytes, the free space below which writes are refused.

// errNoRoom means that a compaction was skipped or cancelled, because it would take the free space below its floor.
var errNoRoom = errors.New("the compaction would leave too little disk space for writes")

// measure reads the disk as the node does to decide whether to refuse writes.
func (db *DB) measure() (diskspace.Reading, error) {
	return diskspace.Read(func() (free, total uint64, err error) { return diskspace.Measure(db.dir) }, db.Unflushed)
}

// leftBytes returns the free disk space, minus the bytes that the memtables have yet to flush; 0 if it isn't known.
func (db *DB) leftBytes() int64 {
	disk, _ := db.measure()
	return int64(disk.Left)
}

// spareBytes returns the free space that writes don't need.
func (db *DB) spareBytes() (int64, error) {
	disk, err := db.measure()
	return int64(disk.Left) - db.opts.bytesOf(diskspace.Spare), err
}

func (db *DB) isNearlyLow() bool {
	spare, err := db.spareBytes()
	return err == nil && spare < 0
}

func (o Options) bytesOf(m diskspace.Marks) int64 { return int64(m.Of(uint64(o.DiskLowBytes))) }

// usualFloor is where a leader hands over to another node.
func (db *DB) usualFloor() int64 { return db.opts.bytesOf(diskspace.Healthy) }

// emergencyFloor is for a node that refuses writes already.
func (db *DB) emergencyFloor() int64 { return db.opts.bytesOf(diskspace.Reserve) }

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

// compactIfItFits compacts a range of keys if that stays above usualFloor, and reports whether it has tried.
func (db *DB) compactIfItFits(cf int, r keyRange) (fits bool, err error) {
	if db.rangeInput(cf, r) > db.roomAbove(db.usualFloor()) {
		return false, nil
	}
	err = db.n.compactRange(cf, r)
	if db.isNearlyLow() {
		db.filesReplaced.Store(true)
	}
	return true, err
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
	stop := db.watchCompaction(ctx, goOn)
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
