package vector

// #cgo CFLAGS: -O3 -std=c11 -D_DEFAULT_SOURCE
// #cgo LDFLAGS: -lm
// #cgo noescape snip_quantize
// #cgo nocallback snip_quantize
// #include "scalar.h"
import "C"

import (
	"math"
	"sync/atomic"
	"unsafe"

	"github.com/cespare/xxhash/v2"

	"github.com/snipdb/snipdb/storage/snippet"
)

// Set has vectors, scalar-quantized to int8. Its rows are only appended: a deleted or replaced vector keeps its row,
// with the log index of its deletion, so that a View can show the set as of any log index since it was loaded.
//
// A set is loaded with Append, Copy, Join and AddSpilled, which BuildLookup concludes. From then on one goroutine at a
// time, the writer, calls the set's methods, while any number of goroutines search views.
type Set struct {
	dim    int // of the rows, padded
	chunks atomic.Pointer[[]*Chunk]
	lookup lookupTable
	// rows is the number of all rows, deleted that of the deleted ones, and size their memory.
	rows, deleted int
	size          int64
	// The first written chunks are in the spill file, and the first spilled of these are not resident in memory.
	written, spilled int
	// The first coded chunks have their codes, if they get any, and these take codeBytes.
	coded     int
	codeBytes int64
	// scanned is ScannedRows. Searches add to it.
	scanned atomic.Int64
}

// Chunk is a part of a set with a fixed capacity.
type Chunk struct {
	used atomic.Int32
	// hasDeleted spares searches a look at the states of most chunks.
	hasDeleted atomic.Bool
	dim        int // of the rows, padded
	// bytes are the quantized values of all rows; nil while they are only in the spill file.
	bytes   atomic.Pointer[int8]
	params  []C.snip_row
	numbers []uint64 // of the snippets
	digests []uint64 // XXH64 of the stored vectors
	states  []rowState
	inFile  atomic.Pointer[fileExtent]
	codes   atomic.Pointer[Codes]
}

// rowState says whose vector a row is, and when.
type rowState struct {
	// The row is visible at the log indexes in [added, deleted).
	added   uint64
	deleted atomic.Uint64
	owner   uint32
	// previous is the row that the snippet had before, or noRow.
	previous Row
}

// never is rowState.deleted of a row that isn't deleted.
const never = math.MaxUint64

// Row identifies a row of a set: the chunk's index times ChunkRows, plus the index in the chunk. Later rows have higher
// values, but not all values are used.
type Row uint32

const noRow = ^Row(0)

// RowAt returns the row with an index in a chunk.
func RowAt(chunk, i int) Row { return Row(chunk*ChunkRows + i) }

// Split is the inverse of RowAt.
func (r Row) Split() (chunk, i int) { return int(r / ChunkRows), int(r % ChunkRows) }

// Len returns the number of rows.
func (c *Chunk) Len() int { return int(c.used.Load()) }

// Stored returns the number of the snippet in a row, and the XXH64 of its stored vector.
func (c *Chunk) Stored(i int) (number, digest uint64) { return c.numbers[i], c.digests[i] }

// Owner returns the number of a row's owner. ok is false if the row is deleted.
func (c *Chunk) Owner(i int) (owner uint32, ok bool) {
	return c.states[i].owner, c.states[i].deleted.Load() == never
}

// The first chunk has firstChunkRows rows: few, because most owners have few vectors. Each further chunk has twice as
// many, up to ChunkRows.
const (
	firstChunkRows = 8
	ChunkRows      = 1024
)

// hugeBytes is the size from which an allocation uses huge pages, which save a scan a third of its time.
const hugeBytes = 64 << 10

func newChunk(rows, dim int) *Chunk {
	c := newSpilledChunk(rows, dim)
	c.bytes.Store(&allocate[int8](rows * dim)[0])
	return c
}

// newSpilledChunk returns a chunk without the quantized values.
func newSpilledChunk(rows, dim int) *Chunk {
	return &Chunk{
		dim:     dim,
		params:  make([]C.snip_row, rows),
		numbers: make([]uint64, rows),
		digests: make([]uint64, rows),
		states:  make([]rowState, rows),
	}
}

