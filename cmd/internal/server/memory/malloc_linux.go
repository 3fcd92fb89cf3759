package memory

// #include <malloc.h>
import "C"

import (
	"context"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
)

// trimInterval is how often a node returns the C allocator's free memory.
const trimInterval = time.Minute

// TuneMalloc makes glibc give freed memory back on a small node, at some cost in system calls. By default glibc raises
// its mmap threshold to the largest block that was freed, and keeps such blocks in each of its arenas. The write
// batches of large documents then hold on to a sixth of a node with 512 MiB.
func TuneMalloc(limit uint64) {
	const (
		smallNode     = 2 << 30 // bytes
		mmapThreshold = 1 << 20 // bytes
		arenas        = 2
	)
	if limit > 0 && limit < smallNode {
		C.mallopt(C.M_MMAP_THRESHOLD, mmapThreshold)
		C.mallopt(C.M_ARENA_MAX, arenas)
	}
}

// keepTrimmingMalloc calls trimMalloc until ctx ends.
func keepTrimmingMalloc(ctx context.Context) {
	for contract.Pause(ctx, trimInterval) {
		trimMalloc()
	}
}

// trimMalloc returns the free pages within glibc's arenas to the system. By itself, glibc only shortens an arena at its
// end. RocksDB's cached blocks and memtables come from whichever arena a thread has, so each arena would stay as large
// as it has ever been, and all together would grow far beyond RocksDB's budget.
func trimMalloc() { C.malloc_trim(0) }
