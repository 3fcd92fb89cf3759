package filterindex

import (
	"math/bits"

	"github.com/snipdb/snipdb/storage/search/internal/bitset"
)

// bitmap has one bit for each row of an index, or for each snippet number from columns.snippetBase on. Bitmaps that are
// combined have the same length, unless a method says otherwise.
type bitmap []uint64

// newBitmap returns an empty bitmap for a query.
func newBitmap(bits uint64) bitmap { return bitset.NewWords(int((bits + 63) / 64)) }

// free lets another query use a bitmap, which may be nil. Calling it is optional.
func (s bitmap) free() { bitset.FreeWords(s) }

// grown returns the bitmap with room for at least so many bits.
func (s bitmap) grown(bits uint64) bitmap {
	return append(s, make(bitmap, max(int((bits+63)/64)-len(s), 0))...)
}

func (s bitmap) has(row uint32) bool { return s[row/64]>>(row%64)&1 != 0 }
func (s bitmap) add(row uint32)      { s[row/64] |= 1 << (row % 64) }
func (s bitmap) remove(row uint32)   { s[row/64] &^= 1 << (row % 64) }

// flip inverts the bits of some snippets. The first bit stands for the number base.
func (s bitmap) flip(spans []span, base uint64) {
	for _, run := range spans {
		// Each round flips the part of the run that is in one word, and goes on at the start of the next word. The left
		// shift drops the bits that belong there.
		for from, to := run.first()-base, run.end()-base; from < to; from = from&^63 + 64 {
			s[from/64] ^= ^uint64(0) >> (64 - min(to-from, 64)) << (from % 64)
		}
	}
}

func (s bitmap) and(other bitmap) {
	for i, word := range other[:len(s)] {
		s[i] &= word
	}
}

// or adds the members of a bitmap of any length, as far as s has room for them.
func (s bitmap) or(other bitmap) {
	for i, word := range other[:min(len(s), len(other))] {
		s[i] |= word
	}
}

// xor replaces s by its symmetric difference with a bitmap that isn't longer, and returns the new number of members.
func (s bitmap) xor(other bitmap) (n int) {
	for i, word := range other {
		s[i] ^= word
		if s[i] != 0 {
			n += bits.OnesCount64(s[i])
		}
	}
	return n + s[len(other):].len()
}

func (s bitmap) subtract(other bitmap) {
	for i, word := range other[:len(s)] {
		s[i] &^= word
	}
}

// subtractFrom replaces s by the members of all that are not in s.
func (s bitmap) subtractFrom(all bitmap) {
	for i, word := range all[:len(s)] {
		s[i] = word &^ s[i]
	}
}

func (s bitmap) len() (n int) {
	for _, word := range s {
		n += bits.OnesCount64(word)
	}
	return n
}

// all yields the members in ascending order. The loop may remove the current one.
func (s bitmap) all(yield func(uint32) bool) {
	for i, word := range s {
		for ; word != 0; word &= word - 1 {
			if !yield(uint32(64*i + bits.TrailingZeros64(word))) {
				return
			}
		}
	}
}
