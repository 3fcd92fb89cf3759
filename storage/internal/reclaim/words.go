package reclaim

import (
	"bytes"
	"context"

	"github.com/snipdb/snipdb/storage/internal/rocks"
)

// This file frees the disk space of the segments that the text index has merged or rewritten. Such segments are deleted
// by range, which leaves no run of tombstones for the probes of tombstones.go to find. So compactTombstones
// also calls compactDropped.

// Dropped segments are compacted away once they take more than 1/droppedShare of the text index's files. Less waste
// isn't worth a compaction, which also has to copy the live rows in the same files.
const droppedShare = 5

// Dropped records ranges that the text index has deleted. Call it after the deletion is written. It keeps at most
// maxSuspects ranges, and leaves the rest to RocksDB's own compactions.
func (s *Suspects) Dropped(ranges []rocks.Range) {
	if len(ranges) == 0 {
		return
	}
	s.keepDropped(ranges)
	s.signal()
}

func (s *Suspects) keepDropped(ranges []rocks.Range) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ranges = append(s.ranges, ranges[:min(len(ranges), maxSuspects-len(s.ranges))]...)
}

func (s *Suspects) takeDropped() []rocks.Range {
	s.mu.Lock()
	defer s.mu.Unlock()
	ranges := s.ranges
	s.ranges = nil
	return ranges
}

// compactDropped compacts the dropped ranges, or keeps them for a later round.
func (r *Reclaimer) compactDropped(ctx context.Context) error {
	ranges := r.Suspects.takeDropped()
	sizes, err := r.db.Sizes(rocks.Words, ranges)
	if err != nil {
		return err
	}
	// A range that takes no space in files is compacted already, or disappears when its memtable is flushed.
	var inFiles []rocks.Range
	var waste uint64
	var span keyRange
	for i, r := range ranges {
		if sizes[i] == 0 {
			continue
		}
		inFiles = append(inFiles, r)
		waste += sizes[i]
		if span.lo == nil || bytes.Compare(r.Start, span.lo) < 0 {
			span.lo = r.Start
		}
		if bytes.Compare(r.Limit, span.hi) > 0 {
			span.hi = r.Limit
		}
	}
	compacted := false
	if waste > r.db.FileBytes(rocks.Words)/droppedShare && ctx.Err() == nil {
		compacted, err = r.compactIfItFits(rocks.Words, span)
	}
	if !compacted {
		r.Suspects.keepDropped(inFiles)
	}
	return err
}
