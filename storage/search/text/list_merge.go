package text

import (
	"cmp"
	"slices"
)

// Merge returns the union of two lists that have no snippet in common. It is for a long list and a short one: it copies
// the long list's postings in runs, without looking at each, and shares or extends its dense blocks.
func (m *Arena) Merge(long, short PostingList) PostingList {
	if long.Len() < short.Len() {
		long, short = short, long
	}
	if short.Len() == 0 {
		return long
	}
	l := &m.made
	before := m.size()
	l.postings = slices.Grow(l.postings, long.Len()+short.Len())
	for i, j := 0, 0; i < len(long.blocks) || j < len(short.blocks); {
		// Each round takes the lowest block that is left, from one list or from both.
		number := min(long.blockNumber(i), short.blockNumber(j))
		var a, b blockPostings
		if long.blockNumber(i) == number {
			a = long.block(i)
			i++
		}
		if short.blockNumber(j) == number {
			b = short.block(j)
			j++
		}
		start := m.size()
		l.impacts = append(append(l.impacts, a.impacts...), b.impacts...)
		l.postings = appendMerged(l.postings, a.postings, b.postings, uint16(len(a.impacts)))
		next := block{number, uint32(start.postings - before.postings), uint32(start.impacts - before.impacts), a.dense}
		if a.dense != nil && len(b.postings) > 0 {
			next.dense = a.dense.with(b.postings, b.impacts)
		} else if a.dense == nil && len(l.postings)-start.postings >= densePostings {
			next.dense = newDenseBlock(l.postings[start.postings:], l.impacts[start.impacts:])
		}
		l.blocks = append(l.blocks, next)
	}
	return m.since(before)
}

// blockNumber returns the number of the list's i-th block, or the highest possible number if there is no such block.
func (l *PostingList) blockNumber(i int) uint64 {
	if i == len(l.blocks) {
		return ^uint64(0)
	}
	return l.blocks[i].number
}

// appendMerged appends the postings that two lists have in one block. The impacts of b begin at the index firstImpact.
func appendMerged(dst, a, b []packed, firstImpact uint16) []packed {
	for _, p := range b {
		n, _ := slices.BinarySearchFunc(a, p.at, func(q packed, at uint16) int { return cmp.Compare(q.at, at) })
		dst = append(append(dst, a[:n]...), packed{p.at, firstImpact + p.impact})
		a = a[n:]
	}
	return append(dst, a...)
}
