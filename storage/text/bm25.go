package text

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"

	"github.com/snipdb/snipdb/storage/internal/bitset"
)

// The constants of BM25.
const (
	k1 = 1.2
	b  = 0.75
)

// The limits of a phrase or a prefix. They only count the snippets of the searched owners, so that
// the error reveals nothing about others.
const (
	maxGathered   = 1 << 20 // snippets with the phrase or prefix, which are held in memory
	maxPhraseRead = 100_000 // texts to read, because they have all words of the phrase
	likelyPhrases = 20_000  // texts that are read if there are more
	maxPrefix     = 10_000  // words with the prefix
)

// TooBroadError means that a clause exceeds a limit.
type TooBroadError struct{ Reason string }

func (e *TooBroadError) Error() string { return e.Reason }

// Part is a delta or a segment, limited to some owners. It may still have removed snippets.
type Part interface {
	// Numbers returns the range of its snippets' numbers, [from, to).
	Numbers() (from, to uint64)
	// Postings returns the postings of a word. They are shared with other searches, or made in memory.
	Postings(word string, memory *Arena) (PostingList, error)
	// WordsWith returns the words with a prefix.
	TermsWithPrefix(prefix string) ([]string, error)
}

// Index is the index at a position, limited to some owners.
type Index struct {
	Analyzer   *Analyzer
	Parts      []Part
	Tombstones *Tombstones
	Position   uint64
	// Snippets and Words are the numbers of these owners' snippets and words.
	Snippets, Tokens uint64
	// All, if not nil, are the counts of all indexes that are searched together, which include this one. Scores follow
	// from them.
	Global *Counts
	// Text reads the text of a snippet.
	Text func(number uint64) (string, error)
	// Sketch, if not nil, returns the sketch that a text is in, or nil.
	Signatures func(number uint64) *PhraseSignatures
	// Title reads the title of its document. It is nil if the index has no titles.
	Title func(number uint64) (string, error)
	// Only and Filter, if not nil, limit the hits to some snippets. Other snippets are skipped before they are scored.
	// Only is a sorted list, for small or sparse sets. If both are set, a hit must be in both. Neither changes the BM25
	// statistics, so a snippet has the same score with and without a filter.
	Only   []uint64
	Filter *bitset.Set
	// AlwaysScored are the sorted numbers of snippets that are reported however low their score is, provided that they
	// match the query and pass the filter.
	AlwaysScored []uint64
	// Partial is set by Search: it has looked for a phrase of common words only where that is likeliest.
	Partial bool
	// Highest is set by Search: the score of a snippet that has each word of the query any number of times, in one form.
	Highest float64
}

// Hit is a found snippet.
type Hit struct {
	Number uint64
	Score  float64
}

// Search finds the snippets that match the query, and calls fn with them in any order. fn returns the
// score below which it needs no more hits, so that Search can skip most of them. The score is the sum
// over the query's clauses of
//
//	idf · f · (k1 + 1) / (f + k1 · (1 − b + b · length/average))
//
// halved for function words, where f is how often the clause is in the snippet and its title, idf is ln(1 + (N − n + 0.5)/(n + 0.5)), N is
// the number of snippets, and n the number of those with the clause. The order of the additions
// doesn't depend on the parts, so every node computes exactly the same scores. fn must not keep the
// hits. Errors include *TooBroadError.
func (ix *Index) Search(ctx context.Context, q *Query, fn func([]Hit) (floor float64)) error {
	s := ix.begin(ctx)
	defer s.end()
	return s.run(q, fn)
}

func (s *search) run(q *Query, fn func([]Hit) (floor float64)) error {
	s.Highest = 0
	for _, c := range q.Clauses {
		terms, highest, err := s.alternatives(c)
		if err != nil {
			return err
		}
		s.Highest += highest
		for _, t := range terms {
			if t.docFreq > 0 || t.Must {
				s.terms = append(s.terms, t)
			}
		}
	}
	s.dropLightestTerms()
	// Start with the rarest required clause, because snippets without it can be skipped. This is
	// also the order of the additions, so it must only depend on the state.
	slices.SortStableFunc(s.terms, func(a, b term) int { return cmp.Compare(a.order(), b.order()) })
	for i := range s.terms {
		if !s.terms[i].Not {
			s.byWeight = append(s.byWeight, &s.terms[i])
		}
	}
	if len(s.byWeight) == 0 {
		return nil
	}
	slices.SortFunc(s.byWeight, func(a, b *term) int { return cmp.Compare(a.weight, b.weight) })
	// The last parts are the smallest. They raise the floor for the others.
	for i, part := range slices.Backward(s.Parts) {
		if err := s.rank(i, part, fn); err != nil {
			return err
		}
	}
	return nil
}

