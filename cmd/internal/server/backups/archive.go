package backups

import (
	"context"
	"maps"
	"time"

	"github.com/snipdb/snipdb/cluster/shards"
	"github.com/snipdb/snipdb/fsm/backup"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// archiveForAWhile archives the log in a term. It leaves the rest of a long backlog to the next round.
func (s *scheduler) archiveForAWhile(ctx context.Context, cluster string, term uint64) error {
	ctx, cancel := context.WithTimeout(ctx, archiveLimit)
	defer cancel()
	before := s.lastPart().Last
	err := s.archive(ctx, cluster)
	switch {
	case err == nil: // the entries of earlier terms are archived, with their leaders' clock offsets
		maps.DeleteFunc(s.ahead, func(earlier uint64, _ int64) bool { return earlier < term })
	case ctx.Err() != nil && s.lastPart().Last > before:
		s.tasks.requestRound()
		return nil
	}
	return err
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
		// The timestamps of all shards' logs are causally consistent. Correcting those of one shard would break that.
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

// archive stores what was applied since the last archived entry.
func (s *scheduler) archive(ctx context.Context, cluster string) error {
	last := s.lastPart()
	clock, err := s.appliedUntil(ctx)
	if err != nil {
		// This node may lack acknowledged writes, for example without a leader. It archives the entries that it has,
		// but doesn't claim that the archive is complete up to a later time.
		clock = last.Clock
	}
	applied, _ := s.tasks.fsm.Applied()
	for last.Last < applied {
		first, records, err := s.tasks.group.LogRecords(last.Last, segmentBytes)
		if err != nil || len(records) == 0 {
			return err
		}
		segment := &backup.Segment{First: first, Records: records, Clock: clock, Ahead: s.ahead}
		if segment.Last() < applied {
			segment.Clock = last.Clock // only the last segment completes the archive up to clock
		}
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
			s.tasks.group.LogHold().NoteArchived(last.Last)
		}
	}
	return nil
}
