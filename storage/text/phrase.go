package text

import (
	"cmp"
	"fmt"
	"slices"
)

// phrase returns the postings for a phrase. The index has no positions, so this reads the texts
// that have all words, or the likeliest if there are too many.
func (s *search) phrase(c Clause) ([]Posting, error) {
	both, err := s.withAllTerms(c.Terms)
	if err != nil {
		return nil, err
	}
	if len(both) > maxPhraseRead-s.phraseTexts {
		if c.Not {
			return nil, &TooBroadError{fmt.Sprintf(
				"%d snippets have all the words of the excluded phrase %q, and a search reads at most %d for its "+
					"phrases: use rarer words",
				len(both), c.Terms, maxPhraseRead)}
		}
		s.Partial = true
		both = s.likeliest(both)
	}
	s.phraseTexts += len(both)
	found, pattern, sketched := both[:0], newPattern(c.Terms), phraseSignature(c.Terms)
	for _, p := range both {
		if err := s.ctx.Err(); err != nil {
			return nil, err
		}
		inTitle := s.Title != nil && p.Count >= titleBoost // perhaps
		if s.Signatures != nil && !inTitle {
			if sketch := s.Signatures(p.Number); sketch != nil && sketch.lacks(p.Number, sketched) {
				continue
			}
		}
		content, err := s.Text(p.Number)
		if err != nil {
			return nil, err
		}
		count := pattern.count(s.Analyzer, content)
		if inTitle {
			title, err := s.Title(p.Number)
			if err != nil {
				return nil, err
			}
			times := uint32(titleBoost)
			if beginsWith(content, title) {
				times--
			}
			count += times * pattern.count(s.Analyzer, title)
		}
		if p.Count = count; count > 0 {
			found = append(found, p)
		}
	}
	return found, nil
}

// likeliest returns the snippets that have the words of a phrase most often for their length. They have the
// phrase most often, too, and rank highest.
func (s *search) likeliest(all []Posting) []Posting {
	slices.SortFunc(all, func(a, b Posting) int {
		return cmp.Or(-cmp.Compare(uint64(a.Count)*uint64(b.Length), uint64(b.Count)*uint64(a.Length)), compare(a, b))
	})
	all = all[:min(len(all), likelyPhrases)]
	slices.SortFunc(all, compare)
	return all
}

// withAll returns the snippets that have all words, in order. Their counts are those of the rarest word in each.
func (s *search) withAllTerms(words []string) ([]Posting, error) {
	distinct := slices.Clone(words)
	slices.Sort(distinct)
	distinct = slices.Compact(distinct)
	var all []Posting
	lists := make([]PostingList, len(distinct))
	for _, part := range s.Parts {
		before := s.arena.size()
		for i, word := range distinct {
			var err error
			if lists[i], err = s.read(part, word); err != nil {
				return nil, err
			}
		}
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

// pattern is a phrase, for looking it up in texts.
type pattern struct {
	terms []string
	// back has, for each number of words that were found, how many of them begin the phrase again
	// (Knuth, Morris and Pratt).
	failure []int
}

func newPattern(words []string) *pattern {
	p := &pattern{terms: words, failure: make([]int, len(words)+1)}
	found := 0
	for i, word := range words[1:] {
		found = p.after(found, []byte(word))
		p.failure[i+2] = found
	}
	return p
}

// after returns how many words of the phrase are found with the next word of a text, if so many were before it.
func (p *pattern) after(found int, word []byte) int {
	for found == len(p.terms) || p.terms[found] != string(word) {
		if found == 0 {
			return 0
		}
		found = p.failure[found]
	}
	return found + 1
}

// count counts how often the phrase is in s.
func (p *pattern) count(a *Analyzer, s string) (times uint32) {
	found := 0
	a.Each(s, func(w Token) {
		if w.Kind != Plain {
			return
		}
		if found = p.after(found, w.Text); found == len(p.terms) {
			times++
		}
	})
	return times
}
