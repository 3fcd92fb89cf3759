package storage

import (
	"bytes"
	"context"

	"github.com/linxGnu/grocksdb"
)

// This file frees the space of the segments that the text index has merged or rewritten. They are deleted by range,
// which leaves no run of tombstones for a probe to find. It is part of the rounds of tombstones.go.

// Dropped segments are compacted away when they take 1/droppedShare of the text index's files. A compaction also copies
// the rows that share these files, so it doesn't pay for less.
const droppedShare = 5

// dropped is told the ranges that the text index has deleted, after the write. Those beyond maxSuspects are left to
// RocksDB.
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
	var inFiles []grocksdb.Range // the others are compacted already, or go when their memtable is flushed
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
	if waste <= db.fileBytes(cfWords)/droppedShare || ctx.Err() != nil {
		db.n.suspects.keepDropped(inFiles)
		return nil
	}
	return db.n.compactRange(cfWords, span)
}
