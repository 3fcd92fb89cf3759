package search

import (
	"iter"
	"slices"

	"github.com/snipdb/snipdb/storage/internal/bitset"
)

// selection is the set of snippets that a filter keeps, in one of two forms: Filter if that is not nil, otherwise Only.
// It has only snippets of the searched owners. It may have numbers that the view doesn't have, or that have no vector.
type selection struct {
	// Only is the sparse form: snippet numbers in ascending order.
	Only []uint64
	// Filter is the dense form.
	Filter *bitset.Set
}

func (s *selection) has(number uint64) bool {
	if s.Filter != nil {
		return s.Filter.Has(number)
	}
	_, ok := slices.BinarySearch(s.Only, number)
	return ok
}

// all yields the numbers in ascending order.
func (s *selection) all() iter.Seq[uint64] {
	if s.Filter != nil {
		return s.Filter.All()
	}
	return slices.Values(s.Only)
}

func (s *selection) len() int {
	if s.Filter != nil {
		return s.Filter.Len()
	}
	return len(s.Only)
}

func (s *selection) empty() bool {
	for range s.all() {
		return false
	}
	return true
}
