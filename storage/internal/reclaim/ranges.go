package reclaim

import (
	"context"

	"github.com/snipdb/snipdb/storage/internal/rocks"
)

// This file flushes the memtables that have many range deletions, such as those of dropped collections. After each new
// one, the next read sorts all range deletions of the memtable again. They take so few bytes that they never fill it.
//
// The deletion of a large collection counts as many. A backward scan that reaches the start of the next collection
// steps over every deleted row that is still in the memtable, whatever the scan's bounds are.

const (
	// manyRangeDeletions in a memtable are worth a flush.
	manyRangeDeletions = 256
	// documentsPerRange of a deleted collection count as one range deletion in the families that listings scan.
	documentsPerRange = 4
)

// rangeCounts has a number of range deletions for each column family.
type rangeCounts [rocks.FamilyCount]int

// deletedRanges counts the range deletions of a batch.
func (s *Suspects) deletedRanges(batch *Deletions) {
	counts := batch.Ranges
	for _, cf := range []int{rocks.Docs, rocks.Listing} {
		counts[cf] += batch.DroppedDocuments / documentsPerRange
	}
	if counts == (rangeCounts{}) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for cf, count := range counts {
		s.unflushed[cf] += count
		if s.unflushed[cf] >= manyRangeDeletions {
			s.signal()
		}
	}
}

// takeFlush reports whether a column family is due for a flush, and if so, begins its count anew.
func (s *Suspects) takeFlush(cf int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.unflushed[cf] < manyRangeDeletions {
		return false
	}
	s.unflushed[cf] = 0
	return true
}

// flushRangeDeletions flushes the column families that are due. A flush needs no room that LeftBytes hasn't subtracted
// already. But it would hang on a full disk, and add to the stalls of a family whose compactions are behind.
func (r *Reclaimer) flushRangeDeletions(ctx context.Context) error {
	for cf := range rocks.FamilyCount {
		mayFlush := ctx.Err() == nil && r.LeftBytes() > r.emergencyFloor() && !r.isBehind(cf)
		if !mayFlush || !r.Suspects.takeFlush(cf) {
			continue
		}
		if err := r.db.FlushFamily(cf); err != nil {
			return err
		}
	}
	return nil
}
