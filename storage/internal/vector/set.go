package vector

// #cgo CFLAGS: -O3
// #cgo LDFLAGS: -lm
// #cgo noescape snip_scan
// #cgo nocallback snip_scan
// #include "scan.h"
import "C"

import (
	"math"
	"sync/atomic"
	"unsafe"

	"github.com/cespare/xxhash/v2"

	"github.com/snipdb/snipdb/storage/snippet"
)

// Set has vectors, rounded to one byte per value. One goroutine at a time adds vectors, while others
// scan. Replaced and deleted vectors stay in the set, so a search must check the stored ones.
type Set struct {
	dim    int // of the rows, padded
	chunks atomic.Pointer[[]*Chunk]
	centre *centre
	// count is that of all vectors, and size their memory. Only the goroutine that adds uses these and what follows.
	count int
	size  int64
	// saved are how many of the first chunks are in the file, and away how many of these are not in memory.
	saved, away int
}

// Chunk is a part of a set with a fixed capacity.
type Chunk struct {
	used atomic.Int32
	dim  int // of the rows, padded
	// bytes are those of all rows; nil while they are only in the file.
	bytes   atomic.Pointer[int8]
	saved   atomic.Pointer[savedBytes]
	rows    []C.snip_row
	numbers []uint64
	sums    []uint64 // XXH64 of the stored vectors
	owners  []uint32
	centre  *centre // of the set
	// signs are those of all rows, once a search needed them and the chunk is full.
	signs atomic.Pointer[chunkSigns]
}

// Len returns how many vectors the chunk has.
func (c *Chunk) Len() int { return int(c.used.Load()) }

// Snippet returns the number of the snippet in a row, and that of its owner.
func (c *Chunk) Snippet(row int) (number uint64, owner uint32) { return c.numbers[row], c.owners[row] }

// Stored returns the number of the snippet in a row, and the XXH64 of its stored vector.
func (c *Chunk) Stored(row int) (number, sum uint64) { return c.numbers[row], c.sums[row] }

// SetOwner changes the owner of a row. No search may use the set yet.
func (c *Chunk) SetOwner(row int, owner uint32) { c.owners[row] = owner }

// firstChunk is how many rows the first chunk has: few, because most owners have few vectors. Each further one has
// twice as many, up to LargeChunk.
const (
	firstChunk = 8
	LargeChunk = 1024
)

// hugeBytes is the size from which a chunk uses huge pages. They reduce the time to scan 100 MB
// from 5.7 ms to 3.7 ms.
const hugeBytes = 64 << 10

func newChunk(size, dim int, centre *centre) *Chunk {
	c := newRows(size, dim, centre)
	c.bytes.Store(&newBytes(size * dim)[0])
	return c
}

// newRows returns a chunk without the bytes.
func newRows(size, dim int, centre *centre) *Chunk {
	return &Chunk{
		dim:     dim,
		rows:    make([]C.snip_row, size),
		numbers: make([]uint64, size),
		sums:    make([]uint64, size),
		owners:  make([]uint32, size),
		centre:  centre,
	}
}

func newBytes(size int) []int8 {
	bytes := make([]int8, size)
	if size >= hugeBytes {
		C.snip_huge_pages(unsafe.Pointer(&bytes[0]), C.size_t(size))
	}
	return bytes
}

// NewSet returns an empty set for vectors of a dimension.
func NewSet(dimension int) *Set {
	s := &Set{dim: padded(dimension), centre: new(centre)}
	s.chunks.Store(new([]*Chunk))
	return s
}

// Place is where a vector is in its set.
type Place struct{ Chunk, Row int }

// Add adds the vector of a snippet. owner is any number for its owner.
func (s *Set) Add(number uint64, owner uint32, v snippet.Vector) Place {
	return s.put(number, owner, xxhash.Sum64(v), func(bytes []int8) C.snip_row { return round(bytes, v) })
}

// put adds a row, which fill writes.
func (s *Set) put(number uint64, owner uint32, sum uint64, fill func(bytes []int8) C.snip_row) Place {
	chunks := *s.chunks.Load()
	var c *Chunk
	if n := len(chunks); n > 0 {
		c = chunks[n-1]
	}
	if c == nil || int(c.used.Load()) == len(c.rows) {
		size := firstChunk
		if c != nil {
			size = max(firstChunk, min(2*len(c.rows), LargeChunk))
		}
		c = newChunk(size, s.dim, s.centre)
		chunks = append(chunks, c) // others don't see what is behind the end of their list
		s.chunks.Store(&chunks)
		s.size += int64(size) * BytesPerVector(s.dim)
	}
	at := int(c.used.Load())
	c.numbers[at] = number
	c.sums[at] = sum
	c.owners[at] = owner
	c.rows[at] = fill(c.Read(nil)[at*s.dim : (at+1)*s.dim])
	c.used.Store(int32(at + 1))
	s.count++
	return Place{len(chunks) - 1, at}
}

