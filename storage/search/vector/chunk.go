package vector

// #include "scalar.h"
import "C"

import (
	"math"
	"sync/atomic"
	"unsafe"
)

// Chunk holds consecutive rows of a set. Its capacity is fixed.
type Chunk struct {
	used atomic.Int32
	// hasDeleted is set once any row is deleted. While it is false, searches needn't check the rows' states.
	hasDeleted atomic.Bool
	dim        int // of the rows, padded
	// block points to the chunk's Block. It is nil while the rows are only in the spill file.
	block   atomic.Pointer[int8]
	numbers []uint64 // of the snippets
	states  []rowState
	inFile  atomic.Pointer[fileExtent]
	codes   atomic.Pointer[Codes]
}

// Block is the part of a chunk that can be spilled: the quantized values of all rows, then the XXH64 of each stored
// vector, then the scale, error and norm of each row. It is one allocation, so that a search gets all three parts with
// one atomic load.
type Block []int8

const (
	digestBytes = 8
	paramsBytes = C.sizeof_snip_row
	cacheLine   = 64
)

// rowState records who owns a row, and when the row was deleted.
type rowState struct {
	// deleted is the first version of the set (view.go) that doesn't have the row.
	deleted atomic.Uint32
	owner   uint32
	// previous is the row of the snippet's previous vector, or noRow.
	previous Row
}

// never is the value of rowState.deleted for a row that isn't deleted.
const never = math.MaxUint32

// bookkeepingBytes is the memory of a row outside the Block: its snippet number and its state.
const bookkeepingBytes = 8 + int64(unsafe.Sizeof(rowState{}))

// hugeBytes is the size from which an allocation uses huge pages, which save a scan a third of its time.
const hugeBytes = 64 << 10

func allocate[T int8 | uint8](size int) []T {
	bytes := make([]T, size)
	if size >= hugeBytes {
		C.snip_huge_pages(unsafe.Pointer(&bytes[0]), C.size_t(size))
	}
	return bytes
}

func newChunk(rows, dim int) *Chunk {
	c := newSpilledChunk(rows, dim)
	c.block.Store(&allocate[int8](int(c.blockBytes()))[0])
	return c
}

// newSpilledChunk returns a chunk without its block.
func newSpilledChunk(rows, dim int) *Chunk {
	return &Chunk{dim: dim, numbers: make([]uint64, rows), states: make([]rowState, rows)}
}

// Len returns the number of rows.
func (c *Chunk) Len() int { return int(c.used.Load()) }

func (c *Chunk) capacity() int { return len(c.numbers) }

// Number returns the number of the snippet in a row.
func (c *Chunk) Number(i int) uint64 { return c.numbers[i] }

// Owner returns the number of a row's owner. ok is false if the row is deleted.
func (c *Chunk) Owner(i int) (owner uint32, ok bool) {
	return c.states[i].owner, c.states[i].deleted.Load() == never
}

// blockBytes returns the size of the chunk's block. It is rounded up so that the allocator aligns the rows with cache
// lines.
func (c *Chunk) blockBytes() int64 {
	return int64(c.capacity()*(c.dim+digestBytes+paramsBytes)+cacheLine-1) &^ (cacheLine - 1)
}

// residentBytes returns the memory of the chunk with its block.
func (c *Chunk) residentBytes() int64 { return int64(c.capacity())*bookkeepingBytes + c.blockBytes() }

// resident returns the chunk's block, or nil if the rows are only in the spill file.
func (c *Chunk) resident() Block {
	if block := c.block.Load(); block != nil {
		return unsafe.Slice(block, c.blockBytes())
	}
	return nil
}

// digestsIn returns the digests in the chunk's block.
func (c *Chunk) digestsIn(block Block) []uint64 {
	return unsafe.Slice((*uint64)(unsafe.Pointer(&block[c.capacity()*c.dim])), c.capacity())
}

// paramsAt returns the offset of a row's parameters in the chunk's block.
func (c *Chunk) paramsAt(i int) int { return c.capacity()*(c.dim+digestBytes) + i*paramsBytes }

// rowData points to the parts of one row, in a block or in a record of the spill file.
type rowData struct {
	values []int8
	digest *uint64
	params *C.snip_row
}

// rowIn returns a row of the chunk's block.
func (c *Chunk) rowIn(block Block, i int) rowData {
	return rowData{
		values: block[i*c.dim:][:c.dim],
		digest: &c.digestsIn(block)[i],
		params: (*C.snip_row)(unsafe.Pointer(&block[c.paramsAt(i)])),
	}
}

func (r rowData) copyTo(to rowData) {
	copy(to.values, r.values)
	*to.digest = *r.digest
	*to.params = *r.params
}

// append adds a row to a resident chunk that has room for it. fill writes the row's data.
func (c *Chunk) append(number uint64, owner uint32, fill func(rowData)) {
	i := c.Len()
	c.numbers[i] = number
	c.Claim(i, owner)
	fill(c.rowIn(c.resident(), i))
	c.used.Store(int32(i + 1)) // last, because searches read the chunk without a lock
}

// Claim makes a row visible, and gives it an owner. A row that AddSpilled has loaded is claimed if the database still
// has its vector.
func (c *Chunk) Claim(i int, owner uint32) {
	c.states[i].owner = owner
	c.states[i].previous = noRow
	c.states[i].deleted.Store(never)
}

// trimmed returns a chunk with the same rows and no unused capacity. None of the rows may be deleted.
func (c *Chunk) trimmed() *Chunk {
	if c.Len() == c.capacity() {
		return c
	}
	full := newChunk(c.Len(), c.dim)
	for i := range c.Len() {
		full.append(c.numbers[i], c.states[i].owner, c.rowIn(c.resident(), i).copyTo)
	}
	return full
}
