package text

import (
	"context"
	"strings"
)

// Counts are numbers from which scores follow. Several indexes that are searched together, each with its own part of
// the snippets, give the scores of a single one if each gets the sums (Index.All).
type Counts struct {
	Snippets, Tokens uint64
	// Having is how many snippets have each word, prefix and phrase.
	DocFreq map[string]int
}

// Count returns the counts of an index for a query.
func (ix *Index) Count(ctx context.Context, q *Query) (*Counts, error) {
	s := ix.begin(ctx)
	defer s.end()
	counts := &Counts{Snippets: ix.Snippets, Tokens: ix.Tokens, DocFreq: map[string]int{}}
	for _, c := range q.Clauses {
		forms := []Clause{c}
		if !c.Prefix {
			forms[0].Unaccented = nil
			for _, bare := range c.Unaccented {
				forms = append(forms, Clause{Terms: []string{bare}})
			}
			if c.Inflection != "" {
				forms = append(forms, Clause{Terms: []string{c.Inflection}})
			}
		}
		for _, form := range forms {
			t, err := s.term(form)
			if err != nil {
				return nil, err
			}
			counts.DocFreq[t.name()] = t.docFreq
		}
	}
	return counts, nil
}

// Add adds the counts of another index for the same query.
func (c *Counts) Add(other *Counts) {
	c.Snippets += other.Snippets
	c.Tokens += other.Tokens
	for name, n := range other.DocFreq {
		c.DocFreq[name] += n
	}
}

// name tells a term from the others of a query.
func (t *term) name() string {
	name := strings.Join(t.Terms, " ")
	if t.Prefix {
		name += "*"
	}
	return name
}

// total returns how many snippets have a term that n have in this index.
func (s *search) globalDocFreq(t *term, n int) int {
	if s.Global == nil {
		return n
	}
	return s.Global.DocFreq[t.name()]
}
