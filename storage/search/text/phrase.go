package text

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// phrase returns the postings of a phrase, or of a term with symbols. The index has no positions, so the candidates are
// the snippets that contain all terms of the phrase, and each candidate is verified against its text, unless its phrase
// signature rules it out. If there are too many candidates, only the likeliest are verified.
func (s *search) phrase(c Clause) ([]Posting, error) {
	candidates, err := s.phraseCandidates(c)
	if err != nil {
		return nil, err
	}
	if len(candidates) > maxPhraseRead-s.phraseTexts {
		if len(c.Terms) == 1 {
			// The index has a variant for the word with its symbols, though not for the C++ in C++17.
			s.Partial = true
			return s.withAllTerms([]string{c.spelling()})
		}
		if c.Not {
			// Verifying only some candidates would return hits that have the excluded phrase.
			return nil, &TooBroadError{fmt.Sprintf(
				"%d snippets have all the words of the excluded phrase %q, and a search reads at most %d for its "+
					"phrases: use rarer words",
				len(candidates), c.Terms, maxPhraseRead)}
		}
		s.Partial = true
		candidates = s.likeliest(candidates)
	}
	s.phraseTexts += len(candidates)
	found := candidates[:0]
	pattern := newPattern(c)
	signature := phraseSignature(c.Terms)
	for _, p := range candidates {
		if err := s.ctx.Err(); err != nil {
			return nil, err
		}
		var title string
		var inTitle uint32
		if s.Title != nil && p.Count >= titleBoost { // necessary for a match in the title
			if title, err = s.Title(p.Number); err != nil {
				return nil, err
			}
			inTitle = pattern.count(s.Analyzer, title)
		}
		// A signature covers only the text's whole words, so it can't rule out a match in the title, or a prefix.
		if s.Signatures != nil && inTitle == 0 && !c.Prefix {
			if signatures := s.Signatures(p.Number); signatures != nil && signatures.lacks(p.Number, signature) {
				continue
			}
		}
		content, err := s.Text(p.Number)
		if err != nil {
			return nil, err
		}
		count := pattern.count(s.Analyzer, content) + inTitle*boostOf(title, content)
		if count > 0 {
			p.Count = count
			found = append(found, p)
		}
	}
	return found, nil
}

// phraseCandidates is withAllTerms for a phrase that may end with a prefix.
func (s *search) phraseCandidates(c Clause) ([]Posting, error) {
	if !c.Prefix {
		return s.withAllTerms(c.Terms)
	}
	last := len(c.Terms) - 1
	candidates, err := s.withAllTerms(c.Terms[:last])
	if err != nil || len(candidates) == 0 {
		return nil, err
	}
	withPrefix, err := s.prefix(c.Terms[last], c.Unaccented)
	if _, broad := errors.AsType[*TooBroadError](err); broad {
		return candidates, nil // the other terms may be rare enough
	}
	defer s.arena.truncate(s.arena.size())
	list := s.arena.List(withPrefix)
	return list.intersect(candidates), err
}

// likeliest returns the candidates in which the terms of the phrase are most frequent relative to the length. These are
// the likeliest to contain the phrase, and would rank highest.
func (s *search) likeliest(all []Posting) []Posting {
	slices.SortFunc(all, func(a, b Posting) int {
		// Cross-multiplying compares Count/Length without a division.
		return cmp.Or(-cmp.Compare(uint64(a.Count)*uint64(b.Length), uint64(b.Count)*uint64(a.Length)), compare(a, b))
	})
	all = all[:min(len(all), likelyPhrases)]
	slices.SortFunc(all, compare)
	return all
}

// withAllTerms intersects the posting lists of the terms. The result is sorted, and each posting has the lowest
// frequency that any of the terms has in its snippet.
func (s *search) withAllTerms(terms []string) ([]Posting, error) {
	distinct := slices.Clone(terms)
	slices.Sort(distinct)
	distinct = slices.Compact(distinct)
	var all []Posting
	lists := make([]PostingList, len(distinct))
	for _, part := range s.Parts {
		before := s.arena.size()
		for i, term := range distinct {
			var err error
			if lists[i], err = s.read(part, term); err != nil {
				return nil, err
			}
		}
		// Only the shortest list is scanned. Its snippets are looked up in the others.
		slices.SortFunc(lists, func(a, b PostingList) int { return cmp.Compare(a.Len(), b.Len()) })
		first := len(all)
		all = lists[0].appendTo(all)
		for i := range lists[1:] {
			all = all[:first+len(lists[i+1].intersect(all[first:]))]
		}
		s.arena.truncate(before)
	}
	all = s.withoutDeleted(all)
	slices.SortFunc(all, compare)
	return all, nil
}

// pattern finds a phrase in a stream of tokens, with the Knuth-Morris-Pratt algorithm.
type pattern struct {
	clause Clause
	// terms are those of the clause, without a prefix.
	terms []string
	// failure is the failure function: for each number of matched terms, the length of the longest proper suffix of the
	// match that is also a prefix of the phrase.
	failure []int
}

func newPattern(c Clause) *pattern {
	terms := c.Terms
	if c.Prefix {
		terms = terms[:len(terms)-1]
	}
	p := &pattern{clause: c, terms: terms, failure: make([]int, len(terms)+1)}
	found := 0
	for i, term := range terms[1:] {
		found = p.after(found, []byte(term))
		p.failure[i+2] = found
	}
	return p
}

// after returns how many terms of the phrase are matched after the next token, if found terms were matched before it.
func (p *pattern) after(found int, term []byte) int {
	for found == len(p.terms) || p.terms[found] != string(term) {
		if found == 0 {
			return 0
		}
		found = p.failure[found]
	}
	return found + 1
}

// count counts how often the phrase is in s.
func (p *pattern) count(a *Analyzer, s string) (times uint32) {
	if p.clause.Prefix {
		return p.countWithPrefix(a, s)
	}
	found := 0
	var seen []symbols // of each plain token, if the clause has any
	a.Each(s, func(w Token) {
		if w.Kind != Plain {
			return
		}
		if p.clause.symbols != nil {
			seen = append(seen, symbolsAround(s, w))
		}
		found = p.after(found, w.Text)
		if found == len(p.terms) && p.clause.hasSymbols(seen[len(seen)-len(p.clause.symbols):]) {
			times++
		}
	})
	return times
}

// countWithPrefix is count for a phrase that ends with a prefix. It also finds the phrase in camelCase.
func (p *pattern) countWithPrefix(a *Analyzer, s string) (times uint32) {
	c := &p.clause
	prefix := c.Terms[len(c.Terms)-1]
	found := 0
	follows := false // the last plain token follows the other terms
	counted := -1    // the offset of the last match, which may have several tokens
	a.Each(s, func(w Token) {
		if w.Kind == Plain {
			follows = found == len(p.terms)
			found = p.after(found, w.Text)
		}
		inPlace := follows
		if w.Kind == Variant {
			inPlace = strings.EqualFold(s[max(w.From-len(c.joined), 0):w.From], c.joined)
		}
		if !inPlace || w.From == counted {
			return
		}
		if term := string(w.Text); strings.HasPrefix(term, prefix) || slices.Contains(c.Unaccented, term) {
			counted = w.From
			times++
		}
	})
	return times
}
