package cluster

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/cluster/contract"
)

const (
	// upkeepInterval is how often a node checks whether it needs a snapshot although its log hasn't grown.
	upkeepInterval = 5 * time.Second
	// freeSpaceChecks is how many checks apart the snapshots for a low disk are. One isn't enough, because each keeps
	// the files that the next compactions replace.
	freeSpaceChecks = 6
	// snapshotRoom is the bytes that a snapshot needs beyond the flush, for the files that it can't link.
	snapshotRoom = 4 << 20
)

// upkeep takes the snapshots that no write will bring about, until the context ends or Raft stops.
func (s *snapshots) upkeep(ctx context.Context) {
	var freedAt time.Time
	for contract.Pause(ctx, s.upkeepInterval) && s.replica.raft.Load().State() != raft.Shutdown {
		var reason string
		switch {
		case s.isLost():
			reason = errSnapshotLost.Error()
		case time.Since(freedAt) >= freeSpaceChecks*s.upkeepInterval && s.gate.NeedsSpace(freedAt):
			// A snapshot flushes the memtables, which frees RocksDB's log. It also truncates the Raft log, and
			// releases the files that only the old snapshot links.
			reason = "the data disk is low"
		case s.isStale(): // needs no pause: each such snapshot frees much, which a small disk may need at once
			reason = "the old snapshot keeps replaced files"
		default:
			continue
		}
		if disk := s.gate.Disk(); disk.Mark > 0 && disk.Left < snapshotRoom {
			continue // the flush would fill the disk, and then block
		}
		index, err := s.renew(ctx)
		freedAt = time.Now()
		switch {
		case err == nil:
			s.logger.Info("snapshot taken", "index", index, "reason", reason)
		case ctx.Err() == nil:
			s.logger.Warn("snapshot failed; it will be tried again", "reason", reason, "error", err)
		}
	}
}

// isStale reports whether the files that only the newest snapshot links take much of the disk's room. Compactions
// leave them behind, also after the last write.
func (s *snapshots) isStale() bool {
	newest, err := newestSnapshot(s.store)
	if err != nil || newest == nil || s.staleBytes == nil {
		return false
	}
	much := max(s.gate.Spare()/spareParts, snapshotRoom)
	return newest.Size >= much && int64(s.staleBytes(newest.ID)) >= much // the size first, because it reads no files
}

// isLost reports whether invariant I6 is violated.
func (s *snapshots) isLost() bool {
	// The snapshot is read last, because it is stored before the state or the log change.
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

// renew is like take, but also replaces the snapshot if Raft has not delivered the state's entries since its start.
func (s *snapshots) renew(ctx context.Context) (index uint64, err error) {
	applied, _ := s.replica.state.Applied()
	delivered := s.delivered.Load() >= applied
	// A snapshot may be ahead of the state by no-ops, or during an install. An older one can't replace it.
	if delivered || s.source == nil || applied < s.index() {
		return s.take(ctx)
	}
	return s.takeWithoutRaft()
}

// takeWithoutRaft takes a snapshot of the state, and keeps the log.
func (s *snapshots) takeWithoutRaft() (index uint64, err error) {
	err = snapshotState(s.source, s.store, func(index uint64) (configurationSpan, error) {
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
	if disk.DiskFree == nil || g.parts.LogDiskFree != nil { // a log on another disk frees nothing
		return nil
	}
	left, total, err := disk.DiskFree() // the gate may have no reading yet
	if err != nil {
		return err
	}
	if g.parts.Unflushed != nil {
		left -= min(left, g.parts.Unflushed())
	}
	if left >= disk.Mark(total) || left < snapshotRoom { // without room, the flush would block the start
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
