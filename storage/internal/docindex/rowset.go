package docindex

import "math/bits"

// rowSet is a bitmap with one bit for each row of an index. Sets that are combined have the same length.
type rowSet []uint64

func (s rowSet) has(row uint32) bool { return s[row/64]>>(row%64)&1 != 0 }
func (s rowSet) add(row uint32)      { s[row/64] |= 1 << (row % 64) }

func (s rowSet) and(other rowSet) {
	for i := range s {
		s[i] &= other[i]
	}
}

func (s rowSet) or(other rowSet) {
	for i := range s {
		s[i] |= other[i]
	}
}

// subtractFrom replaces s by the rows of all that are not in s.
func (s rowSet) subtractFrom(all rowSet) {
	for i := range s {
		s[i] = all[i] &^ s[i]
	}
}

func (s rowSet) len() (n int) {
	for _, word := range s {
		n += bits.OnesCount64(word)
	}
	return n
}

// rows returns the members in ascending order.
func (s rowSet) rows() []uint32 {
	rows, n := make([]uint32, s.len()), 0
	for i, word := range s {
		for ; word != 0; word &= word - 1 {
			rows[n] = uint32(64*i + bits.TrailingZeros64(word))
			n++
		}
	}
	return rows
}
