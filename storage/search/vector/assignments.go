package vector

import (
	"encoding/binary"
	"errors"
	"iter"
	"math"
	"slices"

	"github.com/cespare/xxhash/v2"
)

// Assignments are stored with numbers in the byte order of this machine:
//
//	size     field
//	8        assignmentsMagic
//	7 · 8    dimension, lists, vectors, trainedOn, added, and the bits of radius and margin
//	...      mean, signs, centroids, scales and codes of the codebook
//	8, 8, 4  the numbers of all vectors, then their digests, then their lists
//	8        XXH64 of all that, little-endian
const assignmentsMagic = "snipivf1"

var errAssignments = errors.New("vector: the stored index is damaged, or of another release or dimension")

// parts returns the memory that follows the header.
func (a *Assignments) parts() [][]byte {
	b := a.book
	return [][]byte{memoryOf(b.mean), memoryOf(b.signs), memoryOf(b.centroids), memoryOf(b.scales), b.codes.blocks,
		memoryOf(a.numbers), memoryOf(a.digests), memoryOf(a.lists)}
}

// Encode returns the stored form.
func (a *Assignments) Encode() []byte {
	b := a.book
	head := []uint64{uint64(b.dim), uint64(len(b.scales)), uint64(len(a.numbers)), uint64(b.trainedOn), uint64(a.added),
		uint64(math.Float32bits(b.radius)), uint64(math.Float32bits(b.margin))}
	parts := append([][]byte{[]byte(assignmentsMagic), memoryOf(head)}, a.parts()...)
	data := slices.Concat(append(parts, make([]byte, 8))...)
	binary.LittleEndian.PutUint64(data[len(data)-8:], xxhash.Sum64(data[:len(data)-8]))
	return data
}

// DecodeAssignments is the inverse of Encode. vectors is the number of vectors in the view. It fails if the data is
// damaged, or has less than half of these vectors: then the centroids were trained on others.
func DecodeAssignments(data []byte, v *View, vectors int) (*Assignments, error) {
	head := make([]uint64, 7)
	end := len(data) - 8 // where the checksum begins
	if end < len(assignmentsMagic)+8*len(head) || string(data[:len(assignmentsMagic)]) != assignmentsMagic {
		return nil, errAssignments
	}
	if binary.LittleEndian.Uint64(data[end:]) != xxhash.Sum64(data[:end]) {
		return nil, errAssignments
	}
	data = data[len(assignmentsMagic):end]
	data = data[copy(memoryOf(head), data):]
	if head[0] != uint64(v.set.dim) {
		return nil, errAssignments
	}
	// These two counts size the allocations below, so they are bounded first.
	if head[1] == 0 || head[1] > maxLists {
		return nil, errAssignments
	}
	if head[2] > uint64(len(data)) {
		return nil, errAssignments
	}
	lists := int(head[1])
	n := head[2]
	b := newCodebook(v.set.dim, lists, int(head[3]))
	b.radius = math.Float32frombits(uint32(head[5]))
	b.margin = math.Float32frombits(uint32(head[6]))
	b.codes = invertedList{make([]uint8, listBytes(lists, b.dim)), lists}
	a := &Assignments{book: b, added: int(head[4]),
		numbers: make([]uint64, n), digests: make([]uint64, n), lists: make([]assignment, n)}
	for _, part := range a.parts() {
		if len(data) < len(part) {
			return nil, errAssignments
		}
		data = data[copy(part, data):]
	}
	for _, ids := range a.lists {
		if int(max(ids[0], ids[1])) > lists {
			return nil, errAssignments
		}
	}
	known := 0
	for range a.unchanged(v) {
		known++
	}
	if 2*known < vectors {
		return nil, errors.New("vector: the stored index is out of date")
	}
	return a, nil
}

// unchanged yields each vector that hasn't been deleted or replaced since the assignments were made: its row in v, and
// the inverted lists that it is assigned to.
func (a *Assignments) unchanged(v *View) iter.Seq2[Row, assignment] {
	return func(yield func(Row, assignment) bool) {
		digests := make([][]uint64, len(v.chunks))
		for chunk, c := range v.chunks {
			digests[chunk] = c.digests()
		}
		for at, number := range a.numbers {
			row := v.find(number)
			chunk, i := row.Split()
			if row != noRow && digests[chunk][i] == a.digests[at] && !yield(row, a.lists[at]) {
				return
			}
		}
	}
}