// Join moves the vectors of another set of the same dimension to the end of this one. Their owners get numbers that
// are higher by owners. No other goroutine may use the sets yet.
func (s *Set) Join(other *Set, owners uint32) {
	for _, c := range other.Chunks() {
		c.centre = s.centre
		for i := range c.Len() {
			c.owners[i] += owners
		}
	}
	s.chunks.Store(new(append(s.Chunks(), other.Chunks()...)))
	s.count += other.count
	s.size += other.size
}

// Takes reports whether vectors of a dimension may be added and compared.
func (s *Set) Takes(dimension int) bool { return s.dim == padded(dimension) }

// Trim frees unused capacity. No other goroutine may use the set yet.
func (s *Set) Trim() {
	chunks := *s.chunks.Load()
	if len(chunks) == 0 {
		return
	}
	last := &chunks[len(chunks)-1]
	c, used := *last, int((*last).used.Load())
	if used == len(c.rows) {
		return
	}
	*last = newChunk(used, s.dim, s.centre)
	s.size -= int64(len(c.rows)-used) * BytesPerVector(s.dim)
	copy((*last).Read(nil), c.Read(nil))
	copy((*last).rows, c.rows)
	copy((*last).numbers, c.numbers)
	copy((*last).sums, c.sums)
	copy((*last).owners, c.owners)
	(*last).used.Store(int32(used))
}

// Chunks returns the parts of the set. The last one may grow.
func (s *Set) Chunks() []*Chunk { return *s.chunks.Load() }

// Len returns how many vectors were added. Like Bytes, it is for the goroutine that adds them.
func (s *Set) Len() int { return s.count }

// Bytes returns the memory of the set.
func (s *Set) Bytes() int64 { return s.size + 128 }

// BytesPerVector returns the memory of one vector of a dimension.
func BytesPerVector(dimension int) int64 { return int64(padded(dimension)) + 12 + 8 + 8 + 4 }

// Candidate is a row with the upper bound of its score. In C it is snip_candidate.
type Candidate struct {
	Row   int64
	Bound float64
}

// level is the best instruction set of this processor. Tests change it.
var level = int(C.snip_levels())

// Scanner compares a query with chunks. It belongs to one goroutine.
type Scanner struct {
	q     *Query
	c     C.snip_query
	found [LargeChunk]Candidate
	// buffer is for chunks that are not in memory.
	buffer []int8
}

// NewScanner returns a scanner for a query.
func NewScanner(q *Query) *Scanner {
	s := &Scanner{q: q, c: C.snip_query{scale: C.double(q.scale), error: C.double(q.error), norm: C.double(q.norm)}}
	if q.metric == snippet.Euclidean {
		s.c.euclid = 1
	}
	return s
}

// Scan returns the rows from one to another, if their score may be floor or more. They are valid until the next call.
func (s *Scanner) Scan(c *Chunk, from, to int, floor float64) []Candidate {
	return s.scan(c, nil, from, to, floor)
}

// ScanSome is Scan for some rows.
func (s *Scanner) ScanSome(c *Chunk, rows []int32, floor float64) []Candidate {
	return s.scan(c, rows, 0, len(rows), floor)
}

// fewRows is the number of rows up to which comparing the stored vectors is quicker than reading a whole chunk.
const fewRows = 16

func (s *Scanner) scan(c *Chunk, some []int32, from, to int, floor float64) []Candidate {
	if from >= to {
		return nil
	}
	var bytes []int8
	if held := c.bytes.Load() != nil; held || to-from > fewRows {
		if !held && s.buffer == nil {
			s.buffer = make([]int8, LargeChunk*c.dim)
		}
		bytes = c.Read(s.buffer)
	}
	if bytes == nil { // nothing is known of the rows
		found := s.found[:to-from]
		for i := range found {
			found[i] = Candidate{int64(from + i), math.Inf(1)}
			if some != nil {
				found[i].Row = int64(some[i])
			}
		}
		return found
	}
	found := C.snip_scan(C.int(level), (*C.int8_t)(&bytes[0]), &c.rows[0], (*C.int32_t)(unsafe.SliceData(some)),
		C.int(from), C.int(to), C.int(c.dim), (*C.int16_t)(&s.q.rounded[0]), &s.c, C.double(floor),
		(*C.snip_candidate)(unsafe.Pointer(&s.found[0])))
	return s.found[:found]
}
