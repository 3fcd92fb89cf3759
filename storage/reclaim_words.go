package storage

import (
	"bytes"
	"context"

	"github.com/linxGnu/grocksdb"
)

// This file frees the disk space of the segments that the text index has merged or rewritten. Such segments are deleted
// by range, which leaves no run of tombstones for the probes of reclaim_tombstones.go to find. So compactTombstones
// also calls compactDropped.

// Dropped segments are compacted away once they take more than 1/droppedShare of the text index's files. Less waste
// isn't worth a compaction, which also has to copy the live rows in the same files.
const droppedShare = 5

// dropped records ranges that the text index has deleted. Call it after the deletion is written. It keeps at most
// maxSuspects ranges, and leaves the rest to RocksDB's own compactions.
func (s *suspects) dropped(ranges []grocksdb.Range) {
	if s == nil || len(ranges) == 0 {
		return
	}
	s.keepDropped(ranges)
	s.signal()
}

func (s *suspects) keepDropped(ranges []grocksdb.Range) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ranges = append(s.ranges, ranges[:min(len(ranges), maxSuspects-len(s.ranges))]...)
}

func (s *suspects) takeDropped() []grocksdb.Range {
	s.mu.Lock()
	defer s.mu.Unlock()
	ranges := s.ranges
	s.ranges = nil
	return ranges
}

// compactDropped compacts the dropped ranges, or keeps them for a later round.
func (db *DB) compactDropped(ctx context.Context) error {
	ranges := db.n.suspects.takeDropped()
	sizes, err := db.n.db.GetApproximateSizesCF(db.n.families[cfWords].h, ranges)
	if err != nil {
		return err
	}
	// A range that takes no space in files is compacted already, or disappears when its memtable is flushed.
	var inFiles []grocksdb.Range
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
	if waste > db.fileBytes(cfWords)/droppedShare && ctx.Err() == nil {
		compacted, err = db.compactIfItFits(cfWords, span)
	}
	if !compacted {
		db.n.suspects.keepDropped(inFiles)
	}
	return err
}
