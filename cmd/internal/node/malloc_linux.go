package node

// #include <malloc.h>
import "C"

// tuneMalloc makes glibc give freed memory back on a small node, at some cost in system calls. By default glibc raises
// its mmap threshold to the largest block that was freed, and keeps such blocks in each of its arenas. The write
// batches of large documents then hold on to a sixth of a node with 512 MiB.
func tuneMalloc(limit uint64) {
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