func allocate[T int8 | uint8](size int) []T {
	bytes := make([]T, size)
	if size >= hugeBytes {
		C.snip_huge_pages(unsafe.Pointer(&bytes[0]), C.size_t(size))
	}
	return bytes
}

// NewSet returns an empty set for vectors of a dimension.
func NewSet(dimension int) *Set {
	s := &Set{dim: padded(dimension)}
	s.chunks.Store(new([]*Chunk))
	return s
}

// quantize writes the scalar quantization of a vector to bytes, which are zero behind its dimension.
func quantize(bytes []int8, v snippet.Vector) C.snip_row {
	return C.snip_quantize(unsafe.Pointer(unsafe.SliceData(v)), C.int(v.Dimension()), (*C.int8_t)(&bytes[0]))
}

// Append loads the vector of a snippet. owner is any number for its owner.
func (s *Set) Append(number uint64, owner uint32, v snippet.Vector) Row {
	return s.appendRow(number, owner, xxhash.Sum64(v), func(bytes []int8) C.snip_row { return quantize(bytes, v) })
}

// appendRow adds a row that is visible at all log indexes. fill writes its values.
func (s *Set) appendRow(number uint64, owner uint32, digest uint64, fill func(bytes []int8) C.snip_row) Row {
	chunks := s.Chunks()
	var c *Chunk
	if n := len(chunks); n > 0 {
		c = chunks[n-1]
	}
	if c == nil || c.Len() == len(c.params) {
		rows := firstChunkRows
		if c != nil {
			rows = max(firstChunkRows, min(2*len(c.params), ChunkRows))
		}
		c = newChunk(rows, s.dim)
		chunks = append(chunks, c) // views don't look behind the end of their slice
		s.chunks.Store(new(chunks))
		s.size += int64(rows) * BytesPerVector(s.dim)
	}
	i := c.Len()
	c.numbers[i] = number
	c.digests[i] = digest
	c.states[i].owner = owner
	c.states[i].previous = noRow
	c.states[i].deleted.Store(never)
	c.params[i] = fill(c.Read(nil)[i*s.dim : (i+1)*s.dim])
	c.used.Store(int32(i + 1)) // last, because searches read the chunk without a lock
	s.rows++
	return RowAt(len(chunks)-1, i)
}

// Join loads the vectors of another set of the same dimension, by moving them to the end of this one. Their owners'
// numbers are raised by firstOwner.
func (s *Set) Join(other *Set, firstOwner uint32) {
	for _, c := range other.Chunks() {
		for i := range c.Len() {
			c.states[i].owner += firstOwner
		}
	}
	s.chunks.Store(new(append(s.Chunks(), other.Chunks()...)))
	s.rows += other.rows
	s.size += other.size
}

// Trim frees the unused capacity of a set that is being loaded.
func (s *Set) Trim() {
	chunks := s.Chunks()
	if len(chunks) == 0 {
		return
	}
	old := chunks[len(chunks)-1]
	used := old.Len()
	if used == len(old.params) {
		return
	}
	c := newChunk(used, s.dim)
	copy(c.Read(nil), old.Read(nil))
	copy(c.params, old.params)
	copy(c.numbers, old.numbers)
	copy(c.digests, old.digests)
	copy(c.states, old.states)
	c.used.Store(int32(used))
	chunks[len(chunks)-1] = c
	s.size -= int64(len(old.params)-used) * BytesPerVector(s.dim)
}

// Takes reports whether vectors of a dimension may be added and compared.
func (s *Set) Takes(dimension int) bool { return s.dim == padded(dimension) }

// Chunks returns the chunks of the set. The last one may grow.
func (s *Set) Chunks() []*Chunk { return *s.chunks.Load() }

// Len returns the number of rows, including the deleted ones.
func (s *Set) Len() int { return s.rows }

// Deleted returns the number of rows whose vector was deleted or replaced.
func (s *Set) Deleted() int { return s.deleted }

// Bytes returns the memory of the set.
func (s *Set) Bytes() int64 { return s.size + 128 }

// BytesPerVector returns the memory of one resident vector of a dimension.
func BytesPerVector(dimension int) int64 {
	const numberAndDigest = 8 + 8
	return int64(padded(dimension)) + C.sizeof_snip_row + numberAndDigest + int64(unsafe.Sizeof(rowState{})) +
		lookupBytesPerRow
}
