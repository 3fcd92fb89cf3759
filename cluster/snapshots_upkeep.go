package cluster

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/storage/diskspace"
)

const (
	// upkeepInterval is how often a node checks whether it needs a snapshot although its log hasn't grown.
	upkeepInterval = 5 * time.Second
	// While the disk is low, upkeep takes a snapshot once in freeSpaceChecks checks. A single snapshot isn't enough,
	// because its hard links keep files on the disk that later compactions replace.
	freeSpaceChecks = 6
	// snapshotRoom is the free space that a snapshot needs for the files that it can't hard-link, in addition to the
	// space for flushing the memtables.
	snapshotRoom = 4 << 20
)

// upkeep takes a snapshot, even without writes, if the last one is lost, the disk is low, the last one keeps many
// replaced files, or the node is at rest and can shrink. It runs until the context ends or Raft stops.
func (s *snapshots) upkeep(ctx context.Context) {
	var freedAt time.Time
	rest := &shrinker{snapshots: s}
	for contract.Pause(ctx, s.upkeepInterval) && s.replica.raft.Load().State() != raft.Shutdown {
		if disk := s.gate.Disk(); disk.Threshold > 0 && disk.Left < snapshotRoom {
			continue // a flush would fill the disk and then block, and so would a new file of the log
		}
		var reason string
		take := s.renew
		canShrink := rest.prepare(ctx)
		switch {
		case s.isLost():
			reason = errSnapshotLost.Error()
		case time.Since(freedAt) >= freeSpaceChecks*s.upkeepInterval && s.gate.NeedsSpace(freedAt):
			// A snapshot flushes the memtables, which frees RocksDB's log. It also truncates the Raft log, and
			// releases the files that only the old snapshot links.
			reason = "the data disk is low"
		case s.isStale(): // not rate-limited: each such snapshot frees much space, which a small disk may need at once
			reason = "the old snapshot keeps replaced files"
		case canShrink:
			reason = "the node is at rest, and frees disk space"
			take = rest.shrink
		default:
			continue
		}
		index, err := take(ctx)
		freedAt = time.Now()
		switch {
		case err == nil:
			s.logger.Info("snapshot taken", "index", index, "reason", reason)
		case ctx.Err() == nil:
			s.logger.Warn("snapshot failed; it will be tried again", "reason", reason, "error", err)
		}
	}
}

// isStale reports whether the newest snapshot wastes much of the disk's spare room, by hard links to files that
// compactions have replaced. That can happen without new writes, because compactions go on after the last write.
func (s *snapshots) isStale() bool {
	newest, err := newestSnapshot(s.store)
	if err != nil || newest == nil || s.staleBytes == nil {
		return false
	}
	much := max(s.gate.Spare()/spareParts, snapshotRoom)
	// Check the total size first, because staleBytes has to look at the files.
	return newest.Size >= much && int64(s.staleBytes(newest.ID)) >= much
}

// isLost reports whether the snapshot that covers the entries before the log is missing, which violates invariant I6.
func (s *snapshots) isLost() bool {
	// Look for the snapshot last. A snapshot is stored before it changes the state or the log, so in this order a
	// concurrent snapshot can't look like a loss.
	needed, _ := s.replica.state.Applied()
	first, err := s.log.FirstIndex()
	if first > 0 {
		needed = first - 1
	}
	if err != nil || needed == 0 {
		return false
	}
	newest, err := newestSnapshot(s.store)
	return err == nil && (newest == nil || newest.Index < needed)
}

// renew takes a snapshot, usually through Raft, like take. After a restart, Raft can't take a current snapshot until it
// has delivered the entries that the state already has. During that time, renew takes the snapshot without Raft.
func (s *snapshots) renew(ctx context.Context) (index uint64, err error) {
	applied, _ := s.replica.state.Applied()
	delivered := s.delivered.Load() >= applied
	// The newest snapshot may be ahead of the state, after no-op entries or during an install. A snapshot of the state
	// would then be older, and couldn't replace it.
	if delivered || applied < s.index() {
		return s.take(ctx)
	}
	return s.takeWithoutRaft()
}

// takeWithoutRaft takes a snapshot of the state, and keeps the log.
func (s *snapshots) takeWithoutRaft() (index uint64, err error) {
	err = snapshotState(s.replica.state, s.store, func(index uint64) (configurationSpan, error) {
		return configurationAt(index, recordedConfiguration(s.store.dir), s.log)
	})
	s.metrics.snapshot(err)
	return s.index(), err
}

// truncateIfDiskLow takes a snapshot and truncates the log to its trailing part, if the disk is low. A follower that
// starts with a full disk refuses all entries, so Raft would never do that.
//
// It must run before Raft starts: Raft reads all entries after the snapshot that it started with, and panics if one
// is missing.
func (g *Group) truncateIfDiskLow() error {
	disk := g.host.o.Admission
	// If the log is on another disk, truncating it frees nothing on the data disk.
	if disk.DiskFree == nil || g.parts.LogDiskFree != nil {
		return nil
	}
	read, err := diskspace.Read(disk.DiskFree, g.parts.Unflushed) // the gate may have no reading yet
	if err != nil {
		return err
	}
	// Without room, the flush would block the start.
	if read.Left >= disk.Threshold(read.Total) || read.Left < snapshotRoom {
		return nil
	}
	s, _, err := readDiskState(g.parts, g.entries, 0)
	if err != nil {
		return err
	}
	trailing := min(s.Last, g.snapshots.trailingEntries())
	through := min(s.Applied, s.Last-trailing)
	if through == 0 || through < s.First {
		return nil
	}
	if s.Snapshot < through { // invariant I6
		if _, err := g.snapshots.takeWithoutRaft(); err != nil {
			return err
		}
	}
	g.log.Info("start-up: truncating the log", "reason", "the data disk is low", "first", s.First, "last", through)
	return g.entries.DeleteRange(s.First, through)
}
