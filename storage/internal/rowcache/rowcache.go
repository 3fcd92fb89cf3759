// Package rowcache keeps the rows that searches have read for their hits: documents, texts and vectors. A point read
// from RocksDB takes microseconds even from its block cache, and a search makes three for each hit, which is more than
// the ranking costs within an owner. RocksDB's own row cache can't be used, because it doesn't support range deletions.
//
// The cache is direct-mapped: each key has one slot, and a new row replaces the one there. It takes no locks, and
// commits don't remove entries. Instead, each slot has the log index of the last commit that changed any key of that
// slot. An entry serves a view only if that commit is older than both the view and the entry, so that the row is the
// same in both.
//
// Invariant C1: a commit calls Invalidate for its rows before it writes them to the database.
package rowcache

import (
	"bytes"
	"hash/maphash"
	"sync/atomic"
)

// Cache is the row cache of one database. All methods may be called from any goroutine.
type Cache struct {
	seed  maphash.Seed
	slots []slot
	// used is the memory of the entries. Concurrent calls of Put may exceed limit by one entry each, until they return.
	used  atomic.Int64
	limit int64
	// hand counts the slots that eviction has visited, in a circle.
	hand atomic.Uint64
}

type slot struct {
	changed atomic.Uint64
	entry   atomic.Pointer[entry]
}

// entry is a row as the view with the log index readAt has it. It never changes.
type entry struct {
	readAt    uint64
	family    int32
	keyLength int32
	row       []byte // the key, then the value
}

const (
	// bytesPerSlot is the memory limit divided by the number of slots. It is less than a typical row takes, so that a
	// full cache has free slots, and few keys collide.
	bytesPerSlot = 512
	// maxValueBytes is the size of the largest cached value. Copying a larger one costs more than finding it.
	maxValueBytes = 16 << 10
	// slotBytes and entryBytes are the sizes of slot and entry.
	slotBytes, entryBytes = 16, 48
)

// New returns a cache that takes at most limitBytes.
func New(limitBytes int64) *Cache {
	slots := max(limitBytes/bytesPerSlot, 1)
	return &Cache{seed: maphash.MakeSeed(), slots: make([]slot, slots), limit: max(limitBytes-slots*slotBytes, 0)}
}

func (c *Cache) slotOf(family int, key []byte) *slot {
	return &c.slots[(maphash.Bytes(c.seed, key)+uint64(family))%uint64(len(c.slots))]
}

// Get returns the value of a key for the view with the log index at, or nil if the cache doesn't have it. The caller
// must not change the value.
func (c *Cache) Get(family int, key []byte, at uint64) []byte {
	s := c.slotOf(family, key)
	e := s.entry.Load()
	if e == nil {
		return nil
	}
	if s.changed.Load() > min(at, e.readAt) { // the row may have changed between the entry's view and this one
		return nil
	}
	if int(e.family) != family || !bytes.Equal(e.row[:e.keyLength], key) { // another key has the slot
		return nil
	}
	return e.row[e.keyLength:]
}

// Put stores a copy of the value that the view with the log index at has for a key.
func (c *Cache) Put(family int, key, value []byte, at uint64) {
	s := c.slotOf(family, key)
	if len(value) > maxValueBytes {
		return
	}
	if s.changed.Load() > at { // Get would never return the entry
		return
	}
	row := append(append(make([]byte, 0, len(key)+len(value)), key...), value...)
	c.replace(s, &entry{readAt: at, family: int32(family), keyLength: int32(len(key)), row: row})
	// Empty the slots in turn until the cache fits. Keys are hashed to slots, so this is random eviction.
	for i := 0; i < len(c.slots) && c.used.Load() > c.limit; i++ {
		c.replace(&c.slots[c.hand.Add(1)%uint64(len(c.slots))], nil)
	}
}

func (c *Cache) replace(s *slot, e *entry) { c.used.Add(e.bytes() - s.entry.Swap(e).bytes()) }

func (e *entry) bytes() int64 {
	if e == nil {
		return 0
	}
	return entryBytes + int64(len(e.row))
}

// Invalidate records that the commit with the log index at changes or deletes a key. The log index must increase from
// commit to commit.
func (c *Cache) Invalidate(family int, key []byte, at uint64) {
	c.slotOf(family, key).changed.Store(at)
}
