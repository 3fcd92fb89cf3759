package storage

import "context"

// This file flushes the memtables that have many range deletions, such as those of dropped collections. After each new
// one, the next read sorts all range deletions of the memtable again. They take so few bytes that they never fill it.

// manyRangeDeletions in a memtable are worth a flush.
const manyRangeDeletions = 256

// rangeCounts has a number of range deletions for each column family.
type rangeCounts [familyCount]int

// deletedRanges counts the range deletions of a batch. Call it after the batch is written.
func (s *suspects) deletedRanges(counts rangeCounts) {
	if s == nil || counts == (rangeCounts{}) {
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
func (s *suspects) takeFlush(cf int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.unflushed[cf] < manyRangeDeletions {
		return false
	}
	s.unflushed[cf] = 0
	return true
}

// flushRangeDeletions flushes the column families that are due. A flush needs no room that leftBytes hasn't subtracted
// already. But it would hang on a full disk, and add to the stalls of a family whose compactions are behind.
func (db *DB) flushRangeDeletions(ctx context.Context) error {
	for cf := range familyCount {
		mayFlush := ctx.Err() == nil && db.leftBytes() > db.emergencyFloor() && !db.isBehind(cf)
		if !mayFlush || !db.n.suspects.takeFlush(cf) {
			continue
		}
		if err := db.n.flushFamily(cf); err != nil {
			return err
		}
	}
	return nil
}
