package vector

// #include "scan.h"
import "C"

import (
	"errors"
	"hash/crc32"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sys/unix"
)

// File is a spill file: it has chunks of a set. Searches read the rows of a chunk from there while they are not
// resident in memory. The garbage collector closes a File when no search needs it any more.
//
// A chunk in the file, with numbers in the byte order of this machine:
//
//	size      field
//	8         number of rows
//	8         XXH64 of the next two fields
//	8         for each row: the snippet's number
//	8         for each row: XXH64 of the stored vector
//	dim + 24  for each row, a record: the quantized values, and a recordTail
//
// A load reads only the header, which is all that precedes the records. A search reads and verifies single records.
type File struct {
	*os.File
	damaged atomic.Bool
	// mu guards newest, the longest memory map of the file so far.
	mu     sync.Mutex
	newest *mapping
}

// NewFile makes an open file a spill file. The kernel won't read ahead in it: a load wants only the headers of the
// chunks, and searches ask for exactly the rows that they need (Chunk.prefetch).
func NewFile(file *os.File) *File {
	_ = unix.Fadvise(int(file.Fd()), 0, 0, unix.FADV_RANDOM) // only a hint
	return &File{File: file}
}

// Damaged reports whether a chunk could not be read.
func (f *File) Damaged() bool { return f.damaged.Load() }

// Discard frees the disk space of a file at once, although it may still be mapped. Searches that need it get
// ErrDamaged.
func (f *File) Discard() error { return errors.Join(f.Truncate(0), f.Close()) }

// fileExtent is where the records of a chunk are in a spill file.
type fileExtent struct {
	file *File
	at   int64
	// offsets replaces at in a chunk of borrowed rows (borrow.go). It has the offset of each record, in ascending order.
	offsets []int64
	// mapped is nil until a search needs a row from the file.
	mapped atomic.Pointer[mapping]
}

// recordTail follows the quantized values in a record.
type recordTail struct {
	digest uint64
	params C.snip_row
	// sum is the CRC-32C of all that precedes it in the record. The snippet number is its seed, so that a record in
	// the wrong place fails the check too.
	sum uint32
}

const (
	chunkHeaderBytes = 2 * 8
	rowHeaderBytes   = 8 + digestBytes
	recordTailBytes  = int(unsafe.Sizeof(recordTail{}))
)

// FileBytesPerVector returns the space that a vector of a dimension takes in a spill file.
func FileBytesPerVector(dimension int) int64 {
	return int64(rowHeaderBytes + padded(dimension) + recordTailBytes)
}

func (c *Chunk) recordBytes() int { return c.dim + recordTailBytes }

// record is one row in the form that it has in a spill file.
type record []int8

func (r record) tail() *recordTail { return (*recordTail)(unsafe.Pointer(&r[len(r)-recordTailBytes])) }

