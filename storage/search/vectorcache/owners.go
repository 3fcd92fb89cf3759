package vectorcache

import (
	"iter"
	"slices"

	"github.com/snipdb/snipdb/storage/search/vector"
	"github.com/snipdb/snipdb/storage/snippet"
)

// ownedSet is a vector.Set that knows the rows of each owner, so that a search among owners costs what it compares.
type ownedSet struct {
	*vector.Set
	dimension int
	// owners are the owners by the number that they have in the set. After join, an owner may have several numbers.
	owners []snippet.Owner
	of     map[snippet.Owner]*ownerRows
	// lastOwner and lastRows cache the last lookup in of: consecutive vectors often have the same owner.
	lastOwner snippet.Owner
	lastRows  *ownerRows
	// extraSpans[i] is the number of extra spans in chunks 0 to i. A span is extra if it exists only because its
	// owner's rows aren't contiguous. The slice ends at the last chunk that has an extra span.
	extraSpans []int
	// file has the first chunks.
	file spillFile
	// borrowed is the collection's spill file if this is an owner's set whose first rows are there (loadowner.go).
	borrowed *vector.File
}

// ownerRows are the rows of one owner.
type ownerRows struct {
	number uint32
	// aliases are the owner's further numbers, from join.
	aliases []uint32
	count   int
	// closed is only appended to, so snapshots share it. open is the last span, which may still grow.
	closed []vector.Span
	open   vector.Span
}

// bytesPerOwner is about the memory of an owner, without the vectors.
const bytesPerOwner = 250

func newOwnedSet(dimension int) *ownedSet {
	return &ownedSet{Set: vector.NewSet(dimension), dimension: dimension, of: map[snippet.Owner]*ownerRows{}}
}

func (s *ownedSet) memory() int64 { return s.Bytes() + s.ownerBytes() }

func (s *ownedSet) ownerBytes() int64 { return int64(len(s.owners)+1) * bytesPerOwner }

// rowsOf returns the rows of an owner. It adds the owner if necessary.
func (s *ownedSet) rowsOf(o snippet.Owner) *ownerRows {
	if s.lastRows == nil || s.lastOwner != o {
		rows := s.of[o]
		if rows == nil {
			rows = &ownerRows{number: uint32(len(s.owners))}
			s.owners = append(s.owners, o)
			s.of[o] = rows
		}
		s.lastOwner = o
		s.lastRows = rows
	}
	return s.lastRows
}

// put sets a snippet's vector, as of the given log index.
func (s *ownedSet) put(index uint64, at Key, v snippet.Vector) {
	rows := s.rowsOf(at.Owner)
	s.addRow(rows, s.Put(index, at.Number, rows.number, v))
}

// addRow gives an owner a row. Rows must be added in ascending order.
func (s *ownedSet) addRow(r *ownerRows, row vector.Row) {
	chunk, i := row.Split()
	if r.count > 0 && i > 0 && r.open.To != row {
		for len(s.extraSpans) <= chunk {
			s.extraSpans = append(s.extraSpans, s.extraSpansIn(chunk))
		}
		s.extraSpans[chunk]++
	}
	// A span is consecutive rows of one chunk, so a new chunk or another owner's row in between ends it.
	if i == 0 || r.open.To != row {
		r.close()
		r.open.From = row
	}
	r.open.To = row + 1
	r.count++
}

// extraSpansIn returns how many spans a rewrite would save in the given number of leading chunks.
func (s *ownedSet) extraSpansIn(chunks int) int {
	if n := min(chunks, len(s.extraSpans)); n > 0 {
		return s.extraSpans[n-1]
	}
	return 0
}

// spansInOrder yields all spans of the first owner, then all spans of the second, and so on.
func spansInOrder(owners []ownerRows) iter.Seq[vector.Span] {
	return func(yield func(vector.Span) bool) {
		for _, rows := range owners {
			for _, span := range rows.closed {
				if !yield(span) {
					return
				}
			}
			if rows.count > 0 && !yield(rows.open) {
				return
			}
		}
	}
}

func (r *ownerRows) close() {
	if r.open.From < r.open.To {
		r.closed = append(r.closed, r.open)
	}
}

// spansOf returns the rows of some owners, and their number.
func (s *ownedSet) spansOf(owners []snippet.Owner) (spans [][]vector.Span, count int) {
	spans = make([][]vector.Span, 0, len(owners)+1)
	open := make([]vector.Span, 0, len(owners))
	for _, o := range owners {
		if rows := s.of[o]; rows != nil {
			spans = append(spans, rows.closed)
			open = append(open, rows.open) // a copy, because commits change it while the search runs
			count += rows.count
		}
	}
	return append(spans, open), count
}

// numbersOf returns the sorted numbers of some owners.
func (s *ownedSet) numbersOf(owners []snippet.Owner) (numbers []uint32) {
	for _, o := range owners {
		if rows := s.of[o]; rows != nil {
			numbers = append(append(numbers, rows.number), rows.aliases...)
		}
	}
	slices.Sort(numbers)
	return numbers
}

// join moves the vectors of another set to the end of this one, while both are being loaded.
func (s *ownedSet) join(other *ownedSet) {
	firstRow := vector.RowAt(len(s.Chunks()), 0)
	firstOwner := uint32(len(s.owners))
	moved := func(span vector.Span) vector.Span {
		return vector.Span{From: span.From + firstRow, To: span.To + firstRow}
	}
	s.Join(other.Set, firstOwner)
	s.owners = append(s.owners, other.owners...)
	for o, rows := range other.of {
		joined := s.of[o]
		if joined == nil {
			joined = &ownerRows{number: firstOwner + rows.number}
			s.of[o] = joined
		} else {
			joined.aliases = append(joined.aliases, firstOwner+rows.number)
		}
		for _, number := range rows.aliases {
			joined.aliases = append(joined.aliases, firstOwner+number)
		}
		joined.close()
		for _, span := range rows.closed {
			joined.closed = append(joined.closed, moved(span))
		}
		joined.open = moved(rows.open)
		joined.count += rows.count
	}
}
