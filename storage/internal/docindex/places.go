package docindex

import (
	"context"

	"github.com/snipdb/snipdb/storage/snippet"
)

// EachPlace calls fn with the id of each document and its place in an order. The place is nil if the document must be
// read, because it is undecided or the index doesn't contain its value. Both slices are valid during the call. The
// error is that of fn or of ctx.
func (m *Matches) EachPlace(ctx context.Context, order *snippet.FieldOrder, fn func(id, place []byte) error) error {
	s := m.s
	name, indexed := snippet.TermField(order.Field)
	f, exists := s.field(name)
	undecided := m.undecided
	var terms []snippet.Term
	var buf []byte
	for i, row := range m.list() {
		if i%checkEvery == 0 && ctx.Err() != nil {
			return ctx.Err()
		}
		terms = terms[:0]
		for _, t := range s.termsOf(row)[1:] {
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
		if !known || !indexed {
			place = nil
		}
		if err := fn(s.id(row), place); err != nil {
			return err
		}
	}
	return nil
}
