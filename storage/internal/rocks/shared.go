package rocks

// #cgo noescape snip_shared_counters
// #cgo nocallback snip_shared_counters
// #include "native.h"
import "C"

import (
	"sync"
	"unsafe"
)

// Shared is what the databases of one process share: the block cache, the limit on all
// memtables, and the rate limit of background work. Close it after
// the last database was opened, before or after that database is closed.
type Shared struct {
	mu sync.Mutex // held while c is used or freed
	c  *C.snip_shared
	// room is the limit of SetRoom, which doesn't apply while roomSuspended is set.
	room          uint64
	roomSuspended bool
	// readFailed is the channel of ReadFailed.
	readFailed chan struct{}
}

// minShardBytes is the minimum size of a shard of the block cache. Each has its own lock
// and limit, so it must have room for many of the largest blocks.
const minShardBytes = 16 << 20

// anyRoom is more room than any compaction needs.
const anyRoom = 1 << 60

// maxShardBits limits the block cache to 64 shards.
const maxShardBits = 6

// NewShared makes the shared parts from the options' memory budget.
func NewShared(r *Config) *Shared {
	cache := int64(r.value("block_cache_bytes", -1).num)
	bits := 0
	for bits < maxShardBits && cache>>(bits+1) >= minShardBytes {
		bits++
	}
	c := C.snip_shared_new(C.size_t(cache), C.int(bits), C.size_t(r.Number("write_buffer_manager_bytes", -1)),
		C.int64_t(r.Number("rate_limiter_bytes_per_sec", -1)))
	live.Add(1)
	C.snip_shared_count(c)
	return &Shared{c: c, room: anyRoom, readFailed: make(chan struct{}, 1)}
}

// Close frees the shared parts. It may be called again.
func (s *Shared) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.c != nil {
		C.snip_shared_free(s.c)
		s.c = nil
		live.Add(-1)
	}
}

// Resize sets the capacity of the block cache and the limit on all memtables.
func (s *Shared) Resize(cacheBytes, memtableBytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.c != nil {
		C.snip_shared_resize(s.c, C.size_t(cacheBytes), C.size_t(memtableBytes))
	}
}

// SharedStats are the statistics of a process's shared parts.
type SharedStats struct {
	BlockCacheBytes         uint64
	BlockCachePinnedBytes   uint64 // blocks in use
	BlockCacheCapacityBytes uint64
	Counters                Counters
}

// Stats returns the statistics, which are empty after Close.
func (s *Shared) Stats() SharedStats {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.c == nil {
		return SharedStats{}
	}
	var counters Counters
	C.snip_shared_counters(s.c, (*C.uint64_t)(unsafe.Pointer(&counters)), C.size_t(unsafe.Sizeof(counters)/8))
	return SharedStats{
		BlockCacheBytes:         uint64(C.snip_shared_cache_usage(s.c)),
		BlockCachePinnedBytes:   uint64(C.snip_shared_cache_pinned(s.c)),
		BlockCacheCapacityBytes: uint64(C.snip_shared_cache_capacity(s.c)),
		Counters:                counters,
	}
}

// SetRoom limits how much of the free space compactions may use. They write their outputs
// before they remove their inputs; one that needs more is postponed. The rest is for the
// log and the memtables.
func (s *Shared) SetRoom(bytes uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.room = bytes
	s.applyRoom()
}

// SuspendRoom lifts the limit of SetRoom, or restores it.
func (s *Shared) SuspendRoom(suspended bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.roomSuspended != suspended {
		s.roomSuspended = suspended
		s.applyRoom()
	}
}

// IsRoomSuspended reports whether SuspendRoom has lifted the limit.
func (s *Shared) IsRoomSuspended() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.roomSuspended
}

func (s *Shared) applyRoom() {
	switch {
	case s.c == nil:
	case s.roomSuspended:
		C.snip_shared_set_room(s.c, anyRoom)
	default:
		C.snip_shared_set_room(s.c, C.uint64_t(s.room))
	}
}