func (r record) data() rowData {
	return rowData{values: r[:len(r)-recordTailBytes], digest: &r.tail().digest, params: &r.tail().params}
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func (r record) checksum(number uint64) uint32 {
	return crc32.Update(uint32(number), castagnoli, memoryOf(r[:len(r)-crc32.Size]))
}

// recordBuffers has the memory for the records of whole chunks.
var recordBuffers = sync.Pool{New: func() any { return new([]int8) }}

// memoryOf returns the memory of a slice.
func memoryOf[T any](list []T) []byte {
	var one T
	return unsafe.Slice((*byte)(unsafe.Pointer(unsafe.SliceData(list))), len(list)*int(unsafe.Sizeof(one)))
}

// Write writes a full, resident chunk at the end of a file, and returns the new end.
func (c *Chunk) Write(f *File, end int64) (int64, error) {
	block := c.resident()
	rows := memoryOf(slices.Concat(c.numbers, c.digestsIn(block)))
	header := slices.Concat(memoryOf([]uint64{uint64(c.capacity()), xxhash.Sum64(rows)}), rows)
	if _, err := f.WriteAt(header, end); err != nil {
		return 0, err
	}
	records := recordBuffers.Get().(*[]int8)
	defer recordBuffers.Put(records)
	*records = resized(*records, c.capacity()*c.recordBytes())
	for i, number := range c.numbers {
		r := record((*records)[i*c.recordBytes():][:c.recordBytes()])
		c.rowIn(block, i).copyTo(r.data())
		r.tail().sum = r.checksum(number)
	}
	at := end + int64(len(header))
	if _, err := f.WriteAt(memoryOf(*records), at); err != nil {
		return 0, err
	}
	c.inFile.Store(&fileExtent{file: f, at: at})
	return at + int64(len(*records)), nil
}

// readHeader reads the header of the chunk at an offset.
func (f *File) readHeader(at int64) (numbers, digests []uint64, err error) {
	head := make([]uint64, 2)
	if _, err := f.ReadAt(memoryOf(head), at); err != nil {
		return nil, nil, err
	}
	n := head[0]
	if n == 0 || n > ChunkRows {
		return nil, nil, ErrDamaged
	}
	rows := make([]uint64, 2*n)
	if _, err := f.ReadAt(memoryOf(rows), at+chunkHeaderBytes); err != nil {
		return nil, nil, err
	}
	if xxhash.Sum64(memoryOf(rows)) != head[1] {
		return nil, nil, ErrDamaged
	}
	return rows[:n], slices.Clone(rows[n:]), nil // a copy, because callers keep the digests without the numbers
}

// AddSpilled adds the chunk at an offset of a file to the set. It returns the digests of the chunk's vectors, and the
// offset at which the chunk ends. The rows stay in the file until MakeResident, and count as deleted until Claim. After
// an error, no later chunk of the file can be read.
func (s *Set) AddSpilled(f *File, at int64) (digests []uint64, end int64, err error) {
	numbers, digests, err := f.readHeader(at)
	if err != nil {
		return nil, 0, err
	}
	n := len(numbers)
	c := newSpilledChunk(n, s.dim)
	copy(c.numbers, numbers)
	at += int64(chunkHeaderBytes + n*rowHeaderBytes)
	end = at + int64(n*c.recordBytes())
	f.prefetchHeader(end)
	if n == ChunkRows { // the next chunks are probably full too, which says where their headers are
		f.prefetchHeader(end + headersAhead*(chunkHeaderBytes+ChunkRows*FileBytesPerVector(s.dim)))
	}
	if _, err := f.ReadAt(make([]byte, 1), end-1); err != nil { // the file is truncated
		return nil, 0, err
	}
	s.addSpilledChunk(c, &fileExtent{file: f, at: at})
	return digests, end, nil
}

// headersAhead is how many chunk headers a load has the disk read in parallel.
const headersAhead = 8

// prefetchHeader starts to read the header of the chunk at an offset, together with the last byte of the chunk before.
func (f *File) prefetchHeader(at int64) {
	_ = unix.Fadvise(int(f.Fd()), at-1, 1+chunkHeaderBytes+ChunkRows*rowHeaderBytes, unix.FADV_WILLNEED) // only a hint
}

// addSpilledChunk adds a full chunk whose rows are only in a file.
func (s *Set) addSpilledChunk(c *Chunk, extent *fileExtent) {
	c.used.Store(int32(c.capacity()))
	c.inFile.Store(extent)
	s.chunks.Store(new(append(s.Chunks(), c)))
	s.rows += c.Len()
	s.size += int64(c.Len()) * bookkeepingBytes
	s.written++
	s.spilled++
}

// digests returns the XXH64 of the chunk's stored vectors. They are zero if the file is damaged.
func (c *Chunk) digests() []uint64 {
	if block := c.resident(); block != nil {
		return c.digestsIn(block)
	}
	extent := c.inFile.Load()
	_, digests, err := extent.file.readHeader(extent.at - int64(chunkHeaderBytes+c.capacity()*rowHeaderBytes))
	if err != nil || len(digests) != c.capacity() {
		extent.file.damaged.Store(true)
		return make([]uint64, c.capacity())
	}
	return digests
}

// NewBuffer returns a buffer for Chunk.Read.
func NewBuffer(dimension int) Block {
	return make(Block, ChunkRows*(padded(dimension)+digestBytes+paramsBytes))
}

// Read returns the chunk's block. If the block is not resident, it is read from the spill file into the buffer, which
// may be nil. The result is nil if the file is damaged.
func (c *Chunk) Read(buffer Block) Block {
	if block := c.resident(); block != nil {
		return block
	}
	if buffer == nil {
		buffer = allocate[int8](int(c.blockBytes()))
	}
	records := recordBuffers.Get().(*[]int8)
	defer recordBuffers.Put(records)
	*records = resized(*records, c.capacity()*c.recordBytes())
	extent := c.inFile.Load()
	_, err := extent.file.ReadAt(memoryOf(*records), extent.at)
	for i, number := range c.numbers {
		r := record((*records)[i*c.recordBytes():][:c.recordBytes()])
		if err != nil || r.tail().sum != r.checksum(number) {
			extent.file.damaged.Store(true)
			return nil
		}
		r.data().copyTo(c.rowIn(buffer, i))
	}
	return buffer[:c.blockBytes()]
}

// Unwritten returns the full chunks that are not in the spill file yet.
func (s *Set) Unwritten() []*Chunk {
	chunks := s.Chunks()[s.written:]
	if n := len(chunks); n > 0 && chunks[n-1].Len() < chunks[n-1].capacity() {
		chunks = chunks[:n-1]
	}
	return chunks
}

// MarkWritten records that a number of further chunks are in the spill file.
func (s *Set) MarkWritten(more int) { s.written += more }

// ForgetFile records that the spill file is gone. All chunks must be resident.
func (s *Set) ForgetFile() { s.written = 0 }

// Spill frees at least want bytes of blocks that are also in the spill file, or all if there are fewer.
func (s *Set) Spill(want int64) {
	chunks := s.Chunks()
	for ; want > 0 && s.spilled < s.written; s.spilled++ {
		c := chunks[s.spilled]
		c.block.Store(nil)
		want -= c.blockBytes()
		s.size -= c.blockBytes()
	}
}

// NextSpilled returns the next chunk to make resident and the memory that it needs, or nil.
func (s *Set) NextSpilled() (c *Chunk, bytes int64) {
	if s.spilled == 0 {
		return nil, 0
	}
	c = s.Chunks()[s.spilled-1]
	return c, c.blockBytes()
}

// SpilledChunks returns how many of the first chunks are only in the spill file.
func (s *Set) SpilledChunks() int { return s.spilled }

// SpilledBytes returns how many bytes are only in the spill file.
func (s *Set) SpilledBytes() (bytes int64) {
	for _, c := range s.Chunks()[:s.spilled] {
		bytes += c.blockBytes()
	}
	return bytes
}

// SpillableBytes returns how many bytes Spill can free.
func (s *Set) SpillableBytes() (bytes int64) {
	for _, c := range s.Chunks()[s.spilled:s.written] {
		bytes += c.blockBytes()
	}
	return bytes
}

// MakeResident keeps what Read has returned for the chunk that NextSpilled returns.
func (s *Set) MakeResident(block Block) {
	s.spilled--
	c := s.Chunks()[s.spilled]
	c.block.Store(&block[0])
	c.releasePages()
	s.size += c.blockBytes()
}
