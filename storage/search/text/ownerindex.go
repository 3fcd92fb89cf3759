package text

import (
	"cmp"
	"math"
	"slices"
	"sync"

	"github.com/snipdb/snipdb/storage/search/internal/lexicon"
)

// OwnerIndex is the in-memory inverted index of all snippets of one small owner, with their vocabulary. It is
// multi-versioned: a deleted snippet stays, with the position of its deletion. One goroutine at a time changes it,
// while others read.
//
// A node may have thousands of them, so unlike a Delta it has no pointers for each term.
type OwnerIndex struct {
	// vocabulary has the terms that are words. It only changes while mu is held, so the holder may read its table.
	vocabulary *Vocabulary

	mu sync.RWMutex
	// others has the remaining terms, such as numbers.
	others termTable
	// The posting list of a term is a linked list in postings, newest first. wordHeads and otherHeads have the index of
	// the first element of each, by the id of the term. Index 0 ends a list.
	wordHeads, otherHeads []uint32
	postings              []linkedPosting
	// snippets are sorted by number.
	snippets []ownedSnippet
}

// linkedPosting is a posting with an index into snippets, and the index of the next posting of its list.
type linkedPosting struct{ snippet, count, next uint32 }

type ownedSnippet struct {
	number uint64
	// deletedAt is the position of the deletion, or MaxUint64.
	deletedAt uint64
	length    uint32
}

// NewOwnerIndex returns an empty index for the terms of an analyzer.
func NewOwnerIndex(analyzer string) *OwnerIndex {
	return &OwnerIndex{vocabulary: NewVocabulary(analyzer), postings: make([]linkedPosting, 1)}
}

// Vocabulary returns the words of the index. The caller must not add any.
func (x *OwnerIndex) Vocabulary() *Vocabulary { return x.vocabulary }

// head returns the head of a term's posting list, or nil if the index doesn't have the term. The caller holds mu.
func (x *OwnerIndex) head(term string) *uint32 {
	table := &x.others
	heads := x.otherHeads
	if lexicon.WordLength(term) > 0 {
		table = &x.vocabulary.words
		heads = x.wordHeads
	}
	if id, found := table.find(term); found {
		return &heads[id]
	}
	return nil
}

// addTerm adds a new term, and returns the head of its empty posting list. The caller holds mu.
func (x *OwnerIndex) addTerm(term string) *uint32 {
	heads := &x.otherHeads
	if lexicon.WordLength(term) > 0 {
		heads = &x.wordHeads
		x.vocabulary.Add(term)
	} else {
		x.others.add(term)
	}
	*heads = append(*heads, 0)
	return &(*heads)[len(*heads)-1]
}

// Add indexes a snippet. The numbers must ascend.
func (x *OwnerIndex) Add(number uint64, tokens Tokens) {
	x.mu.Lock()
	defer x.mu.Unlock()
	at := uint32(len(x.snippets))
	x.snippets = append(x.snippets, ownedSnippet{number, math.MaxUint64, uint32(tokens.Count)})
	tokens.Each(func(token []byte, times uint32) {
		head := x.head(string(token))
		if head == nil {
			head = x.addTerm(string(token))
		}
		// The newest posting is first, so the head is this snippet's if the term has occurred in it before.
		if *head == 0 || x.postings[*head].snippet != at {
			x.postings = append(x.postings, linkedPosting{snippet: at, next: *head})
			*head = uint32(len(x.postings) - 1)
		}
		x.postings[*head].count += times
	})
}

// Delete records that a snippet was deleted at a position.
func (x *OwnerIndex) Delete(number, position uint64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	i, found := slices.BinarySearchFunc(x.snippets, number, func(s ownedSnippet, number uint64) int {
		return cmp.Compare(s.number, number)
	})
	if found {
		x.snippets[i].deletedAt = position
	}
}

