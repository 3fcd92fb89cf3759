// Package bitset has a dense set of snippet numbers, in which a search passes its filter to the text index and to the
// vector scan.
package bitset

import (
	"iter"
	"math/bits"
	"sync"
)

// Set is a dense bitset over a window of snippet numbers, [base, base+64*len(words)). The zero Set is empty and has an
// empty window. Any number of goroutines may read a Set that none of them changes.
type Set struct {
	base  uint64 // a multiple of 64, so that the words of all sets are aligned with each other
	words []uint64
}

// New returns an empty set whose window includes [lo, hi). It takes one bit of memory for each number in the window.
func New(lo, hi uint64) *Set {
	base := lo &^ 63
	if hi <= lo {
		return &Set{base: base}
	}
	return &Set{base: base, words: make([]uint64, (hi-1-base)/64+1)}
}

// FromWords is the inverse of Words. base is a multiple of 64. The set takes the words over.
func FromWords(base uint64, words []uint64) *Set { return &Set{base: base, words: words} }

// freed has the words of bitsets that queries no longer need. Allocating them costs several times as much as filling
// them, because in a large heap new memory is in no CPU cache, and often not mapped yet.
var freed sync.Pool

// NewWords returns n words that are zero, in freed memory if there is any.
func NewWords(n int) []uint64 {
	if old, ok := freed.Get().(*[]uint64); ok {
		return append((*old)[:0], make([]uint64, n)...)
	}
	return make([]uint64, n)
}

// FreeWords lets another query use some words, which may be nil. Calling it is optional.
func FreeWords(words []uint64) {
	if words != nil {
		freed.Put(&words)
	}
}

// Free empties the set, and lets another query use its memory. Calling it is optional.
func (s *Set) Free() {
	FreeWords(s.words)
	s.words = nil
}

// Add adds a number. It panics if the number is outside the window.
func (s *Set) Add(number uint64) { s.words[(number-s.base)/64] |= 1 << (number % 64) }

// Has reports whether a number is in the set. It is false for numbers outside the window.
func (s *Set) Has(number uint64) bool {
	i := (number - s.base) / 64 // wraps around for numbers below the window
	return i < uint64(len(s.words)) && s.words[i]>>(number%64)&1 == 1
}

// Intersect removes the numbers that another set lacks. word returns that set's bits for the 64 numbers from a multiple
// of 64 on.
func (s *Set) Intersect(word func(from uint64) uint64) {
	for i := range s.words {
		s.words[i] &= word(s.base + 64*uint64(i))
	}
}

// Positions returns the indexes of those numbers that are in the set. It writes them to a buffer that is at least as
// long as numbers. It doesn't branch on the bits, which the CPU couldn't predict.
func (s *Set) Positions(numbers []uint64, buffer []uint16) []uint16 {
	// Local copies needn't be loaded again after each store to the buffer.
	base := s.base
	words := s.words
	var n uint64
	for at, number := range numbers {
		if i := (number - base) / 64; i < uint64(len(words)) {
			// Every index is written, but n only moves past it if its bit is set.
			buffer[n] = uint16(at)
			n += words[i] >> (number % 64) & 1
		}
	}
	return buffer[:n]
}

// Len returns the number of members. It counts them, in time proportional to the window.
func (s *Set) Len() (n int) {
	for _, word := range s.words {
		n += bits.OnesCount64(word)
	}
	return n
}

// All yields the members in ascending order.
func (s *Set) All() iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		for i, word := range s.words {
			for ; word != 0; word &= word - 1 {
				if !yield(s.base + uint64(64*i+bits.TrailingZeros64(word))) {
					return
				}
			}
		}
	}
}

// CopyWords fills dst with the bits of the numbers [from, from+64*len(dst)), lowest bit first. from must be a multiple
// of 64. The range may reach outside the window, where all bits are 0.
func (s *Set) CopyWords(dst []uint64, from uint64) {
	clear(dst)
	if from < s.base {
		copy(dst[min((s.base-from)/64, uint64(len(dst))):], s.words)
	} else {
		copy(dst, s.words[min((from-s.base)/64, uint64(len(s.words))):])
	}
}

// Words returns the bits of the window, lowest bit first, and the number that the first bit stands for. The caller
// must not change them.
func (s *Set) Words() (base uint64, words []uint64) { return s.base, s.words }
