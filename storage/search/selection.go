package search

import (
	"iter"
	"slices"

	"github.com/snipdb/snipdb/storage/search/internal/bitset"
)

// Selection is the set of snippets that a filter keeps, in one of two forms: Set if that is not nil, otherwise Sorted.
// It has only snippets of the searched owners. It may have numbers that the view doesn't have, or that have no vector.
type Selection struct {
	// Documents is the number of chosen documents, including those without snippets.
	Documents int
	// Sorted is the sparse form: snippet numbers in ascending order.
	Sorted []uint64
	// Set is the dense form. The search frees it when it is closed.
	Set *bitset.Set
	// meetsOperators means that searcher.applyOperators has narrowed the selection.
	meetsOperators bool
}

func (s *Selection) has(number uint64) bool {
	if s.Set != nil {
		return s.Set.Has(number)
	}
	_, ok := slices.BinarySearch(s.Sorted, number)
	return ok
}

// all yields the numbers in ascending order.
func (s *Selection) all() iter.Seq[uint64] {
	if s.Set != nil {
		return s.Set.All()
	}
	return slices.Values(s.Sorted)
}

func (s *Selection) len() int {
	if s.Set != nil {
		return s.Set.Len()
	}
	return len(s.Sorted)
}

func (s *Selection) empty() bool {
	for range s.all() {
		return false
	}
	return true
}