// Compact makes the postings of each term adjacent, so that following a list doesn't miss the CPU cache at every step.
// It also frees unused capacity. Call it before any search uses the index.
func (x *OwnerIndex) Compact() {
	x.mu.Lock()
	defer x.mu.Unlock()
	sorted := make([]linkedPosting, 1, len(x.postings))
	for _, heads := range [][]uint32{x.wordHeads, x.otherHeads} {
		for id, at := range heads {
			heads[id] = uint32(len(sorted))
			for ; at != 0; at = x.postings[at].next {
				p := x.postings[at]
				sorted = append(sorted, linkedPosting{p.snippet, p.count, uint32(len(sorted) + 1)})
			}
			sorted[len(sorted)-1].next = 0
		}
	}
	x.postings = sorted
	x.snippets = slices.Clone(x.snippets)
	x.wordHeads = slices.Clone(x.wordHeads)
	x.otherHeads = slices.Clone(x.otherHeads)
	x.others.shrink()
	v := x.vocabulary
	v.words.shrink()
	v.stems = slices.Clone(v.stems)
	v.byStem.links = slices.Clone(v.byStem.links)
}

// Bytes returns the approximate memory of the index.
func (x *OwnerIndex) Bytes() int {
	x.mu.RLock()
	defer x.mu.RUnlock()
	const structs = 1 << 10
	return structs + x.vocabulary.Bytes() + x.others.bytes() + 4*(cap(x.wordHeads)+cap(x.otherHeads)) +
		12*cap(x.postings) + 24*cap(x.snippets)
}

// appendPostings appends the postings of a single term that have numbers below end and aren't deleted at a position,
// sorted by number.
func (x *OwnerIndex) appendPostings(list []Posting, term string, end, position uint64) []Posting {
	x.mu.RLock()
	defer x.mu.RUnlock()
	head := x.head(term)
	if head == nil {
		return list
	}
	n := len(list)
	for at := *head; at != 0; at = x.postings[at].next {
		p := &x.postings[at]
		if s := &x.snippets[p.snippet]; s.number < end && s.deletedAt > position {
			list = append(list, Posting{s.number, p.count, s.length})
		}
	}
	slices.Reverse(list[n:]) // the linked list has the newest first
	return list
}

// ownersPart is a Part with all snippets of some owners.
type ownersPart struct {
	indexes            []*OwnerIndex
	from, to, position uint64
}

// NewOwnersPart returns a Part with the snippets that some indexes have at a position, at which end is the number of
// the next snippet. The part has no deleted snippets.
func NewOwnersPart(indexes []*OwnerIndex, end, position uint64) Part {
	from := end
	var to uint64
	for _, x := range indexes {
		x.mu.RLock()
		if n := len(x.snippets); n > 0 {
			from = min(from, x.snippets[0].number)
			to = max(to, x.snippets[n-1].number+1)
		}
		x.mu.RUnlock()
	}
	// The range is empty if there are no snippets, and leaves out those that later commits have added.
	to = min(max(from, to), end)
	return &ownersPart{indexes, from, to, position}
}

func (p *ownersPart) Numbers() (from, to uint64) { return p.from, p.to }

func (p *ownersPart) Postings(term string, arena *Arena) (PostingList, error) {
	return arena.Read(term, func(list []Posting, term string) ([]Posting, error) {
		n := len(list)
		for _, x := range p.indexes {
			list = x.appendPostings(list, term, p.to, p.position)
		}
		if len(p.indexes) > 1 {
			copy(list[n:], Sorted(list[n:], p.from, p.to))
		}
		return list, nil
	})
}

func (p *ownersPart) TermsWithPrefix(prefix string) (list []string, _ error) {
	for _, x := range p.indexes {
		x.mu.RLock()
		list = x.others.appendWithPrefix(x.vocabulary.words.appendWithPrefix(list, prefix), prefix)
		x.mu.RUnlock()
	}
	slices.Sort(list)
	return slices.Compact(list), nil
}
