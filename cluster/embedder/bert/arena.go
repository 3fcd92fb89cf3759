package bert

import (
	"fmt"
	"unsafe"

	"golang.org/x/sys/unix"
)

// chunkFloats is the least that an arena maps at a time: 16 MiB. Pages that are never written take no memory.
const chunkFloats = 4 << 20

// arena allocates weights outside Go's heap. Inside it they would count twice, because the garbage collector lets
// the heap grow to twice its live size.
type arena struct {
	chunks [][]byte
	unused []float32 // of the last chunk
}

// allocate returns zeroed memory that begins at a cache line.
func (a *arena) allocate(floats int) ([]float32, error) {
	size := (floats + 15) &^ 15 // whole cache lines, of 16 floats each
	if size > len(a.unused) {
		chunk, err := unix.Mmap(-1, 0, 4*max(size, chunkFloats),
			unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
		if err != nil {
			return nil, fmt.Errorf("allocate memory for the model: %w", err)
		}
		_ = unix.Madvise(chunk, unix.MADV_HUGEPAGE) // only a hint
		a.chunks = append(a.chunks, chunk)
		a.unused = unsafe.Slice((*float32)(unsafe.Pointer(&chunk[0])), len(chunk)/4)
	}
	memory := a.unused[:floats:floats]
	a.unused = a.unused[size:]
	return memory, nil
}

func (a *arena) free() {
	for _, chunk := range a.chunks {
		_ = unix.Munmap(chunk) // fails only for memory that isn't mapped
	}
}
