package vectorcache

import (
	"math/bits"

	"github.com/snipdb/snipdb/storage/search/vector"
)

// fileIndex finds the rows of a spill file by snippet number and digest. It never changes, so loads may share it.
type fileIndex struct {
	source    *vector.File
	dimension int
	chunks    []*vector.Chunk
	// digests has the XXH64 of the vectors, by chunk.
	digests [][]uint64
	// slots is a hash table with open addressing, whose length is a power of two. A slot has a row plus one, or 0 if it
	// is free.
	slots []uint32
}

// newFileIndex indexes a set that has only the chunks of its spill file so far. digests are the results of AddSpilled.
func newFileIndex(set *ownedSet, digests [][]uint64) *fileIndex {
	x := &fileIndex{source: set.file.File, dimension: set.dimension, chunks: set.Chunks(), digests: digests}
	x.slots = make([]uint32, 1<<bits.Len(uint(set.Len()+set.Len()/2+1)))
	for i, chunk := range x.chunks {
		for row := range chunk.Len() {
			x.insert(vector.RowAt(i, row), chunk.Number(row), digests[i][row])
		}
	}
	return x
}

// home returns the first slot that a vector may have. Snippet numbers are mostly consecutive, so using them unhashed
// causes few collisions, and the vectors of a document share a CPU cache line.
func (x *fileIndex) home(number uint64) uint64 { return number & uint64(len(x.slots)-1) }

// slotAfter returns the slot to try after a collision. This is random probing with a linear congruential generator,
// which soon leaves a long run of consecutive numbers. The multiplier 5 and an odd increment make it reach all slots.
// The increment comes from the digest, so the many versions of an often replaced vector don't collide again.
func (x *fileIndex) slotAfter(slot, digest uint64) uint64 {
	return (5*slot + (digest | 1)) & uint64(len(x.slots)-1)
}

// blindProbes is how many occupied slots insert passes without looking at their rows. Each look is a CPU cache miss,
// and a few duplicates do no harm. Looking at the later slots keeps a vector that was stored very often from filling
// a long run of slots.
const blindProbes = 16

// insert adds a row to the hash table.
func (x *fileIndex) insert(row vector.Row, number, digest uint64) {
	slot := x.home(number)
	for probes := 0; x.slots[slot] != 0; probes++ {
		if probes >= blindProbes && x.holds(vector.Row(x.slots[slot]-1), number, digest) {
			return
		}
		slot = x.slotAfter(slot, digest)
	}
	x.slots[slot] = uint32(row) + 1
}

// find returns a row that holds a vector. It tries the caller's guess first, because a lookup in the hash table costs
// several CPU cache misses.
func (x *fileIndex) find(number, digest uint64, guess vector.Row) (_ vector.Row, found bool) {
	if x.holds(guess, number, digest) {
		return guess, true
	}
	for slot := x.home(number); x.slots[slot] != 0; slot = x.slotAfter(slot, digest) {
		if row := vector.Row(x.slots[slot] - 1); x.holds(row, number, digest) {
			return row, true
		}
	}
	return 0, false
}

// holds reports whether a row exists, and holds the vector with a snippet number and a digest.
func (x *fileIndex) holds(row vector.Row, number, digest uint64) bool {
	chunk, i := row.Split()
	exists := chunk < len(x.digests) && i < len(x.digests[chunk])
	return exists && x.digests[chunk][i] == digest && x.chunks[chunk].Number(i) == number
}
