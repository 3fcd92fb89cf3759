// Package rowcache keeps the rows that searches have read: the documents, texts and vectors of hits, and the counts of
// owners. A point read from RocksDB takes microseconds even from its block cache, and a search makes three for each
// hit, which is more than the ranking costs within an owner. RocksDB's own row cache can't be used, because it doesn't
// support range deletions.
//
// The cache is a circular log with a lossy, set-associative index, as in MICA (Lim et al., NSDI 2014). New rows
// overwrite the oldest. The log is outside Go's heap, where the garbage collector would double its memory.
//
// The cache has one version of a row, the newest. A commit removes the rows that it changes, and leaves its log index
// in their buckets. A view that is older than that index can't add a row to the bucket, and doesn't get the rows that
// were added afterwards.
//
// Invariant C1: a commit calls Invalidate for its rows before it writes them to the database.
package rowcache

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/maphash"
	"os"
	"sync"

	"golang.org/x/sys/unix"
)

// Cache is the row cache of one database. All methods but Close may be called from any goroutine.
type Cache struct {
	seed maphash.Seed
	// memory is the anonymous mapping that has the logs of all shards.
	memory []byte
	shards []shard
}

// shard is the part of the cache for some hashes. Shards keep searches on different CPUs from sharing one lock.
type shard struct {
	mu      sync.RWMutex // guards all below, and the bytes of the log
	buckets []bucket
	log     []byte
	// end is the position of the next row. Positions only grow, and their offset in the log is the remainder by its
	// length. They begin at that length, so that none is 0.
	end uint64
	// misses are the counts of CountMisses, by the hash of the group.
	misses map[uint64]missCount
}

// bucket has the positions of a few rows. It fills one line of the CPU's cache.
type bucket struct {
	// changed is the log index of the last commit that has changed a key of this bucket.
	changed   uint64
	positions [ways]uint64 // 0: none
	// tags have some bits of each key's hash, so that a lookup seldom reads another key's row.
	tags [ways]uint16
}

const (
	ways        = 5
	bucketBytes = 64
	// bytesPerBucket is the memory limit divided by the number of buckets. A way then stands for less than a typical
	// row takes, so few buckets overflow.
	bytesPerBucket = 2 << 10
	bytesPerShard  = 16 << 20
	hugePageBytes  = 2 << 20
	// maxValueBytes is the size of the largest cached value. Copying a larger one costs more than finding it.
	maxValueBytes = 16 << 10
)

// A row in the log is a header, the key and the value. These are the offsets in the header.
const (
	sinceAt       = 0  // 8 bytes: a log index from which on all views have this value
	familyAt      = 8  // 4 bytes
	keyLengthAt   = 12 // 4 bytes
	valueLengthAt = 16 // 4 bytes
	headerBytes   = 20
)

// New returns a cache that takes at most limitBytes, or a page if that is more. The log takes memory only as it fills.
func New(limitBytes int64) (*Cache, error) {
	c := &Cache{seed: maphash.MakeSeed(), shards: make([]shard, max(limitBytes/bytesPerShard, 1))}
	shardBytes := int(limitBytes) / len(c.shards)
	buckets := max(shardBytes/bytesPerBucket, 1)
	logBytes := logBytesOf(shardBytes, buckets)
	var err error
	c.memory, err = unix.Mmap(-1, 0, len(c.shards)*logBytes,
		unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return nil, fmt.Errorf("map %d bytes for the row cache: %w", limitBytes, err)
	}
	for i := range c.shards {
		log := c.memory[i*logBytes:][:logBytes:logBytes]
		c.shards[i] = shard{buckets: make([]bucket, buckets), log: log, end: uint64(logBytes)}
		// Huge pages save page faults and TLB misses. The log begins with small ones, so that a small database takes
		// little memory.
		if logBytes > hugePageBytes {
			_ = unix.Madvise(log[hugePageBytes:], unix.MADV_HUGEPAGE) // only a hint
		}
	}
	return c, nil
}

// SetLimit changes the memory limit, which can't exceed the limit given to New. Changing it empties the cache, and
// returns the cache's memory to the system.
func (c *Cache) SetLimit(limitBytes int64) {
	for i := range c.shards {
		c.shards[i].resize(int(limitBytes) / len(c.shards))
	}
}

func (s *shard) resize(shardBytes int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	logBytes := min(logBytesOf(shardBytes, len(s.buckets)), cap(s.log))
	if logBytes == len(s.log) {
		return
	}
	_ = unix.Madvise(s.log[:cap(s.log)], unix.MADV_DONTNEED) // it fails only for memory that isn't mapped
	s.log = s.log[:logBytes]
	s.end = uint64(logBytes)
	for i := range s.buckets {
		// Keep bucket.changed, which must still stop older views from adding outdated rows.
		clear(s.buckets[i].positions[:])
	}
}

