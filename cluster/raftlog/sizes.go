package raftlog

import (
	"slices"
	"sort"
)

// sizes answers "how many bytes are above this index" and "how many entries fit
// into this many bytes" from running sums: 8 bytes an entry, which is 1 MiB for
// 128 MiB of log with entries of 1 KiB. It has no lock.
type sizes struct {
	first uint64 // the lowest index
	// sums[i] is the size of everything before the entry first+i. The last one
	// is the sum of all. There is none if the log is empty.
	sums []uint64
}

// last is the highest index, 0 if there is none.
func (s *sizes) last() uint64 {
	if len(s.sums) == 0 {
		return 0
	}
	return s.first + uint64(len(s.sums)) - 2
}

// add appends an entry. If it doesn't follow the last one, that and all others
// are forgotten (invariant L2).
func (s *sizes) add(index, size uint64) {
	if len(s.sums) == 0 || index != s.last()+1 {
		*s = sizes{first: index, sums: []uint64{0}}
	}
	s.sums = append(s.sums, s.sums[len(s.sums)-1]+size)
}

// remove removes min to max, both included, from the beginning or from the end.
func (s *sizes) remove(min, max uint64) {
	last := s.last()
	switch {
	case last == 0 || max < s.first || min > last:
	case min <= s.first && max >= last:
		*s = sizes{}
	case min <= s.first:
		// The copy frees the memory of the deleted entries.
		*s = sizes{first: max + 1, sums: slices.Clone(s.sums[max+1-s.first:])}
	default:
		s.sums = s.sums[:min-s.first+1]
	}
}

// since is the size of what is above an index.
func (s *sizes) since(index uint64) uint64 {
	last := s.last()
	if index >= last {
		return 0
	}
	return s.sums[last+1-s.first] - s.sums[max(index+1, s.first)-s.first]
}

// leading returns how many of the oldest entries fit into the given number of bytes. The log must not be empty.
func (s *sizes) leading(bytes uint64) uint64 {
	return uint64(sort.Search(len(s.sums)-1, func(i int) bool { return s.sums[i+1]-s.sums[0] > bytes }))
}

// trailing is how many of the newest entries fit into so many bytes.
func (s *sizes) trailing(bytes uint64) uint64 {
	if len(s.sums) == 0 {
		return 0
	}
	entries := len(s.sums) - 1
	drop := sort.Search(entries, func(i int) bool { return s.sums[entries]-s.sums[i] <= bytes })
	return uint64(entries - drop)
}
