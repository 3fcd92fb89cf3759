package filterindex

import (
	"bytes"
	"context"
	"slices"
	"sort"

	"github.com/snipdb/snipdb/storage/snippet"
)

// FieldPage asks for a page in the order of a field. A document's sort key in that order is called its place.
type FieldPage struct {
	Order snippet.Order
	// After is the place after which the page begins, or nil.
	After []byte
	Limit int
	// Read returns a document whose value the index lacks, or about which it is undecided, and whether it matches.
	Read func(id string) (d *snippet.Document, matches bool, err error)
}

// EachPlace calls fn with the ids and places of at least the page's documents, in any order. Both slices are valid only
// during the call. EachPlace fails only if Read fails or ctx ends.
func (m *Matches) EachPlace(ctx context.Context, page FieldPage, fn func(id, place []byte)) error {
	p := m.s.newPlacer(page)
	p.sorted = m.sorted(ctx, p)
	offered := 0
	offer := func(row uint32) error {
		_, undecided := slices.BinarySearch(m.undecided, row)
		place := p.known(row)
		if place == nil || undecided {
			d, matches, err := page.Read(string(m.s.id(row)))
			if !matches || err != nil {
				return err
			}
			place = p.order.AppendPlace(nil, d)
		}
		offered++
		fn(m.s.id(row), place)
		return ctx.Err()
	}
	for _, row := range m.from(p.sorted.end) {
		if err := offer(row); err != nil {
			return err
		}
	}
	rows := p.sorted.rows
	if len(rows) == 0 {
		return nil
	}
	set := m.asSet()
	first := sort.Search(len(rows), func(i int) bool { return bytes.Compare(p.known(rows[i]), page.After) > 0 })
	offered = 0
	for i := first; i < len(rows) && offered < page.Limit; i++ {
		if !set.has(rows[i]) {
			continue
		}
		if err := offer(rows[i]); err != nil {
			return err
		}
	}
	return nil
}

// placer finds the places of rows in one order.
type placer struct {
	s     *Snapshot
	page  FieldPage
	order *snippet.FieldOrder
	// field is the id of the order's field, or idField if no document has had it. indexed is false if its path is too
	// long to have terms.
	field   uint32
	indexed bool
	bulky   []uint32
	sorted  sortedRows
	place   []byte
}

func (s *Snapshot) newPlacer(page FieldPage) *placer {
	order := page.Order.FieldOrder()
	name, indexed := snippet.TermField(order.Field)
	f, _ := s.field(name)
	return &placer{s: s, page: page, order: order, field: f.id, indexed: indexed, bulky: s.bulkyTerms(name)}
}

// known returns the place of a row, or nil if only its document has it. The place is valid until the next call.
func (p *placer) known(row uint32) []byte {
	if place := p.sorted.read[row]; place != nil || !p.indexed {
		return place
	}
	var first snippet.Term
	for _, t := range p.s.termsOf(row)[1:] {
		if slices.Contains(p.bulky, t) { // the values inside a bulky value have no terms
			return nil
		}
		if first == nil && p.s.terms[t].field == p.field {
			first = p.s.value(t)
		}
	}
	place, ok := p.order.AppendTermPlace(p.place[:0], p.s.id(row), first)
	if !ok {
		return nil
	}
	p.place = place
	return place
}
