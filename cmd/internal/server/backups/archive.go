package backups

import (
	"context"
	"slices"
	"time"

	"github.com/snipdb/snipdb/cluster/shards"
	"github.com/snipdb/snipdb/fsm/backup"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// maxTimePoints limits the time points in memory. Each round of the schedule adds one, so by default this is enough for
// about a day.
const maxTimePoints = 10_000

// timePoint records that the log up to index contains every write that was acknowledged before the time clock.
type timePoint struct {
	index uint64
	clock time.Time
}

// addTimePoint catches up with the leader, records a time point for the applied index, and returns that index. If this
// node can't catch up, it records nothing, and returns the applied index with an error.
//
// Time points are also recorded while the store is unreachable. When the backlog is archived later, they date its
// segments, so the earlier ones can be restored before the whole backlog is stored. A restart loses them, which only
// delays such a restore.
func (s *scheduler) addTimePoint(ctx context.Context) (applied uint64, err error) {
	clock, err := s.appliedUntil(ctx)
	applied, _ = s.tasks.fsm.Applied()
	if err == nil {
		s.points = append(s.points[:min(len(s.points), maxTimePoints)], timePoint{applied, clock})
	}
	return applied, err
}

// completeUntil returns the time up to which the archive will have every acknowledged write, once the entries up to
// index are stored. last is the part with which the archive ends now.
func (s *scheduler) completeUntil(last backup.Part, index uint64) time.Time {
	s.points = slices.DeleteFunc(s.points, func(p timePoint) bool { return p.index <= last.Last })
	clock := last.Clock
	for _, p := range s.points {
		if p.index <= index {
			clock = p.clock
		}
	}
	return clock
}

// lastPart returns the part with which the archive ends.
func (s *scheduler) lastPart() backup.Part {
	last := backup.Part{Clock: time.UnixMilli(0)}
	for _, p := range s.archived {
		if p.Last > last.Last {
			last = p
		}
	}
	return last
}

// recordLeaderClock records how far the leader's clock, which dates the log entries, is ahead of the cluster's.
func (s *scheduler) recordLeaderClock(status *wire.Status) {
	ahead := s.tasks.compareClocks(status)
	if s.tasks.shards.Several() && ahead.Abs() < shards.ClockSkew {
		// The timestamps in the logs of different shards are causally consistent. Correcting one shard's timestamps
		// would break that order, so a small offset is ignored.
		ahead = 0
	}
	s.ahead[status.Term] = ahead.Milliseconds()
}

// appliedUntil returns a point in time such that this node has applied every write that was acknowledged before it.
func (s *scheduler) appliedUntil(ctx context.Context) (time.Time, error) {
	if s.tasks.shards.Several() {
		return s.tasks.appliedUntilInLog(ctx, s.ahead)
	}
	clock := s.tasks.now()
	return clock, s.tasks.catchUp(ctx)
}

// firstUsable returns the index at which archiving resumes after a gap. oldest is the oldest entry in this node's log.
// A restore can only replay entries that follow a backup, so archiving resumes at the earliest backup that the log
// continues, whether stored or in progress. If there is none, it resumes at the applied index, ready for the next
// backup.
func (s *scheduler) firstUsable(backups []backup.Entry, oldest, applied uint64) uint64 {
	indexes := []uint64{s.tasks.backupFrom.Load()}
	for _, b := range backups {
		indexes = append(indexes, b.Index)
	}
	first := applied
	for _, index := range indexes {
		if index+1 >= oldest {
			first = min(first, index)
		}
	}
	return max(first, oldest)
}

// archive uploads the log up to the index applied. In a scheduled round, it stops after archiveLimit and leaves the
// rest to the next round, because a backup may have become due, or another node may have become the backup node.
func (s *scheduler) archive(ctx context.Context, cluster string, backups []backup.Entry, applied uint64) error {
	begun := time.Now()
	for last := s.lastPart(); last.Last < applied; {
		if s.ofSchedule && time.Since(begun) > archiveLimit {
			s.tasks.requestRound()
			return nil
		}
		first, records, err := s.tasks.group.LogRecords(last.Last, segmentBytes)
		if err != nil || len(records) == 0 {
			return err
		}
		if first > last.Last+1 { // the entries may be gone because another node has archived them meanwhile
			stored, err := s.store.Log(ctx, cluster)
			if err != nil {
				return err
			}
			if slices.ContainsFunc(stored, func(p backup.Part) bool { return p.Last > last.Last }) {
				s.archived = stored
				// Start a new round, which records any gaps in the other node's parts before archiving goes on.
				if s.ofSchedule {
					s.tasks.requestRound()
					return nil
				}
				last = s.lastPart()
				continue
			}
			first, records, err = s.tasks.group.LogRecords(s.firstUsable(backups, first, applied)-1, segmentBytes)
			if err != nil || len(records) == 0 {
				return err
			}
		}
		segment := &backup.Segment{First: first, Records: records, Ahead: s.ahead}
		segment.Clock = s.completeUntil(last, segment.Last())
		segment.Skipped = first - last.Last - 1
		// A new archive begins wherever the node's log does, which is no reason for a warning.
		if segment.Skipped > 0 && last.Last > 0 {
			s.tasks.log.Warn("the archive of the log has a gap: entries were dropped before they were archived; "+
				"no point in time can be restored from the gap until the next backup",
				"after", last.Last, "before", first)
		}
		// The segment carries its last state hash, with which a restore checks its replay of the log.
		_, points := s.tasks.fsm.StateHash()
		for _, p := range points {
			if p.Index >= first && p.Index <= segment.Last() {
				segment.HashIndex = p.Index
				segment.StateHash = p.Sum.String()
			}
		}
		last, err = s.store.AppendLog(ctx, cluster, segment)
		if err != nil {
			return err
		}
		s.archived = append(s.archived, last)
		if s.ofSchedule {
			if segment.Skipped > 0 && len(backups) > 0 {
				s.tasks.group.LogHold().NoteGap(first-segment.Skipped, first-1)
			}
			s.tasks.group.LogHold().NoteArchived(last.Last)
			// Record the success now, because archiving the rest of a backlog may take long.
			s.noteOutcome(nil)
		}
	}
	return nil
}
