package vector

// #include "scan.h"
import "C"

import (
	"errors"
	"math"
	"os"
	"slices"
	"sync/atomic"
	"unsafe"

	"github.com/cespare/xxhash/v2"
)

// File has chunks of a set. Searches read the bytes of a chunk from there while they are not in memory. Nobody closes a
// File: the garbage collector does, when no search needs it any more.
//
// A chunk in it, with numbers in the byte order of this machine:
//
//	size  field
//	8     number of rows
//	8     XXH64 of what follows, but for the bytes
//	8     XXH64 of the bytes
//	8     for each row: the snippet's number
//	8     …: XXH64 of the stored vector
//	12    …: scale, error and norm
//	…     …: one byte per value
type File struct {
	*os.File
	damaged atomic.Bool
}

// Damaged reports whether the bytes of a chunk could not be read. Searches compare its stored vectors instead.
func (f *File) Damaged() bool { return f.damaged.Load() }

// savedBytes is where the bytes of a chunk are.
type savedBytes struct {
	file *File
	at   int64
	sum  uint64
}

const (
	savedHead = 3 * 8
	savedRow  = 8 + 8 + int(unsafe.Sizeof(C.snip_row{}))
)

// Nobody is the owner of rows that belong to no stored vector.
const Nobody = math.MaxInt32

var errDamaged = errors.New("vector: a saved chunk is damaged")

// memoryOf returns the memory of a list.
func memoryOf[T any](list []T) []byte {
	var one T
	return unsafe.Slice((*byte)(unsafe.Pointer(unsafe.SliceData(list))), len(list)*int(unsafe.Sizeof(one)))
}

// Save writes a full chunk that is in memory at the end of a file, and returns the new end.
func (c *Chunk) Save(f *File, end int64) (int64, error) {
	bytes := memoryOf(c.Read(nil))
	rows := slices.Concat(memoryOf(c.numbers), memoryOf(c.sums), memoryOf(c.rows))
	head := []uint64{uint64(len(c.rows)), xxhash.Sum64(rows), xxhash.Sum64(bytes)}
	at := end + savedHead + int64(len(rows))
	if _, err := f.WriteAt(slices.Concat(memoryOf(head), rows), end); err != nil {
		return 0, err
	}
	if _, err := f.WriteAt(bytes, at); err != nil {
		return 0, err
	}
	c.saved.Store(&savedBytes{f, at, head[2]})
	return at + int64(len(bytes)), nil
}

// AddSaved adds the chunk at a place in a file, and returns its end. The bytes stay in the file until Hold, and the
// rows belong to Nobody until SetOwner. After an error, the file is of no use from there on.
func (s *Set) AddSaved(f *File, at int64) (end int64, err error) {
	head := make([]uint64, 3)
	if _, err := f.ReadAt(memoryOf(head), at); err != nil {
		return 0, err
	}
	if head[0] == 0 || head[0] > LargeChunk {
		return 0, errDamaged
	}
	n := int(head[0])
	rows := make([]byte, n*savedRow)
	if _, err := f.ReadAt(rows, at+savedHead); err != nil {
		return 0, err
	}
	if xxhash.Sum64(rows) != head[1] {
		return 0, errDamaged
	}
	c := newRows(n, s.dim, s.centre)
	copy(memoryOf(c.numbers), rows)
	copy(memoryOf(c.sums), rows[8*n:])
	copy(memoryOf(c.rows), rows[2*8*n:])
	for i := range c.owners {
		c.owners[i] = Nobody
	}
	c.used.Store(int32(n))
	at += savedHead + int64(len(rows))
	end = at + int64(n*s.dim)
	if _, err := f.ReadAt(rows[:1], end-1); err != nil { // it is cut off
		return 0, err
	}
	c.saved.Store(&savedBytes{f, at, head[2]})
	s.chunks.Store(new(append(s.Chunks(), c)))
	s.count += n
	s.size += int64(n) * (BytesPerVector(s.dim) - int64(s.dim))
	s.saved++
	s.away++
	return end, nil
}

// Read returns the bytes of all rows. If they are not in memory, it reads them from the file into the buffer, which has
// room for LargeChunk rows or is nil. The result is nil if the file is damaged.
func (c *Chunk) Read(buffer []int8) []int8 {
	size := len(c.rows) * c.dim
	if held := c.bytes.Load(); held != nil {
		return unsafe.Slice(held, size)
	}
	if buffer == nil {
		buffer = newBytes(size)
	}
	saved := c.saved.Load()
	bytes := memoryOf(buffer[:size])
	if _, err := saved.file.ReadAt(bytes, saved.at); err != nil || xxhash.Sum64(bytes) != saved.sum {
		saved.file.damaged.Store(true)
		return nil
	}
	return buffer[:size]
}

// The following are for the goroutine that adds vectors.

// Unsaved returns the full chunks that are in no file. The chunks before them are, as SetSaved has told.
func (s *Set) Unsaved() []*Chunk {
	chunks := s.Chunks()[s.saved:]
	if n := len(chunks); n > 0 && chunks[n-1].Len() < len(chunks[n-1].rows) {
		chunks = chunks[:n-1]
	}
	return chunks
}

// SetSaved says that so many more chunks are in the file.
func (s *Set) SetSaved(more int) { s.saved += more }

// Forget says that there is no file any more. All chunks must be in memory.
func (s *Set) Forget() { s.saved = 0 }

// Release frees at least so many bytes that are also in the file, if there are as many.
func (s *Set) Release(want int64) {
	chunks := s.Chunks()
	for ; want > 0 && s.away < s.saved; s.away++ {
		c := chunks[s.away]
		c.bytes.Store(nil)
		want -= int64(len(c.rows) * s.dim)
		s.size -= int64(len(c.rows) * s.dim)
	}
}

// Away returns the next chunk to read back into memory, and its size there, or nil.
func (s *Set) Away() (c *Chunk, bytes int64) {
	if s.away == 0 {
		return nil, 0
	}
	c = s.Chunks()[s.away-1]
	return c, int64(len(c.rows) * s.dim)
}

// AwayBytes returns how many bytes are only in the file.
func (s *Set) AwayBytes() (bytes int64) {
	for _, c := range s.Chunks()[:s.away] {
		bytes += int64(len(c.rows) * s.dim)
	}
	return bytes
}

// Hold keeps what Read has returned for the chunk that Away returns.
func (s *Set) Hold(bytes []int8) {
	s.away--
	s.Chunks()[s.away].bytes.Store(&bytes[0])
	s.size += int64(len(bytes))
}

// Copy adds a row of a chunk of another set with the same dimension. bytes are what Read has returned.
func (s *Set) Copy(from *Chunk, bytes []int8, row int, owner uint32) Place {
	return s.put(from.numbers[row], owner, from.sums[row], func(to []int8) C.snip_row {
		copy(to, bytes[row*s.dim:])
		return from.rows[row]
	})
}
