package reclaim

import (
	"context"
	"time"

	"github.com/snipdb/snipdb/storage/diskspace"
	"github.com/snipdb/snipdb/storage/internal/rocks"
)

// This file slows commits down before they cause a jam. A short append stores its document's whole metadata, so a
// follower that catches up can write far more than its log, and faster than compactions drop the overwritten rows. No
// gate refuses committed entries, and RocksDB stalls only at a level 0 that may not fit on the disk.

const (
	// A pause may follow each paceBytes, and takes at most pacePause. That leaves at least 16 MiB a second, so that a
	// node whose compactions free nothing still takes snapshots and stops.
	paceBytes = 4 * mib
	pacePause = 250 * time.Millisecond
	// paceLogInterval is the shortest time between two log lines about pauses.
	paceLogInterval = time.Hour
)

// pacer is the state of YieldToCompactions. Only the goroutine that commits uses it.
type pacer struct {
	bytes  int // committed since the last look at the disk
	logged time.Time
}

// YieldToCompactions pauses while compactions are about to outgrow their room. This is backpressure, like RocksDB's
// write stalls. Call it before each commit, without holding a lock. Only values count, because tombstones free space.
func (r *Reclaimer) YieldToCompactions(valueBytes int) {
	p := &r.pacer
	p.bytes += valueBytes
	if p.bytes < paceBytes {
		return
	}
	p.bytes = 0
	r.awaitRest(context.Background(), pacePause, func() bool {
		outrun := areOutrun(r.pendingCompactionBytes(), uint64(r.LeftBytes()), uint64(r.Threshold))
		if outrun && time.Since(p.logged) >= paceLogInterval {
			p.logged = time.Now()
			r.Log.Warn("writes are slowed down, because compactions have little room: free space on the data disk",
				"component", "storage")
		}
		return !outrun
	})
}

// areOutrun reports whether the pending compactions need more than half of their room. On a roomy disk they never do,
// because RocksDB's estimate of its pending work may be far more than the room that a single compaction needs.
func areOutrun(pending, left, threshold uint64) bool {
	return left < diskspace.Near.Of(threshold) && 2*pending > diskspace.CompactionRoom(left, threshold)
}

func (r *Reclaimer) pendingCompactionBytes() (sum uint64) {
	for cf := range rocks.FamilyCount {
		sum += r.db.FamilyProperty(cf, "estimate-pending-compaction-bytes")
	}
	return sum
}
