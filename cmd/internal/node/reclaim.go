package node

import (
	"context"
	"errors"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
)

const (
	// reclaimEvery is how often a node looks whether its files have much deleted data.
	reclaimEvery = 10 * time.Second
	// reclaimAtLeast is how long it waits at most after attempts that have freed nothing.
	reclaimAtLeast = time.Hour
)

// startReclaiming gives the space of deleted data back to the disk, until stop is called.
func (s *server) startReclaiming() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for pause := reclaimEvery; contract.Pause(ctx, pause); {
			begun := time.Now()
			switch tried, freed := s.reclaim(ctx); {
			case !tried:
				pause = reclaimEvery
			case freed: // so it takes at most half of the time
				pause = max(reclaimEvery, time.Since(begun))
			default:
				pause = max(min(2*pause, reclaimAtLeast), time.Since(begun))
			}
		}
	}()
	return func() { cancel(); <-ended }
}

// reclaim compacts if that is worth it, and replaces the snapshot, whose links keep the old files on the disk.
func (s *server) reclaim(ctx context.Context) (tried, freed bool) {
	size := func() (data, snapshot uint64) {
		stats, _ := s.store.Stats()
		newest, _, _ := s.snapshots.Newest()
		return stats.DataBytes(), uint64(newest.Size)
	}
	data, snapshot := size()
	tried, err := s.store.Reclaim(ctx, snapshot)
	if tried && snapshot > 0 && ctx.Err() == nil {
		_, failed := s.group.Snapshot(ctx)
		err = errors.Join(err, failed)
	}
	if err != nil && ctx.Err() == nil {
		s.log.Warn("not all space of deleted data was given back; it is tried again", "error", err)
	}
	dataNow, snapshotNow := size()
	return tried, dataNow < data || snapshotNow < snapshot
}
