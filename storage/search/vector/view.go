package vector

import (
	"iter"
	"math/bits"
	"sort"
	"sync/atomic"

	"github.com/snipdb/snipdb/storage/snippet"
)

// lookupTable finds the newest row of a snippet by its number. It is a hash table with open addressing, whose length
// is a power of two. A slot has a Row plus one, or 0 if it is free. The keys are in the chunks.
type lookupTable []atomic.Uint32

// lookupBytesPerRow is the most memory that the table needs for a row: it is one to two thirds full.
const lookupBytesPerRow = 3 * 4

// lookupRun is how many consecutive numbers get consecutive slots, so that they share a cache line.
const lookupRun = 16

// home returns the first slot that a number may have.
func (t lookupTable) home(number uint64) uint64 {
	const golden = 0x9e3779b97f4a7c15 // the product's high bits depend on all bits
	mask := uint64(len(t) - 1)
	return (number/lookupRun*golden>>bits.LeadingZeros64(mask) + number%lookupRun) & mask
}

// find returns the slot that a number has or would get, and its row or noRow. chunks may be out of date.
func (t lookupTable) find(s *Set, chunks []*Chunk, number uint64) (slot uint64, row Row) {
	if len(t) == 0 {
		return 0, noRow
	}
	for slot = t.home(number); ; slot = (slot + lookupRun + 1) & uint64(len(t)-1) { // an odd step reaches all slots
		row = Row(t[slot].Load() - 1) // a free slot wraps around to noRow
		if row == noRow {
			return slot, noRow
		}
		chunk, i := row.Split()
		if chunk >= len(chunks) { // the writer has added a chunk since the caller got its list
			chunks = s.Chunks()
		}
		if chunks[chunk].numbers[i] == number {
			return slot, row
		}
	}
}

// BuildLookup concludes the loading of a set, by building the table that finds rows by snippet number.
func (s *Set) BuildLookup() {
	table := make(lookupTable, 1<<bits.Len(uint(s.rows+s.rows/2+1)))
	chunks := s.Chunks()
	s.deleted = 0
	for chunk, c := range chunks {
		for i := range c.Len() {
			deleted := c.states[i].deleted.Load()
			if deleted != never {
				s.deleted++
				c.hasDeleted.Store(true)
			}
			if deleted > 0 { // 0 is a row from the spill file that wasn't claimed, which no view sees
				slot, _ := table.find(s, chunks, c.numbers[i])
				table[slot].Store(uint32(RowAt(chunk, i)) + 1)
			}
		}
	}
	s.lookup = table
}

// history records a set's recent commits. Each commit makes a new version of the set, and the freshly loaded set is
// version 1. Thanks to the history, a row needs only one 4-byte version instead of the log indexes of its creation and
// deletion. That matters because the memory per row limits how many vectors a node can search.
type history struct {
	commits []commit
	// forgotten counts the old commits that were dropped from the list. oldest is the log index of the last one
	// dropped.
	forgotten uint32
	oldest    uint64
}

type commit struct {
	index uint64
	// firstRow is where the set ended before the commit.
	firstRow Row
}

// keptCommits is the length of the history, so a new view can look back at most this many commits. An existing view
// stays valid however many commits follow.
const keptCommits = 4096

// versionAfter returns the version that the first n of the recent commits lead to.
func (h *history) versionAfter(n int) uint32 { return 1 + h.forgotten + uint32(n) }

// OldestView returns the lowest log index that View may be called with.
func (h *history) OldestView() uint64 { return h.oldest }

// noteCommit records that the set is about to change at a log index, and returns the new version.
func (s *Set) noteCommit(index uint64) uint32 {
	if n := len(s.commits); n == 0 || s.commits[n-1].index != index {
		if n == keptCommits {
			s.oldest = s.commits[0].index
			s.forgotten++
			s.commits = s.commits[1:]
		}
		s.commits = append(s.commits, commit{index, s.end()})
	}
	return s.versionAfter(len(s.commits))
}

// end returns the position just past the set's last row.
func (s *Set) end() Row {
	chunks := s.Chunks()
	if len(chunks) == 0 {
		return 0
	}
	return RowAt(len(chunks)-1, chunks[len(chunks)-1].Len())
}

// Put gives a snippet a vector from a log index on, and deletes its previous one. The log index must not decrease from
// call to call.
func (s *Set) Put(index, number uint64, owner uint32, v snippet.Vector) Row {
	if 3*(s.rows+1) > 2*len(s.lookup) {
		s.BuildLookup() // a larger table; the views keep the one that they have
	}
	slot, previous := s.lookup.find(s, s.Chunks(), number)
	s.deleteRow(s.noteCommit(index), previous)
	row := s.Append(number, owner, v)
	chunk, i := row.Split()
	s.Chunks()[chunk].states[i].previous = previous
	s.lookup[slot].Store(uint32(row) + 1)
	return row
}

