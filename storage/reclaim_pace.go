package storage

import (
	"context"
	"time"
)

// This file slows commits down before they cause a jam. A short append stores its document's whole metadata, so a
// follower that catches up can write far more than its log, and faster than compactions drop the overwritten rows. No
// gate refuses committed entries, and RocksDB stalls only at a level 0 that may not fit on the disk.

const (
	// A pause may follow each paceBytes, and takes at most pacePause. That leaves 16 MiB a second, so that a node whose
	// compactions free nothing still applies deletions, takes snapshots and stops.
	paceBytes = 4 * mib
	pacePause = 250 * time.Millisecond
	// With paceMarks times the mark free, commits never pause. RocksDB's estimate of its pending work may be far more
	// than the room that a single compaction needs.
	paceMarks = 4
)

// yieldToCompactions counts the bytes of a commit, and pauses while compactions are about to outgrow their room. This
// is backpressure, like RocksDB's write stalls. The caller must not hold DB.commits.
func (db *DB) yieldToCompactions(bytes int) {
	db.unpacedBytes += bytes
	if db.unpacedBytes < paceBytes {
		return
	}
	db.unpacedBytes = 0
	db.awaitRest(context.Background(), pacePause, func() bool { return !db.isOutrunningCompactions() })
}

// isOutrunningCompactions reports whether the pending compactions need more than half of their room.
func (db *DB) isOutrunningCompactions() bool {
	left := db.leftBytes()
	if left >= paceMarks*db.opts.DiskLowBytes || db.opts.DiskLowBytes == 0 {
		return false
	}
	var pending uint64
	for cf := range familyCount {
		pending += db.familyProperty(cf, "estimate-pending-compaction-bytes")
	}
	return 2*int64(pending) > left-db.emergencyFloor()
}
