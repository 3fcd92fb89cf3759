package vector

// #include "scan.h"
import "C"

import (
	"errors"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/cespare/xxhash/v2"
)

// File is a spill file: it has chunks of a set. Searches read the quantized values of a chunk from there while they are
// not resident in memory. The garbage collector closes a File when no search needs it any more.
//
// A chunk in the file, with numbers in the byte order of this machine:
//
//	size  field
//	8     number of rows
//	8     XXH64 of the three fields of each row
//	8     XXH64 of the quantized values
//	8     for each row: the snippet's number
//	8     for each row: XXH64 of the stored vector
//	12    for each row: scale, error and norm
//	dim   for each row: the quantized values
type File struct {
	*os.File
	damaged atomic.Bool
	// mu guards newest, the longest memory map of the file so far.
	mu     sync.Mutex
	newest *mapping
}

// Damaged reports whether a chunk could not be read.
func (f *File) Damaged() bool { return f.damaged.Load() }

// Discard frees the disk space of a file at once, although it may still be mapped. Searches that need it get
// ErrDamaged.
func (f *File) Discard() error { return errors.Join(f.Truncate(0), f.Close()) }

// fileExtent is where the quantized values of a chunk are in a spill file.
type fileExtent struct {
	file *File
	at   int64
	sum  uint64
	// mapped is nil until a search needs a row from the file.
	mapped atomic.Pointer[mappedChunk]
}

const (
	chunkHeaderBytes = 3 * 8
	rowHeaderBytes   = 8 + 8 + int(unsafe.Sizeof(C.snip_row{}))
)

// memoryOf returns the memory of a slice.
func memoryOf[T any](list []T) []byte {
	var one T
	return unsafe.Slice((*byte)(unsafe.Pointer(unsafe.SliceData(list))), len(list)*int(unsafe.Sizeof(one)))
}

// Write writes a full, resident chunk at the end of a file, and returns the new end.
func (c *Chunk) Write(f *File, end int64) (int64, error) {
	bytes := memoryOf(c.Read(nil))
	rows := slices.Concat(memoryOf(c.numbers), memoryOf(c.digests), memoryOf(c.params))
	head := []uint64{uint64(len(c.params)), xxhash.Sum64(rows), xxhash.Sum64(bytes)}
	at := end + chunkHeaderBytes + int64(len(rows))
	if _, err := f.WriteAt(slices.Concat(memoryOf(head), rows), end); err != nil {
		return 0, err
	}
	if _, err := f.WriteAt(bytes, at); err != nil {
		return 0, err
	}
	c.inFile.Store(&fileExtent{file: f, at: at, sum: head[2]})
	return at + int64(len(bytes)), nil
}

// AddSpilled loads the chunk at an offset in a file, and returns its end. The quantized values stay in the file until
// MakeResident, and the rows count as deleted until Claim. After an error, the rest of the file is of no use.
func (s *Set) AddSpilled(f *File, at int64) (end int64, err error) {
	head := make([]uint64, 3)
	if _, err := f.ReadAt(memoryOf(head), at); err != nil {
		return 0, err
	}
	if head[0] == 0 || head[0] > ChunkRows {
		return 0, ErrDamaged
	}
	n := int(head[0])
	rows := make([]byte, n*rowHeaderBytes)
	if _, err := f.ReadAt(rows, at+chunkHeaderBytes); err != nil {
		return 0, err
	}
	if xxhash.Sum64(rows) != head[1] {
		return 0, ErrDamaged
	}
	c := newSpilledChunk(n, s.dim)
	copy(memoryOf(c.numbers), rows)
	copy(memoryOf(c.digests), rows[8*n:])
	copy(memoryOf(c.params), rows[2*8*n:])
	c.used.Store(int32(n))
	at += chunkHeaderBytes + int64(len(rows))
	end = at + int64(n*s.dim)
	if _, err := f.ReadAt(rows[:1], end-1); err != nil { // the file is truncated
		return 0, err
	}
	c.inFile.Store(&fileExtent{file: f, at: at, sum: head[2]})
	s.chunks.Store(new(append(s.Chunks(), c)))
	s.rows += n
	s.size += int64(n) * (BytesPerVector(s.dim) - int64(s.dim))
	s.written++
	s.spilled++
	return end, nil
}