// Delete deletes the vector of a snippet from a log index on.
func (s *Set) Delete(index, number uint64) {
	_, row := s.lookup.find(s, s.Chunks(), number)
	s.deleteRow(s.noteCommit(index), row)
}

func (s *Set) deleteRow(version uint32, row Row) {
	if row == noRow {
		return
	}
	chunk, i := row.Split()
	if c := s.Chunks()[chunk]; c.states[i].deleted.CompareAndSwap(never, version) {
		c.hasDeleted.Store(true)
		s.deleted++
	}
}

// View is a set as of one log index. It has exactly the vectors that the database had then, whatever the writer does
// to the set later.
type View struct {
	set     *Set
	index   uint64
	version uint32
	chunks  []*Chunk
	lookup  lookupTable
	// end is the first row that was added after the log index.
	end Row
	// spilled says that some rows were only in the spill file when the view was taken.
	spilled bool
}

// View returns the set as of a log index. The set must have all changes up to that index.
func (s *Set) View(index uint64) View {
	seen := sort.Search(len(s.commits), func(i int) bool { return s.commits[i].index > index })
	v := View{set: s, index: index, version: s.versionAfter(seen), lookup: s.lookup, end: s.end()}
	// Rows are appended in log order, so those that the view doesn't see yet are all at the end.
	if seen < len(s.commits) {
		v.end = s.commits[seen].firstRow
	}
	v.chunks = s.Chunks()[:(v.end+ChunkRows-1)/ChunkRows]
	v.spilled = s.spilled > 0
	return v
}

// sees reports whether a row is visible.
func (v *View) sees(row Row) bool {
	if row >= v.end {
		return false
	}
	c, i := v.at(row)
	return !c.hasDeleted.Load() || c.states[i].deleted.Load() > v.version
}

// at returns the chunk of a row before v.end, and the row's index in it.
func (v *View) at(row Row) (c *Chunk, i int) { return v.chunks[row/ChunkRows], int(row % ChunkRows) }

// number returns the snippet number of a row before v.end.
func (v *View) number(row Row) uint64 { return v.chunks[row/ChunkRows].numbers[row%ChunkRows] }

// find returns the visible row of a snippet, or noRow.
func (v *View) find(number uint64) Row {
	_, row := v.lookup.find(v.set, v.chunks, number)
	// The table has the newest row. If that is newer than the view, follow the chain of the snippet's earlier rows.
	for row != noRow && row >= v.end {
		chunk, i := row.Split()
		row = v.set.Chunks()[chunk].states[i].previous
	}
	if !v.sees(row) {
		return noRow
	}
	return row
}

// findAll sets rows[i] to find(numbers[i]), for up to batchRows numbers. In its first two loops no load waits for an
// earlier iteration, so the CPU overlaps their cache misses.
func (v *View) findAll(numbers []uint64, rows []Row) {
	for i, number := range numbers {
		rows[i] = noRow
		if len(v.lookup) > 0 {
			rows[i] = Row(v.lookup[v.lookup.home(number)].Load() - 1)
		}
	}
	var found [batchRows]uint64
	for i, row := range rows[:len(numbers)] {
		if row < v.end {
			c, at := v.at(row)
			found[i] = c.numbers[at]
		}
	}
	for i, number := range numbers {
		if rows[i] == noRow {
			continue // the first slot is free, so the number isn't in the table
		}
		// The slot may have another number, or a row that the view doesn't see. Only then is the full lookup needed.
		if found[i] != number || !v.sees(rows[i]) {
			rows[i] = v.find(number)
		}
	}
}

// RowsFrom returns an upper bound on the number of rows from a row on.
func (v *View) RowsFrom(row Row) int { return max(int(v.end)-int(row), 0) }

// Span is the consecutive rows [From, To) of one chunk.
type Span struct{ From, To Row }

// spans yields the rows that were added up to the view's log index, beginning with a row.
func (v *View) spans(from Row) iter.Seq[Span] {
	return func(yield func(Span) bool) {
		for chunk, _ := from.Split(); chunk < len(v.chunks); chunk++ {
			span := Span{max(from, RowAt(chunk, 0)), min(v.end, RowAt(chunk, v.chunks[chunk].Len()))}
			if span.From < span.To && !yield(span) {
				return
			}
		}
	}
}

// rows yields the visible rows, starting at from.
func (v *View) rows(from Row) iter.Seq[Row] {
	return func(yield func(Row) bool) {
		for span := range v.spans(from) {
			for row := span.From; row < span.To; row++ {
				if v.sees(row) && !yield(row) {
					return
				}
			}
		}
	}
}