// search is one call of Search or Count.
type search struct {
	*Index
	ctx context.Context
	// snippets is how many there are, and average how many words they have.
	snippets, average float64
	// removed has the removed snippets of each part, by page (Removed.In).
	removed [][]uint64
	terms   []term
	// byWeight are the terms that snippets may have, the lightest first.
	byWeight []*term
	// floor is the score below which hits aren't needed.
	floor float64
	// phraseTexts is how many texts were read to find phrases.
	phraseTexts int
	// memory has lists that belong to the search, and comes from the pool. keeps is how many postings it may have when
	// the ranking begins.
	arena   *Arena
	maxKept int
}

func (ix *Index) begin(ctx context.Context) *search {
	s := &search{Index: ix, ctx: ctx, average: 1, floor: math.Inf(-1), arena: arenas.Get().(*Arena), maxKept: maxKept}
	for _, part := range ix.Parts {
		from, to := part.Numbers()
		s.removed = append(s.removed,
			ix.Tombstones.Bitmap(from/blockSize*blockSize, (to+blockSize-1)/blockSize*blockSize, ix.Position))
	}
	snippets, words := ix.Snippets, ix.Tokens
	if ix.Global != nil {
		snippets, words = ix.Global.Snippets, ix.Global.Tokens
	}
	s.snippets = float64(snippets)
	if snippets > 0 && words > 0 {
		s.average = float64(words) / s.snippets
	}
	return s
}

func (s *search) end() {
	s.arena.truncate(listSize{})
	if cap(s.arena.made.postings) <= maxKept && cap(s.arena.Scratch) <= maxKept/4 {
		arenas.Put(s.arena)
	}
}

// maxRanked is how many words of a query count. A page of text has more.
const maxRanked = 128

// shorten drops the words that say least.
func (s *search) dropLightestTerms() {
	if len(s.terms) <= maxRanked {
		return
	}
	weights := make([]float64, len(s.terms))
	for i := range s.terms {
		weights[i] = s.terms[i].weight
	}
	slices.Sort(weights)
	least, left := weights[len(weights)-maxRanked], maxRanked
	s.terms = slices.DeleteFunc(s.terms, func(t term) bool {
		if t.operator() {
			return false
		}
		if t.weight >= least {
			left--
		}
		return t.weight < least || left < 0
	})
}

// maxKept is how many postings of its own a search keeps. Each has 4 bytes.
const maxKept = 1 << 22

var arenas = sync.Pool{New: func() any { return new(Arena) }}

// term is a clause with its postings.
type term struct {
	Clause
	docFreq int // the number of snippets that have it
	// weight is what it adds to a score at most.
	weight float64
	// parts has the postings of each part.
	parts []partPostings

	// list has those of the part that is ranked, or of some of its pages, and next is the index of the next page in it.
	list PostingList
	next int
	// postings are those of the page that is ranked, and values what each of their kinds adds to a score: at most most.
	postings []packed
	values   []float64
	most     float64
}

// turn is the sort key for the order in which terms are ranked.
func (t *term) order() int {
	if t.Must {
		return t.docFreq
	}
	return math.MaxInt
}

type partPostings struct {
	PostingList
	// again is how many there are, if these were too many to keep. Then they must be read again.
	again int
}

// alternatives returns the term of a clause, with others for texts that have its word in another form, and the highest
// score that one form can have.
func (s *search) alternatives(c Clause) (terms []term, highest float64, err error) {
	t, err := s.term(c)
	terms = []term{t}
	if c.Not || c.OverridesNot {
		return terms, 0, err
	}
	if err != nil || c.operator() || c.StopWord {
		return terms, t.weight, err
	}
	form := func(word string) (term, error) {
		other := c
		other.Terms, other.Unaccented = []string{word}, nil
		return s.term(other)
	}
	// People type accents or not. A text with the accents has both words, so they share the weight.
	for _, bare := range c.Unaccented {
		also, err := form(bare)
		if err != nil {
			return nil, 0, err
		}
		if t.docFreq > 0 && also.docFreq > t.docFreq {
			terms = append(terms, also)
		}
	}
	highest = t.weight
	for i := range terms {
		terms[i].weight /= float64(len(terms))
	}
	if c.Inflection == "" {
		return terms, highest, nil
	}
	// Singular and plural are one word, which is as rare as both together.
	also, err := form(c.Inflection)
	if err != nil || also.docFreq == 0 {
		return terms, highest, err
	}
	s.weigh(&also, also.docFreq+t.docFreq)
	if t.docFreq == 0 {
		return []term{also}, also.weight, nil
	}
	for i := range terms {
		terms[i].weight *= also.weight / highest
	}
	highest = also.weight
	also.weight *= inflectionWeight
	return append(terms, also), highest, nil
}

// otherNumberShare is how much the plural counts if the question has the singular, and the reverse. Between 0.5 and
// 0.75 there is little difference.
const inflectionWeight = 0.5

