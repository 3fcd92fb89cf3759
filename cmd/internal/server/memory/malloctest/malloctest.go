// Package malloctest uses C's allocator for tests, which can't use cgo themselves.
package malloctest

// #include <stdlib.h>
// #include <string.h>
import "C"

import "unsafe"

// Fragment allocates so many bytes in blocks like those of the block cache, and frees all but one in 16. free frees the
// rest.
func Fragment(bytes int) (free func()) {
	const blockBytes, keepEvery = 16 << 10, 16
	blocks := make([]unsafe.Pointer, bytes/blockBytes)
	for i := range blocks {
		blocks[i] = C.memset(C.malloc(blockBytes), 1, blockBytes)
	}
	for i := range blocks {
		if i%keepEvery != keepEvery-1 {
			C.free(blocks[i])
			blocks[i] = nil
		}
	}
	return func() {
		for _, block := range blocks {
			C.free(block)
		}
	}
}