// logBytesOf returns the size of a shard's log: the shard's memory minus its buckets, rounded down to whole pages, but
// at least one page.
func logBytesOf(shardBytes, buckets int) int {
	return max((shardBytes-buckets*bucketBytes)/os.Getpagesize(), 1) * os.Getpagesize()
}

// Close frees the memory. No call may be running or follow.
func (c *Cache) Close() {
	_ = unix.Munmap(c.memory) // it fails only for memory that isn't mapped
}

// hash returns the hash of a key, which must not be empty. Keys that differ only in their last byte, as those of a
// document's snippets do, get adjacent buckets of one shard. The CPU then finds most of them in its caches.
func (c *Cache) hash(family int, key []byte) uint64 {
	last := len(key) - 1
	return maphash.Bytes(c.seed, key[:last]) + uint64(family)<<8 + uint64(key[last])
}

func (c *Cache) shardOf(hash uint64) *shard {
	return &c.shards[uint32(uint16(hash>>32))%uint32(len(c.shards))]
}

func (s *shard) bucketOf(hash uint64) *bucket { return &s.buckets[uint32(hash)%uint32(len(s.buckets))] }

func tagOf(hash uint64) uint16 { return uint16(hash>>48 ^ hash) }

// Get returns the value of a key for the view with the log index at, or nil if the cache doesn't have it. It copies the
// value into buffer if it fits.
func (c *Cache) Get(family int, key []byte, at uint64, buffer []byte) []byte {
	hash := c.hash(family, key)
	s := c.shardOf(hash)
	s.mu.RLock()
	defer s.mu.RUnlock()
	value, since := s.find(hash, family, key)
	if value == nil || at < since { // an older view may have another value
		return nil
	}
	return append(buffer[:0], value...)
}

// find returns a key's value in the log, or nil, and the log index from which on views have it. The caller holds mu.
func (s *shard) find(hash uint64, family int, key []byte) (value []byte, since uint64) {
	b := s.bucketOf(hash)
	for way, position := range &b.positions {
		overwritten := position+uint64(len(s.log)) < s.end
		if b.tags[way] != tagOf(hash) || position == 0 || overwritten {
			continue
		}
		row := s.log[position%uint64(len(s.log)):]
		keyEnd := headerBytes + binary.LittleEndian.Uint32(row[keyLengthAt:])
		sameFamily := binary.LittleEndian.Uint32(row[familyAt:]) == uint32(family)
		if sameFamily && bytes.Equal(row[headerBytes:keyEnd], key) {
			value = row[keyEnd:][:binary.LittleEndian.Uint32(row[valueLengthAt:])]
			return value, binary.LittleEndian.Uint64(row[sinceAt:])
		}
	}
	return nil, 0
}

// Put stores a copy of the value that the view with the log index at has for a key, unless it is too large,
// may be outdated, or is cached already.
func (c *Cache) Put(family int, key, value []byte, at uint64) (stored bool) {
	hash := c.hash(family, key)
	s := c.shardOf(hash)
	size := headerBytes + len(key) + len(value)
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(value) > maxValueBytes || size > len(s.log) {
		return false
	}
	b := s.bucketOf(hash)
	if at < b.changed { // a later commit may have changed the row
		return false
	}
	if cached, _ := s.find(hash, family, key); cached != nil { // another search was faster
		return false
	}
	position, row := s.allocate(size)
	binary.LittleEndian.PutUint64(row[sinceAt:], b.changed)
	binary.LittleEndian.PutUint32(row[familyAt:], uint32(family))
	binary.LittleEndian.PutUint32(row[keyLengthAt:], uint32(len(key)))
	binary.LittleEndian.PutUint32(row[valueLengthAt:], uint32(len(value)))
	copy(row[headerBytes:], key)
	copy(row[headerBytes+len(key):], value)

	oldest := 0 // or a free way, whose position is 0
	for way := range ways {
		if b.positions[way] < b.positions[oldest] {
			oldest = way
		}
	}
	b.positions[oldest] = position
	b.tags[oldest] = tagOf(hash)
	return true
}

// allocate returns the position and the bytes of a new row. The caller holds mu.
func (s *shard) allocate(size int) (position uint64, row []byte) {
	offset := int(s.end % uint64(len(s.log)))
	if left := len(s.log) - offset; left < size { // a row doesn't wrap around
		s.end += uint64(left)
		offset = 0
	}
	position = s.end
	s.end += uint64(size)
	return position, s.log[offset:][:size]
}

// Invalidate removes a key that a commit changes or deletes. at is higher than the log index of every view without that
// commit, and doesn't decrease from commit to commit.
func (c *Cache) Invalidate(family int, key []byte, at uint64) {
	hash := c.hash(family, key)
	s := c.shardOf(hash)
	s.mu.Lock()
	defer s.mu.Unlock()
	b := s.bucketOf(hash)
	b.changed = at
	for way, tag := range b.tags {
		if tag == tagOf(hash) {
			b.positions[way] = 0
		}
	}
}
