package vector

import (
	"os"
	"slices"
)

// A set can borrow rows from another set's spill file: it records where each row is, and reads the row only when a
// search needs it. Borrowed rows may lie anywhere in the file. They can be searched, replaced and deleted, but they
// can't be made resident or put into an approximate index.

// offsetBytes is the memory of a borrowed row's offset in the file.
const offsetBytes = 8

// BytesPerBorrowedVector is the most memory that a borrowed row takes.
const BytesPerBorrowedVector = BytesPerSpilledVector + offsetBytes

// Borrow loads an empty set with some rows of chunks that AddSpilled has read from one file. The rows get owner number
// 0. Borrow sorts rows, so that a scan reads the file from front to back.
func (s *Set) Borrow(from []*Chunk, rows []Row) {
	slices.Sort(rows)
	for some := range slices.Chunk(rows, ChunkRows) {
		c := newSpilledChunk(len(some), s.dim)
		extent := &fileExtent{offsets: make([]int64, len(some))}
		for i, row := range some {
			chunk, at := row.Split()
			source := from[chunk].inFile.Load()
			extent.file = source.file
			extent.offsets[i] = from[chunk].offsetOf(source, at)
			c.numbers[i] = from[chunk].numbers[at]
			c.Claim(i, 0)
		}
		s.addSpilledChunk(c, extent)
	}
	s.size += int64(len(rows)) * offsetBytes
}

// runEnd returns the end of the run of rows that begins at from, and can be read together: no whole page lies between
// two of its rows. The result is at most to.
func (c *Chunk) runEnd(extent *fileExtent, from, to int) int {
	if extent.offsets == nil {
		return to
	}
	end := from + 1
	for end < to && c.offsetOf(extent, end)-c.endOf(extent, end-1) < int64(os.Getpagesize()) {
		end++
	}
	return end
}
