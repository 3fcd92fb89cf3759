package rowcache

import "hash/maphash"

// maxGroups limits the groups whose misses a shard counts. At the limit, all its counts are reset.
const maxGroups = 1 << 10

// missCount is the number of misses in a group since the shard had evicted so many bytes.
type missCount struct {
	misses  int
	evicted uint64
}

// CountMisses adds misses to the count of a group of rows, such as the vectors of an owner, and reports whether that
// has reached a threshold. Then the count starts again. It also does so when the cache has evicted half of its rows
// meanwhile: the rows of a group that is read so seldom would be gone before they are read again.
func (c *Cache) CountMisses(family int, group []byte, misses, threshold int) (reached bool) {
	hash := maphash.Bytes(c.seed, group) + uint64(family)
	s := c.shardOf(hash)
	s.mu.Lock()
	defer s.mu.Unlock()
	size := uint64(len(s.log))
	evicted := max(s.end, 2*size) - 2*size // the first lap, which begins at size, evicts nothing
	count, found := s.misses[hash]
	if !found || evicted-count.evicted > size/2 {
		count = missCount{evicted: evicted}
	}
	count.misses += misses
	if count.misses >= threshold {
		delete(s.misses, hash)
		return true
	}
	if s.misses == nil || len(s.misses) == maxGroups {
		s.misses = map[uint64]missCount{}
	}
	s.misses[hash] = count
	return false
}