func (s *search) term(c Clause) (term, error) {
	t := term{Clause: c, parts: make([]partPostings, len(s.Parts))}
	var gathered []Posting
	var err error
	switch {
	case len(c.Terms) > 1:
		gathered, err = s.phrase(c)
	case c.Prefix:
		gathered, err = s.prefix(c.Terms[0], c.Unaccented)
		if _, broad := errors.AsType[*TooBroadError](err); broad && !c.Must && !c.Not {
			t.Prefix = false // it is too short for a prefix, but may be a word
			return s.word(t)
		}
	default:
		return s.word(t)
	}
	for i, part := range s.Parts {
		from, to := part.Numbers()
		first, _ := slices.BinarySearchFunc(gathered, from, byNumber)
		end, _ := slices.BinarySearchFunc(gathered, max(from, to), byNumber)
		t.parts[i].PostingList = s.arena.List(gathered[first:end])
	}
	s.weigh(&t, s.globalDocFreq(&t, len(gathered)))
	return t, err
}

func byNumber(p Posting, number uint64) int { return cmp.Compare(p.Number, number) }

// weigh sets the weight of a term that is in n snippets.
func (s *search) weigh(t *term, n int) {
	count := min(float64(n), s.snippets) // those with two forms of a word were counted twice
	idf := math.Log(1 + (s.snippets-count+0.5)/(count+0.5))
	t.docFreq, t.weight = n, idf*(k1+1)*float64(t.Times)
	if t.StopWord {
		t.weight *= stopWordWeight
	}
}

// word reads the postings of a single word.
func (s *search) word(t term) (term, error) {
	n := 0
	for i, part := range s.Parts {
		before := s.arena.size()
		list, err := s.read(part, t.Terms[0])
		if err != nil {
			return t, err
		}
		n += s.count(i, &list)
		if s.arena.size().postings > s.maxKept {
			t.parts[i] = partPostings{again: list.Len()}
			s.arena.truncate(before)
			continue
		}
		t.parts[i] = partPostings{PostingList: list}
	}
	if n = s.globalDocFreq(&t, n); n == 0 && len(t.Unaccented) > 0 {
		t.Terms, t.Unaccented = t.Unaccented[:1], t.Unaccented[1:]
		return s.word(t)
	}
	s.weigh(&t, n)
	return t, nil
}

// read returns the postings of a word in a part. They may be in s.memory.
func (s *search) read(part Part, word string) (PostingList, error) {
	if err := s.ctx.Err(); err != nil {
		return PostingList{}, err
	}
	return part.Postings(word, s.arena)
}

// count returns how many snippets of a list aren't removed.
func (s *search) count(part int, list *PostingList) int {
	removed := s.removed[part]
	if removed == nil {
		return list.Len()
	}
	from, _ := s.Parts[part].Numbers()
	gone := uint64(0)
	for i := range list.blocks {
		set := removed[(list.blocks[i].number-from/blockSize)*(blockSize/64):][:blockSize/64]
		postings, _ := list.block(i)
		for _, p := range postings {
			gone += set[p.at/64%(blockSize/64)] >> (p.at % 64) & 1
		}
	}
	return list.Len() - int(gone)
}

// left drops the postings of removed snippets from a list.
func (s *search) withoutDeleted(list []Posting) []Posting {
	return slices.DeleteFunc(list, func(p Posting) bool { return s.Tombstones.Has(p.Number, s.Position) })
}

// prefix returns the postings for all words with a prefix, and for some others, together.
func (s *search) prefix(prefix string, others []string) ([]Posting, error) {
	var all []Posting
	had := map[string]struct{}{}
	for _, part := range s.Parts {
		words, err := part.TermsWithPrefix(prefix)
		if err != nil {
			return nil, err
		}
		for _, word := range others {
			if !strings.HasPrefix(word, prefix) {
				words = append(words, word)
			}
		}
		for _, word := range words {
			memory, before := s.arena.size(), len(all)
			list, err := s.read(part, word)
			if err != nil {
				return nil, err
			}
			all = list.appendTo(all)
			all = all[:before+len(s.withoutDeleted(all[before:]))]
			s.arena.truncate(memory)
			if len(all) == before {
				continue
			}
			if had[word] = struct{}{}; len(had) > maxPrefix {
				return nil, &TooBroadError{fmt.Sprintf("more than %d words begin with %q: give more letters",
					maxPrefix, prefix)}
			}
			if len(all) > maxGathered {
				return nil, &TooBroadError{fmt.Sprintf(
					"words that begin with %q are in too many snippets: give more letters", prefix)}
			}
		}
	}
	slices.SortFunc(all, compare)
	merged := all[:0]
	for _, p := range all {
		if n := len(merged); n > 0 && merged[n-1].Number == p.Number {
			merged[n-1].Count += p.Count
		} else {
			merged = append(merged, p)
		}
	}
	return merged, nil
}
