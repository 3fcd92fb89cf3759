package filterindex

import (
	"bytes"
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/snipdb/snipdb/storage/search/internal/bitset"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Matches are the documents that a selector chooses, and those about which the index is undecided because the filter
// looks into a value that the index doesn't contain (snippet.Term). Matches belong to one goroutine.
type Matches struct {
	s        *Snapshot
	selector *snippet.Selector
	// inScope is the number of documents with the selector's ids and owners.
	inScope int
	// set has all of these documents or, if it is nil, rows has them. undecided is a subset. Both are ascending.
	set             bitmap
	rows, undecided []uint32
	documents       int
	// evaluated is the filter that has led to set.
	evaluated *predicate
}

// list turns the set into a list of rows, and returns that.
func (m *Matches) list() []uint32 {
	if m.set != nil {
		m.rows = slices.AppendSeq(make([]uint32, 0, m.documents), m.set.all)
		m.Close()
	}
	return m.rows
}

// asSet turns the list of rows into a set, and returns that.
func (m *Matches) asSet() bitmap {
	if m.set == nil {
		m.set = m.s.newSet()
		for _, row := range m.rows {
			m.set.add(row)
		}
		m.rows = nil
	}
	return m.set
}

// from returns the rows from first on, in ascending order.
func (m *Matches) from(first uint32) (rows []uint32) {
	if m.set == nil {
		return m.rows[len(below(m.rows, first)):]
	}
	for offset := range m.set[first/64:].all {
		if row := first&^63 + offset; row >= first {
			rows = append(rows, row)
		}
	}
	return rows
}

func (m *Matches) deleteFunc(del func(row uint32) bool) {
	if m.set == nil {
		m.rows = slices.DeleteFunc(m.rows, del)
		m.documents = len(m.rows)
	}
	for row := range m.set.all { // a nil set yields nothing
		if del(row) {
			m.set.remove(row)
			m.documents--
		}
	}
}

// Close lets other queries use the memory of the Matches. Calling it is optional.
func (m *Matches) Close() {
	m.set.free()
	m.set = nil
}

// Len returns the number of documents, including the undecided ones.
func (m *Matches) Len() int { return m.documents }

// Undecided returns the number of undecided documents.
func (m *Matches) Undecided() int { return len(m.undecided) }

// Decide calls matches with the id of each undecided document, and keeps those for which it returns true. After an
// error, the Matches must not be used.
func (m *Matches) Decide(matches func(id string) (bool, error)) error {
	var rejected []uint32
	for _, row := range m.undecided {
		ok, err := matches(string(m.s.id(row)))
		if err != nil {
			return err
		}
		if !ok {
			rejected = append(rejected, row)
		}
	}
	m.undecided = nil
	if len(rejected) > 0 {
		m.deleteFunc(func(row uint32) bool {
			_, found := slices.BinarySearch(rejected, row)
			return found
		})
	}
	return nil
}

// maxSpacing is the mean distance between snippet numbers up to which they go into a bitset. Clearing and scanning 512
// bits costs less than sorting one number.
const maxSpacing = 512

// Snippets returns the snippet numbers of the documents: in a bitset if they are dense enough, otherwise in a sorted
// slice, which is not nil even if it is empty. The other result is nil.
func (m *Matches) Snippets() (sorted []uint64, set *bitset.Set) {
	s := m.s
	// A first estimate costs nothing: one snippet for each document, spread over all numbers of the collection.
	count := uint64(m.documents)
	low, high := s.firstSnippet, s.endSnippet
	if (high-low)/maxSpacing >= count {
		// The documents are few, but they may have many snippets, or adjacent ones. So measure exactly.
		count = 0
		low, high = math.MaxUint64, 0
		for run := range m.spans {
			count += run.count()
			low = min(low, run.first())
			high = max(high, run.end())
		}
	} else if m.set != nil {
		return nil, m.denseSnippets()
	}
	if count == 0 || (high-low)/maxSpacing >= count {
		sorted = make([]uint64, 0, count)
		for run := range m.spans {
			for number := run.first(); number < run.end(); number++ {
				sorted = append(sorted, number)
			}
		}
		slices.Sort(sorted)
		return sorted, nil
	}
	base := low &^ 63
	snippets := newBitmap(high - base)
	for _, row := range m.rows {
		snippets.flip(s.spansOfRow(row), base)
	}
	return nil, bitset.FromWords(base, snippets)
}

// denseSnippets returns the snippets of m.set. It begins with what the bitmaps of the frequent values give, and
// inverts the snippets of each row about which these are wrong (D2).
func (m *Matches) denseSnippets() *bitset.Set {
	guess, newest := m.s.x.guess(m.evaluated, m.documents)
	defer guess.rows.free()
	wrong := guess.rows
	if wrong.xor(m.set) > m.documents {
		// Correcting the guess would take more steps than starting from nothing.
		wrong = m.set
		clear(guess.snippets)
	}
	base := newest.snippetBase()
	for row := range wrong.all {
		if run := newest.snippets[row]; run.count() == 1 { // this loop is most of the cost of a broad range
			guess.snippets[(run.first()-base)/64] ^= 1 << (run.first() % 64)
		} else {
			guess.snippets.flip(newest.spansOfRow(row), base)
		}
	}
	return bitset.FromWords(base, guess.snippets)
}

// spans yields the snippets of all rows.
func (m *Matches) spans(yield func(span) bool) {
	for _, row := range m.list() {
		for _, run := range m.s.spansOfRow(row) {
			if !yield(run) {
				return
			}
		}
	}
}

// Page returns the ids of the first limit documents in an order, including undecided ones. If after is not nil, the
// page begins after that document, of which only the id, the times and the first ordinal are used. Documents that tie
// with the last one are included beyond the limit.
func (m *Matches) Page(order snippet.Order, after *snippet.Document, limit int) []string {
	s := m.s
	keyOf := func(row uint32) sortKey { return sortKey{id: s.id(row), row: row} }
	var start sortKey
	switch order {
	case snippet.ByCreated, snippet.ByCreatedDesc:
		keyOf = func(row uint32) sortKey { return sortKey{ms: s.created[row], ordinal: s.ordinals[row], row: row} }
		if after != nil {
			start = sortKey{ms: after.CreatedMs, ordinal: after.FirstOrdinal()}
		}
	case snippet.ByUpdated, snippet.ByUpdatedDesc:
		keyOf = func(row uint32) sortKey { return sortKey{ms: s.updated[row], ordinal: s.ordinals[row], row: row} }
		if after != nil {
			start = sortKey{ms: after.UpdatedMs, ordinal: after.FirstOrdinal()}
		}
	default:
		if after != nil {
			start = sortKey{id: []byte(after.ID)}
		}
	}
	compare := sortKey.compare
	rows := slices.All(m.list())
	if order[0] == '-' {
		compare = func(a, b sortKey) int { return b.compare(a) }
		// Rows are roughly in the order of all three keys. Reading the best first rejects most others at once.
		rows = slices.Backward(m.rows)
	}
	// best collects candidates, and is cut back to the first limit whenever it has twice as many.
	var best []sortKey
	full := false
	cut := func() {
		slices.SortFunc(best, compare)
		end := min(len(best), limit)
		for end < len(best) && compare(best[end], best[end-1]) == 0 {
			end++
		}
		best = best[:end]
	}
	for _, row := range rows {
		key := keyOf(row)
		if after != nil && compare(key, start) <= 0 { // it was on an earlier page
			continue
		}
		if full && compare(key, best[limit-1]) > 0 { // a whole page of better ones is known
			continue
		}
		best = append(best, key)
		if len(best) >= 2*limit {
			cut()
			full = true
		}
	}
	cut()
	ids := make([]string, len(best))
	for i := range ids {
		ids[i] = string(s.id(best[i].row))
	}
	return ids
}

// sortKey is the place of a row in a listing: either its id, or a time and its first ordinal.
type sortKey struct {
	id      []byte
	ms      int64
	ordinal uint64
	row     uint32
}

func (a sortKey) compare(b sortKey) int {
	if a.ms != b.ms {
		return cmp.Compare(a.ms, b.ms)
	}
	if a.ordinal != b.ordinal {
		return cmp.Compare(a.ordinal, b.ordinal)
	}
	return bytes.Compare(a.id, b.id)
}

// Count counts the documents, none of which is undecided, and groups them by a field unless that is empty. It leaves
// out the documents whose values the index doesn't contain, and returns their ids. It stops early if there are more
// than maxUnknown of these, or too many groups. The error is that of ctx.
func (m *Matches) Count(ctx context.Context, field string, partition *snippet.Partition, maxUnknown int) (
	count *snippet.Count, unknown []string, err error,
) {
	s := m.s
	name, indexed := snippet.TermField(field)
	f, exists := s.field(name)
	bulky := s.bulkyTerms(name)
	groupOf := func(t uint32) (*snippet.Group, bool) { return count.GroupOf(s.value(t)) }
	if field == snippet.GroupByOwner {
		f.id = ownerField
		exists = true
		bulky = nil
		groupOf = func(t uint32) (*snippet.Group, bool) {
			owner, _, _ := snippet.CutOwner(s.value(t))
			return count.GroupOfOwner(owner), true
		}
	}
	// A field may be in documents although the index doesn't know it, if its path is too long or in a bulky value.
	inNoDocument := indexed && !exists && len(bulky) == 0
	if field == "" || inNoDocument {
		return &snippet.Count{Documents: m.Len()}, nil, nil
	}
	count = &snippet.Count{Partition: partition}
	groups := map[uint32]*snippet.Group{} // by term
	var ofRow []*snippet.Group
	rows := m.list()
	for i := 0; i < len(rows) && len(unknown) <= maxUnknown && !count.TooManyGroups(); i++ {
		if i%checkEvery == 0 && ctx.Err() != nil {
			return nil, nil, ctx.Err()
		}
		// The row's groups are collected first, because one unknown value makes the caller count the whole document.
		known := indexed
		ofRow = ofRow[:0]
		for _, t := range s.termsOf(rows[i])[1:] {
			known = known && !slices.Contains(bulky, t)
			if !known || s.terms[t].field != f.id {
				continue
			}
			g, seen := groups[t]
			if !seen {
				g, known = groupOf(t)
				if g != nil { // don't cache the terms of other partitions, or the map would have no bound
					groups[t] = g
				}
			}
			if g != nil {
				ofRow = append(ofRow, g)
			}
		}
		if !known {
			unknown = append(unknown, string(s.id(rows[i])))
			continue
		}
		count.Documents++
		for _, g := range ofRow {
			count.Increment(g)
		}
	}
	return count, unknown, nil
}

// CountOwners offers each owner to largest, with the number of its documents, none of which is undecided. The error is
// that of ctx.
func (m *Matches) CountOwners(ctx context.Context, largest *snippet.LargestOwners) error {
	s := m.s
	set := m.asSet()
	var owners []uint32
	for first := 0; first < len(s.terms) && ctx.Err() == nil; first += checkEvery {
		owners = owners[:0]
		for t := first; t < min(first+checkEvery, len(s.terms)); t++ {
			if s.terms[t].field == ownerField {
				owners = append(owners, uint32(t))
			}
		}
		s.eachList(owners, func(t uint32, rows []uint32) {
			documents := 0
			for _, row := range rows {
				if set.has(row) {
					documents++
				}
			}
			owner, _, _ := snippet.CutOwner(s.value(t))
			largest.Add(owner, documents)
		})
	}
	return ctx.Err()
}
