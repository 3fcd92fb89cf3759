package node

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
)

const (
	// reclaimInterval is how often a node checks whether its files hold much deleted data.
	reclaimInterval = 10 * time.Second
	// maxReclaimBackoff bounds the exponential backoff after attempts that have freed nothing.
	maxReclaimBackoff = time.Hour
	// refusalMemory is how long reclaiming stays urgent after a write was refused for lack of space.
	refusalMemory = time.Minute
)

// startUpkeep starts the loops that look after the database's files. stop ends them.
func (s *server) startUpkeep() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var loops sync.WaitGroup
	loops.Go(func() { s.keepReclaiming(ctx) })
	loops.Go(func() { s.watchForDamage(ctx) })
	loops.Go(func() { s.watchAccess(ctx) })
	return func() {
		cancel()
		loops.Wait()
	}
}

// keepReclaiming returns the space of deleted data to the file system, until ctx ends.
func (s *server) keepReclaiming(ctx context.Context) {
	for pause := reclaimInterval; s.awaitReclaim(ctx, pause); {
		begun := time.Now()
		tried, freed := s.reclaim(ctx)
		switch {
		case !tried:
			pause = reclaimInterval
		case freed: // pause as long as the compaction took, so that it runs at most half of the time
			pause = max(reclaimInterval, time.Since(begun))
		default: // the attempt was in vain, and the next one may well be too
			pause = max(min(2*pause, maxReclaimBackoff), time.Since(begun))
		}
	}
}

// awaitReclaim waits until the next attempt to reclaim space, and returns false if ctx ends first. The pause ends early
// when the node begins to refuse writes for lack of space. Compactions may then use the disk's reserve too, so they may
// succeed where the last attempt had no room.
func (s *server) awaitReclaim(ctx context.Context, pause time.Duration) bool {
	neededSpace := s.needsSpace()
	for ; pause > 0; pause -= reclaimInterval {
		if !contract.Pause(ctx, min(pause, reclaimInterval)) {
			return false
		}
		if !neededSpace && s.needsSpace() {
			break
		}
	}
	return true
}

func (s *server) needsSpace() bool { return s.group.NeedsSpace(time.Now().Add(-refusalMemory)) }

// reclaim compacts the database if it holds enough deleted data. It then takes a new snapshot, because the old
// snapshot's hard links would keep the replaced files on the disk.
func (s *server) reclaim(ctx context.Context) (tried, freed bool) {
	size := func() (data, snapshot uint64) {
		stats, _ := s.store.RocksDBStats()
		newest, _, _ := s.snapshots.Newest()
		return stats.DataBytes(), uint64(newest.Size)
	}
	data, snapshot := size()
	// Don't reclaim while the node installs a snapshot from the leader. Until that snapshot has replaced the database,
	// its files would look like wasted space.
	if s.group.LocalStatus().Restoring {
		return false, false
	}
	compact := s.store.Reclaim
	if s.needsSpace() {
		compact = s.store.ReclaimUrgently
	}
	tried, err := compact(ctx, snapshot)
	// The snapshot is replaced even after an error, because a part of the files may have been rewritten.
	replaceSnapshot := tried && snapshot > 0
	if replaceSnapshot && ctx.Err() == nil {
		_, failed := s.group.Snapshot(ctx)
		err = errors.Join(err, failed)
	}
	if err != nil && ctx.Err() == nil {
		s.log.Warn("reclaiming the space of deleted data failed; it will be retried", "error", err)
	}
	dataNow, snapshotNow := size()
	return tried, dataNow < data || snapshotNow < snapshot
}
