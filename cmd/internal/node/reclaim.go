package node

import (
	"context"
	"errors"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
)

const (
	// reclaimInterval is how often a node checks whether its files hold much deleted data.
	reclaimInterval = 10 * time.Second
	// maxReclaimBackoff bounds the exponential backoff after attempts that have freed nothing.
	maxReclaimBackoff = time.Hour
)

// startReclaiming starts the loop that returns the space of deleted data to the file system. stop ends it.
func (s *server) startReclaiming() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for pause := reclaimInterval; contract.Pause(ctx, pause); {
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
	}()
	return func() {
		cancel()
		<-ended
	}
}

// reclaim compacts the database if it holds enough deleted data. It then takes a new snapshot, because the old
// snapshot's hard links would keep the replaced files on the disk.
func (s *server) reclaim(ctx context.Context) (tried, freed bool) {
	size := func() (data, snapshot uint64) {
		stats, _ := s.store.Stats()
		newest, _, _ := s.snapshots.Newest()
		return stats.DataBytes(), uint64(newest.Size)
	}
	data, snapshot := size()
	tried, err := s.store.Reclaim(ctx, snapshot)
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
