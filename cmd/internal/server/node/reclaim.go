package node

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/storage"
	"github.com/snipdb/snipdb/storage/diskspace"
)

const (
	// reclaimInterval is how often a node checks whether its files hold much deleted data.
	reclaimInterval = 10 * time.Second
	// maxReclaimBackoff bounds the exponential backoff after attempts that have freed nothing.
	maxReclaimBackoff = time.Hour
	// leastGain is the fewest bytes that an attempt must gain, or it counts as vain. Every flush moves a few.
	leastGain = 1 << 20
	// refusalMemory is how long reclaiming stays urgent after a write was refused for lack of space.
	refusalMemory = time.Minute
)

// startUpkeep starts the loops that look after the database's files. stop ends them.
func (s *server) startUpkeep() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var loops sync.WaitGroup
	loops.Go(func() { s.keepReclaiming(ctx) })
	loops.Go(func() { s.watchForDamage(ctx) })
	loops.Go(func() { s.warnIfOpen(ctx) })
	return func() {
		cancel()
		loops.Wait()
	}
}

// keepReclaiming returns the space of deleted data to the file system, until ctx ends.
func (s *server) keepReclaiming(ctx context.Context) {
	backoff := reclaimInterval
	// seen is from before the last attempt, so that a deletion during that attempt counts as a change.
	var seen prospects
	for pause := reclaimInterval; contract.Pause(ctx, pause); {
		begun := time.Now()
		tried, achieved := s.reclaim(ctx)
		pause = reclaimInterval
		switch {
		case !tried:
			backoff = reclaimInterval
			seen = prospects{}
		case achieved: // pause as long as the compaction took, so that it runs at most half of the time
			backoff = reclaimInterval
			seen = prospects{}
			pauseAfterSuccess(ctx, time.Since(begun), s.prospects)
			pause = 0
		default: // the attempt has freed nothing, and the next one will not either unless something changes
			backoff = min(2*backoff, maxReclaimBackoff)
			seen = awaitBetterProspects(ctx, max(backoff, time.Since(begun)), seen, s.prospects)
			pause = 0
		}
	}
}

// prospects decide whether an attempt to reclaim space can achieve anything.
type prospects struct {
	storage.ReclaimOutlook
	// needsSpace lets compactions use the disk's reserve too.
	needsSpace bool
}

func (s *server) prospects() prospects {
	outlook, _ := s.store.ReclaimOutlook() // the next attempt reports an error
	return prospects{outlook, s.needsSpace()}
}

// betterThan reports whether an attempt may succeed although one with the earlier prospects was in vain.
func (p prospects) betterThan(earlier prospects) bool {
	noticeable := max(int64(diskspace.Noticeable.Of(uint64(p.Threshold))), leastGain)
	morePressing := p.Wanted || p.Due && !earlier.Due || p.Stopped && !earlier.Stopped ||
		p.needsSpace && !earlier.needsSpace
	return morePressing || p.Left > earlier.Left+noticeable || p.Waste > earlier.Waste+uint64(noticeable)
}

// awaitBetterProspects waits until the prospects are better than the earlier ones, the timeout has passed, or ctx ends.
// It returns the last prospects that it has seen.
func awaitBetterProspects(
	ctx context.Context, timeout time.Duration, earlier prospects, current func() prospects,
) prospects {
	last := earlier
	for ; timeout > 0 && contract.Pause(ctx, reclaimInterval); timeout -= reclaimInterval {
		last = current()
		if last.betterThan(earlier) {
			break
		}
	}
	return last
}

// pauseAfterSuccess rests after a compaction. It ends early only if a write or a new purge waits for space, and the
// prospects have become better.
func pauseAfterSuccess(ctx context.Context, timeout time.Duration, current func() prospects) {
	earlier := current()
	awaitBetterProspects(ctx, timeout, earlier, func() prospects {
		p := current()
		p.Wanted = p.Wanted && !earlier.Wanted // a round that has done only a part leaves the request standing
		if p.needsSpace || p.Stopped || p.Wanted {
			return p
		}
		return prospects{}
	})
}

func (s *server) needsSpace() bool { return s.group.NeedsSpace(time.Now().Add(-refusalMemory)) }

// reclaim compacts the database if it holds enough deleted data. It then takes a new snapshot, because the old
// snapshot's hard links would keep the replaced files on the disk. achieved says that it has freed space, or come
// closer to that.
func (s *server) reclaim(ctx context.Context) (tried, achieved bool) {
	size := func() (backlog, snapshot uint64) {
		newest, _, _ := s.snapshots.Newest()
		return s.store.Backlog(), uint64(newest.Size)
	}
	backlog, snapshot := size()
	// Don't reclaim while the node installs a snapshot from the leader. Until that snapshot has replaced the database,
	// its files would look like wasted space.
	if s.group.LocalStatus().Restoring {
		return false, false
	}
	tried, err := s.store.Reclaim(ctx, snapshot, s.needsSpace())
	// The snapshot is replaced even after an error, because a part of the files may have been rewritten.
	replaceSnapshot := tried && snapshot > 0
	if replaceSnapshot && ctx.Err() == nil {
		_, failed := s.group.Snapshot(ctx)
		err = errors.Join(err, failed)
	}
	if err != nil && ctx.Err() == nil {
		s.log.Warn("reclaiming the space of deleted data failed; it will be retried", "error", err)
	}
	backlogNow, snapshotNow := size()
	return tried, backlogNow+leastGain <= backlog || snapshotNow+leastGain <= snapshot
}
