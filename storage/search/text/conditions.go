package text

import (
	"context"
	"slices"
)

// Conditions say which snippets satisfy the required and excluded clauses of a query. A hybrid search applies them to
// the vectors.
type Conditions struct {
	required blockSet // nil if the query requires nothing
	excluded blockSet
}

// HasConditions reports whether the query requires or excludes anything.
func (q *Query) HasConditions() bool {
	return slices.ContainsFunc(q.Clauses, func(c Clause) bool { return c.Must || c.Not })
}

// Conditions evaluates the required and excluded clauses as ranker.matches does, but for all snippets. It ignores Only
// and Filter. Errors include *TooBroadError.
func (ix *Index) Conditions(ctx context.Context, q *Query) (*Conditions, error) {
	s := ix.begin(ctx)
	defer s.end()
	found := &Conditions{excluded: blockSet{}}
	spared := blockSet{}
	for _, c := range q.Clauses {
		var err error
		switch {
		case c.Must:
			earlier := found.required
			found.required = blockSet{}
			hasEarlier := func(number uint64) bool { return earlier == nil || earlier.has(number) }
			err = s.addMatches(found.required, c, hasEarlier)
		case c.Not:
			err = s.addMatches(found.excluded, c, func(number uint64) bool { return !spared.has(number) })
		case c.OverridesNot:
			err = s.addMatches(spared, c, func(uint64) bool { return true })
		}
		if err != nil {
			return nil, err
		}
	}
	return found, nil
}

// addMatches adds to a set the snippets that match a clause and for which keeps is true.
func (s *search) addMatches(set blockSet, c Clause, keeps func(number uint64) bool) error {
	defer s.arena.truncate(s.arena.size())
	t, err := s.term(c)
	if err != nil {
		return err
	}
	for i, part := range t.parts {
		before := s.arena.size()
		list := part.PostingList
		if part.dropped > 0 {
			if list, err = s.read(s.Parts[i], t.Terms[0]); err != nil {
				return err
			}
		}
		for number := range list.numbers() {
			if keeps(number) {
				set.add(number)
			}
		}
		s.arena.truncate(before)
	}
	return nil
}

// Hold reports whether a snippet of the searched owners satisfies the conditions.
func (c *Conditions) Hold(number uint64) bool { return c.Word(number)>>(number%64)&1 == 1 }

// Word is Hold for the 64 snippets whose numbers differ from number only in the last six bits, lowest bit first.
func (c *Conditions) Word(number uint64) uint64 {
	if c.required == nil {
		return ^c.excluded.word(number)
	}
	return c.required.word(number) &^ c.excluded.word(number)
}

// blockSet is a sparse bitset of snippet numbers, so that a small owner doesn't pay for the size of the collection.
type blockSet map[uint64]*blockBitmap

func (s blockSet) add(number uint64) {
	block := s[number/blockSize]
	if block == nil {
		block = new(blockBitmap)
		s[number/blockSize] = block
	}
	block[number%blockSize/64] |= 1 << (number % 64)
}

func (s blockSet) word(number uint64) uint64 {
	if block := s[number/blockSize]; block != nil {
		return block[number%blockSize/64]
	}
	return 0
}

func (s blockSet) has(number uint64) bool { return s.word(number)>>(number%64)&1 == 1 }
