package reclaim

import (
	"context"
	"errors"
	"strings"

	"github.com/snipdb/snipdb/storage/diskspace"
)

// This file decides how much of the disk an optional rewrite may take, such as a manual compaction or a merge of the
// text index. A rewrite needs room for its whole output, because the Raft snapshot keeps the replaced files.
//
// Two terms are used here. A floor is the free space that a rewrite must leave on the disk. The threshold is
// the free space below which writes are refused.

// errNoRoom means that a compaction was skipped or cancelled, because it would take the free space below its floor.
var errNoRoom = errors.New("the compaction would leave too little disk space for writes")

// measure reads the disk as the node does to decide whether to refuse writes.
func (r *Reclaimer) measure() (diskspace.Reading, error) {
	return diskspace.Read(func() (free, total uint64, err error) { return diskspace.Measure(r.Dir) }, r.Unflushed)
}

// LeftBytes returns the free disk space, minus the bytes that the memtables have yet to flush; 0 if it isn't known.
func (r *Reclaimer) LeftBytes() int64 {
	disk, _ := r.measure()
	return int64(disk.Left)
}

// SpareBytes returns the free space that writes don't need.
func (r *Reclaimer) SpareBytes() (int64, error) {
	disk, err := r.measure()
	return int64(disk.Left) - r.bytesOf(diskspace.Spare), err
}

func (r *Reclaimer) bytesOf(m diskspace.Multiple) int64 { return int64(m.Of(uint64(r.Threshold))) }

func (r *Reclaimer) isNearlyLow() bool {
	spare, err := r.SpareBytes()
	return err == nil && spare < 0
}

// usualFloor is the free space below which a leader hands over to another node.
func (r *Reclaimer) usualFloor() int64 { return r.bytesOf(diskspace.Healthy) }

// emergencyFloor is the floor of a node that refuses writes already.
func (r *Reclaimer) emergencyFloor() int64 { return r.bytesOf(diskspace.Reserve) }

// reclaimFloor returns the floor for a rewrite that frees disk space. That is normally usualFloor. But a node needs
// such a rewrite most when it is close to the threshold, so the rewrite may always use half of the space above
// it. Below the threshold, emergencyFloor applies.
func (r *Reclaimer) reclaimFloor() int64 {
	aboveThreshold := r.LeftBytes() - r.Threshold
	if aboveThreshold < 0 {
		return r.emergencyFloor()
	}
	return min(r.usualFloor(), r.Threshold+aboveThreshold/2)
}

// floorWhenAlone returns the floor for compactAlone, given the ordinary one. Only a node that refuses all writes may go
// below the threshold. It refuses them if its disk is low, or if a jam has stopped them.
func (r *Reclaimer) floorWhenAlone(ordinary int64, low bool) int64 {
	if low || r.compactionPressure() >= 1 {
		return r.emergencyFloor()
	}
	return ordinary
}

// roomAbove returns how many bytes a rewrite may plan to write. It reserves a quarter of the space above the floor for
// the writes that arrive meanwhile, unless the node is refusing writes.
func (r *Reclaimer) roomAbove(floor int64) int64 {
	room := r.LeftBytes() - floor
	if floor < r.Threshold {
		return room - room/16 // a plan that just fits would be cancelled shortly before its end
	}
	return room - room/4
}

// HasRoomForSegment implements textindex.Options.HasRoom.
func (r *Reclaimer) HasRoomForSegment(bytes uint64, freesSpace bool) bool {
	floor := r.usualFloor()
	if freesSpace {
		floor = r.reclaimFloor()
	}
	const copies = 2 // in the write-ahead log, and in a table file
	return copies*int64(bytes) <= r.roomAbove(floor)
}

// compactIfItFits compacts a range of keys if that stays above usualFloor, and reports whether it has tried.
func (r *Reclaimer) compactIfItFits(cf int, keys keyRange) (fits bool, err error) {
	if r.rangeInput(cf, keys) > r.roomAbove(r.usualFloor()) {
		return false, nil
	}
	err = r.db.CompactRange(cf, keys.lo, keys.hi)
	if r.isNearlyLow() {
		r.filesReplaced.Store(true)
	}
	return true, err
}

// compactAbove runs manual compactions, and cancels them when the free space falls to floor or ctx ends.
func (r *Reclaimer) compactAbove(ctx context.Context, floor int64, compact func() error) error {
	var reason error
	goOn := func() bool {
		reason = ctx.Err()
		if reason == nil && r.LeftBytes() <= floor {
			reason = errNoRoom
		}
		return reason == nil
	}
	if !goOn() {
		return reason
	}
	stop := r.WatchCompaction(ctx, goOn)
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