// Claim says that the database has the vector in a row that AddSpilled has loaded, and gives the row an owner.
func (c *Chunk) Claim(i int, owner uint32) {
	c.states[i].owner = owner
	c.states[i].previous = noRow
	c.states[i].deleted.Store(never)
}

// resident returns the quantized values of all rows, or nil if they are only in the spill file.
func (c *Chunk) resident() []int8 {
	if bytes := c.bytes.Load(); bytes != nil {
		return unsafe.Slice(bytes, len(c.params)*c.dim)
	}
	return nil
}

// Read returns the quantized values of all rows. If they are not resident, it reads them from the spill file into the
// buffer, which has room for ChunkRows rows or is nil. The result is nil if the file is damaged.
func (c *Chunk) Read(buffer []int8) []int8 {
	if bytes := c.resident(); bytes != nil {
		return bytes
	}
	size := len(c.params) * c.dim
	if buffer == nil {
		buffer = allocate[int8](size)
	}
	extent := c.inFile.Load()
	bytes := memoryOf(buffer[:size])
	if _, err := extent.file.ReadAt(bytes, extent.at); err != nil || xxhash.Sum64(bytes) != extent.sum {
		extent.file.damaged.Store(true)
		return nil
	}
	return buffer[:size]
}

// Unwritten returns the full chunks that are not in the spill file yet.
func (s *Set) Unwritten() []*Chunk {
	chunks := s.Chunks()[s.written:]
	if n := len(chunks); n > 0 && chunks[n-1].Len() < len(chunks[n-1].params) {
		chunks = chunks[:n-1]
	}
	return chunks
}

// MarkWritten records that a number of further chunks are in the spill file.
func (s *Set) MarkWritten(more int) { s.written += more }

// ForgetFile records that the spill file is gone. All chunks must be resident.
func (s *Set) ForgetFile() { s.written = 0 }

// Spill frees at least want bytes of quantized values that are also in the spill file, or all if there are fewer.
func (s *Set) Spill(want int64) {
	chunks := s.Chunks()
	for ; want > 0 && s.spilled < s.written; s.spilled++ {
		c := chunks[s.spilled]
		c.bytes.Store(nil)
		want -= int64(len(c.params) * s.dim)
		s.size -= int64(len(c.params) * s.dim)
	}
}

// NextSpilled returns the next chunk to make resident and the memory that it needs, or nil.
func (s *Set) NextSpilled() (c *Chunk, bytes int64) {
	if s.spilled == 0 {
		return nil, 0
	}
	c = s.Chunks()[s.spilled-1]
	return c, int64(len(c.params) * s.dim)
}

// SpilledBytes returns how many bytes are only in the spill file.
func (s *Set) SpilledBytes() (bytes int64) {
	for _, c := range s.Chunks()[:s.spilled] {
		bytes += int64(len(c.params) * s.dim)
	}
	return bytes
}

// SpillableBytes returns how many bytes Spill can free.
func (s *Set) SpillableBytes() (bytes int64) {
	for _, c := range s.Chunks()[s.spilled:s.written] {
		bytes += int64(len(c.params) * s.dim)
	}
	return bytes
}

// MakeResident keeps what Read has returned for the chunk that NextSpilled returns.
func (s *Set) MakeResident(bytes []int8) {
	s.spilled--
	c := s.Chunks()[s.spilled]
	c.bytes.Store(&bytes[0])
	c.releasePages()
	s.size += int64(len(bytes))
}

// Copy loads a row of a chunk of another set with the same dimension. bytes are what Read has returned.
func (s *Set) Copy(from *Chunk, bytes []int8, row int, owner uint32) Row {
	return s.appendRow(from.numbers[row], owner, from.digests[row], func(to []int8) C.snip_row {
		copy(to, bytes[row*s.dim:])
		return from.params[row]
	})
}
