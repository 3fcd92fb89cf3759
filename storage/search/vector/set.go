package vector

// #cgo CFLAGS: -O3 -std=c2x -D_DEFAULT_SOURCE
// #cgo LDFLAGS: -lm
// #cgo noescape snip_quantize
// #cgo nocallback snip_quantize
// #include "scalar.h"
import "C"

import (
	"sync/atomic"
	"unsafe"

	"github.com/cespare/xxhash/v2"

	"github.com/snipdb/snipdb/storage/snippet"
)

// Set has vectors, scalar-quantized to int8. Its rows are only appended: a deleted or replaced vector keeps its row,
// with the time of its deletion, so that a View can show the set as of an earlier log index.
//
// To load a set, call Append, Copy, Join, AddSpilled or Borrow, and finally BuildLookup. From then on only one
// goroutine at a time, the writer, may call the set's methods, while any number of goroutines search views.
type Set struct {
	dim    int // of the rows, padded
	chunks atomic.Pointer[[]*Chunk]
	lookup lookupTable
	history
	// rows is the number of all rows, deleted that of the deleted ones, and size their memory.
	rows, deleted int
	size          int64
	// The first written chunks are in the spill file, and the first spilled of these are not resident in memory.
	written, spilled int
	// coded is the number of leading chunks that have been encoded or found unsuitable for codes. codeBytes is the
	// memory of their codes.
	coded     int
	codeBytes int64
	// scanned is the counter that ScannedRows returns. Searches add to it.
	scanned atomic.Int64
}

// Row identifies a row of a set: the chunk's index times ChunkRows, plus the index in the chunk. Later rows have higher
// values, but not all values are used.
type Row uint32

const noRow = ^Row(0)

// RowAt returns the row with an index in a chunk.
func RowAt(chunk, i int) Row { return Row(chunk*ChunkRows + i) }

// Split is the inverse of RowAt.
func (r Row) Split() (chunk, i int) { return int(r / ChunkRows), int(r % ChunkRows) }

// The first chunk has firstChunkRows rows: few, because most owners have few vectors. Each further chunk has twice as
// many, up to ChunkRows.
const (
	firstChunkRows = 8
	ChunkRows      = 1024
)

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
	return s.appendRow(number, owner, func(row rowData) {
		*row.digest = xxhash.Sum64(v)
		*row.params = quantize(row.values, v)
	})
}

// Copy appends a row from another set's chunk while s is being loaded. Both sets must have the same dimension. block is
// the result of from.Read.
func (s *Set) Copy(from *Chunk, block Block, row int, owner uint32) Row {
	return s.appendRow(from.numbers[row], owner, from.rowIn(block, row).copyTo)
}

// appendRow adds a row. fill writes its data.
func (s *Set) appendRow(number uint64, owner uint32, fill func(rowData)) Row {
	chunks := s.Chunks()
	var c *Chunk
	if n := len(chunks); n > 0 {
		c = chunks[n-1]
	}
	if c == nil || c.Len() == c.capacity() {
		rows := firstChunkRows
		if c != nil {
			rows = max(firstChunkRows, min(2*c.capacity(), ChunkRows))
		}
		c = newChunk(rows, s.dim)
		chunks = append(chunks, c) // views don't look behind the end of their slice
		s.chunks.Store(new(chunks))
		s.size += c.residentBytes()
	}
	c.append(number, owner, fill)
	s.rows++
	return RowAt(len(chunks)-1, c.Len()-1)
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
	trimmed := old.trimmed()
	chunks[len(chunks)-1] = trimmed
	s.size += trimmed.residentBytes() - old.residentBytes()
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
func (s *Set) Bytes() int64 { return s.size + s.tableBytes() }

// LeastBytes returns the memory that the set needs if all its rows are spilled.
func (s *Set) LeastBytes() int64 { return int64(s.rows)*bookkeepingBytes + s.tableBytes() }

// tableBytes returns the memory of the set outside its chunks.
func (s *Set) tableBytes() int64 {
	return int64(unsafe.Sizeof(*s)) + int64(len(memoryOf(s.lookup))+len(memoryOf(s.commits)))
}

// BytesPerSpilledVector is the most memory that a vector takes while its row is only in the spill file.
const BytesPerSpilledVector = bookkeepingBytes + lookupBytesPerRow

// BytesPerVector returns the most memory that a resident vector of a dimension takes.
func BytesPerVector(dimension int) int64 {
	return int64(padded(dimension)) + digestBytes + paramsBytes + BytesPerSpilledVector
}
