package text

import (
	"cmp"
	"encoding/binary"
	"math/bits"
	"slices"
	"strings"
)

// Each calls fn for each term, in order, with its postings grouped by owner. Nothing may be added to the delta
// afterwards. fn must not keep the groups.
func (d *Delta) Each(fn func(term string, groups []Group) error) error {
	g := d.newGrouper()
	for _, term := range d.sortedTerms() {
		w := &d.terms[term.index]
		if err := fn(w.text, g.group(w.entries)); err != nil {
			return err
		}
	}
	return nil
}

// abbreviatedTerm is an index into Delta.terms with an abbreviated key: the term's first eight bytes, which decide most
// comparisons without a read of the term.
type abbreviatedTerm struct {
	prefix uint64
	index  int
}

func (d *Delta) sortedTerms() []abbreviatedTerm {
	list := make([]abbreviatedTerm, len(d.terms))
	for i := range list {
		var prefix [8]byte
		copy(prefix[:], d.terms[i].text)
		list[i] = abbreviatedTerm{binary.BigEndian.Uint64(prefix[:]), i}
	}
	slices.SortFunc(list, func(a, b abbreviatedTerm) int {
		if a.prefix != b.prefix {
			return cmp.Compare(a.prefix, b.prefix)
		}
		return strings.Compare(d.terms[a.index].text, d.terms[b.index].text)
	})
	return list
}

// grouper groups the posting lists of a delta by owner. It sorts all snippets by owner once, and calls a snippet's
// position in that order its rank. Each posting list then only has to be sorted by rank. Ranks are distinct, so a
// bitmap sort does that: set a bit for each rank, and read the bits in order.
type grouper struct {
	first  uint64   // a copy of Delta.First
	ranks  []uint32 // parallel to Delta.snippets
	ranked []rankedSnippet
	// marked has a bit for each rank. summary has a bit for each word of marked, which is set if that word isn't 0, so
	// that sorting a short list needn't scan all of marked. Both are all zero between calls.
	marked, summary []uint64
	postings        []Posting
	groups          []Group
}

type rankedSnippet struct {
	snippet
	entry // entry.count is how often the current term occurs in the snippet
}

func (d *Delta) newGrouper() *grouper {
	g := &grouper{first: d.First, ranks: make([]uint32, len(d.snippets))}
	var order []uint64 // omits numbers without a snippet, of which there may be millions
	for _, at := range d.added {
		order = append(order, uint64(d.snippets[at].owner)<<32|uint64(at))
	}
	slices.Sort(order)
	g.ranked = make([]rankedSnippet, len(order))
	for rank, key := range order {
		at := uint32(key)
		g.ranks[at] = uint32(rank)
		g.ranked[rank] = rankedSnippet{d.snippets[at], entry{at: at}}
	}
	g.marked = make([]uint64, len(order)/64+1)
	g.summary = make([]uint64, len(g.marked)/64+1)
	g.postings = make([]Posting, len(order))
	return g
}

// group returns the groups of a posting list. They are valid until the next call.
func (g *grouper) group(entries []entry) []Group {
	for _, e := range entries {
		rank := g.ranks[e.at]
		g.ranked[rank].count = e.count
		g.marked[rank/64] |= 1 << (rank % 64)
		g.summary[rank/64/64] |= 1 << (rank / 64 % 64)
	}
	groups := g.groups[:0]
	var owner uint32
	var from, to int // g.postings[from:to] are the current owner's postings so far
	for i, words := range g.summary {
		for ; words != 0; words &= words - 1 {
			word := 64*i + bits.TrailingZeros64(words)
			for ranks := g.marked[word]; ranks != 0; ranks &= ranks - 1 {
				s := &g.ranked[64*word+bits.TrailingZeros64(ranks)]
				if s.owner != owner && from < to {
					groups = append(groups, Group{Owner: owner, Postings: g.postings[from:to]})
					from = to
				}
				owner = s.owner
				g.postings[to] = Posting{Number: g.first + uint64(s.at), Count: s.count, Length: s.length}
				to++
			}
			g.marked[word] = 0
		}
	}
	clear(g.summary)
	if from < to {
		groups = append(groups, Group{Owner: owner, Postings: g.postings[from:to]})
	}
	g.groups = groups
	return groups
}
