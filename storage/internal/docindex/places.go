package docindex

import (
	"context"
	"slices"

	"github.com/snipdb/snipdb/storage/snippet"
)

// EachPlace calls fn with each document's id and its place, which is its sort key in the given order. The place is nil
// if the caller must read the document, because the index can't decide whether it matches or lacks the field's value.
// Both slices are valid only during the call. EachPlace fails only if fn fails or ctx ends.
func (m *Matches) EachPlace(ctx context.Context, order *snippet.FieldOrder, fn func(id, place []byte) error) error {
	s := m.s
	name, indexed := snippet.TermField(order.Field)
	f, exists := s.field(name)
	bulky := s.bulkyTerms(name)
	undecided := m.undecided
	var terms []snippet.Term
	var buf []byte
	for i, row := range m.list() {
		if i%checkEvery == 0 && ctx.Err() != nil {
			return ctx.Err()
		}
		terms = terms[:0]
		complete := indexed
		for _, t := range s.termsOf(row)[1:] {
			// The row may have values of the field inside a bulky value, where they have no terms.
			complete = complete && !slices.Contains(bulky, t)
			if exists && s.terms[t].field == f.id {
				terms = append(terms, s.value(t))
			}
		}
		place, known := order.AppendTermPlace(buf[:0], s.id(row), terms)
		buf = place
		if len(undecided) > 0 && undecided[0] == row {
			undecided = undecided[1:]
			known = false
		}
		if !known || !complete {
			place = nil
		}
		if err := fn(s.id(row), place); err != nil {
			return err
		}
	}
	return nil
}
