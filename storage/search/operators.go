package search

import (
	"slices"

	"github.com/snipdb/snipdb/storage/search/internal/bitset"
)

// applyOperators narrows the selection of a hybrid search to the snippets that satisfy +required and -excluded. The
// text index checks these itself, but the vector scan knows only the selection. Typos and speakers have been looked for
// by now, among all snippets that the filter keeps, as in a search by text.
func (x *searcher) applyOperators() (err error) {
	applied := x.selected != nil && x.selected.meetsOperators
	if applied || x.textQuery == nil || !x.textQuery.HasConditions() {
		return nil
	}
	if x.conditions == nil {
		if x.conditions, err = x.index.Conditions(x.ctx, x.textQuery); err != nil {
			return textError(err)
		}
	}
	if x.selected == nil {
		if x.selected, err = x.selectAll(); err != nil {
			return err
		}
	}
	s := x.selected
	s.meetsOperators = true
	if s.Set == nil {
		s.Sorted = slices.DeleteFunc(s.Sorted, func(number uint64) bool { return !x.conditions.Hold(number) })
	} else {
		s.Set.Intersect(x.conditions.Word)
	}
	return nil
}

// selectAll returns the snippets of the searched owners that the filter keeps, if there is one.
func (x *searcher) selectAll() (*Selection, error) {
	if x.filtered() || len(x.q.Owners) > 0 {
		return x.view.Select(x.ctx, x.turn, x.coll.ID, x.selector(), true)
	}
	// Select would load the filter index, which the collection may never need.
	words := bitset.NewWords(int(x.coll.NextSnippet/64 + 1))
	for i := range words {
		words[i] = ^uint64(0)
	}
	return &Selection{Set: bitset.FromWords(0, words)}, x.meter.Charge(x.ctx, 8*len(words))
}
