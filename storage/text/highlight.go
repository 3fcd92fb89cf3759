package text

import (
	"cmp"
	"html"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// The limits of highlights.
const (
	maxFragments    = 3
	fragmentContext = 60  // bytes of text before and after the words
	fragmentBytes   = 240 // a fragment of this size doesn't grow
)

// place is the position of a word of the query in a text.
type match struct {
	from, to int
	term     string
}

// Highlight returns up to three passages of a text that have words of the query, in order. They are
// HTML, with the words in <em>.
func Highlight(a *Analyzer, q *Query, s string) []string {
	places := q.matches(a, s)
	if len(places) == 0 {
		return nil
	}
	type fragment struct {
		places []match
		words  int // different ones
	}
	var fragments []fragment
	for i := 0; i < len(places); {
		end := i + 1
		for end < len(places) && places[end].from-places[end-1].to <= 2*fragmentContext &&
			places[end].to-places[i].from <= fragmentBytes {
			end++
		}
		f := fragment{places: places[i:end]}
		seen := make(map[string]bool)
		for _, p := range f.places {
			seen[p.term] = true
		}
		f.words = len(seen)
		fragments = append(fragments, f)
		i = end
	}
	slices.SortStableFunc(fragments, func(a, b fragment) int { return cmp.Compare(b.words, a.words) })
	fragments = fragments[:min(len(fragments), maxFragments)]
	slices.SortFunc(fragments, func(a, b fragment) int { return cmp.Compare(a.places[0].from, b.places[0].from) })
	var list []string
	for _, f := range fragments {
		list = append(list, mark(s, f.places))
	}
	return list
}

// wanted are the words and prefixes of a query, except excluded ones.
type queryTerms struct {
	terms    map[string]bool
	prefixes []string
}

func (q *Query) positiveTerms() *queryTerms {
	if q.terms != nil {
		return q.terms
	}
	q.terms = &queryTerms{terms: make(map[string]bool)}
	for _, c := range q.Clauses {
		switch {
		case c.Not:
		case c.Prefix:
			q.terms.prefixes = append(q.terms.prefixes, c.Terms[0])
		default:
			for _, word := range c.Terms {
				q.terms.terms[word] = true
			}
		}
		if !c.Not {
			for _, word := range c.Unaccented {
				q.terms.terms[word] = true
			}
			if c.Inflection != "" {
				q.terms.terms[c.Inflection] = true
			}
		}
	}
	return q.terms
}

func (q *queryTerms) has(word []byte) bool {
	return q.terms[string(word)] || slices.ContainsFunc(q.prefixes, func(prefix string) bool {
		return strings.HasPrefix(string(word), prefix)
	})
}

// In reports whether a text has a word of the query.
func (q *Query) In(a *Analyzer, s string) (found bool) {
	wanted := q.positiveTerms()
	a.Each(s, func(w Token) { found = found || wanted.has(w.Text) })
	return found
}

// places returns the positions of the query's words, except excluded ones.
func (q *Query) matches(a *Analyzer, s string) []match {
	var places []match
	wanted := q.positiveTerms()
	a.Each(s, func(w Token) {
		if wanted.has(w.Text) {
			places = append(places, match{from: w.From, to: w.To, term: string(w.Text)})
		}
	})
	// Two pairs share a character, and a name has parts.
	slices.SortStableFunc(places, func(a, b match) int { return cmp.Compare(a.from, b.from) })
	merged := places[:0]
	for _, p := range places {
		if n := len(merged); n > 0 && p.from < merged[n-1].to {
			merged[n-1].to = max(merged[n-1].to, p.to)
		} else {
			merged = append(merged, p)
		}
	}
	return merged
}

// mark returns a passage of s with its places marked.
func mark(s string, places []match) string {
	from := wordStart(s, places[0].from)
	to := wordEnd(s, places[len(places)-1].to)
	var b strings.Builder
	if from > 0 {
		b.WriteString("… ")
	}
	for _, p := range places {
		b.WriteString(html.EscapeString(s[from:p.from]))
		b.WriteString("<em>")
		b.WriteString(html.EscapeString(s[p.from:p.to]))
		b.WriteString("</em>")
		from = p.to
	}
	b.WriteString(html.EscapeString(s[from:to]))
	if to < len(s) {
		b.WriteString(" …")
	}
	return b.String()
}

// wordStart returns the start of a word about fragmentContext before i.
func wordStart(s string, i int) int {
	at := i - fragmentContext
	if at <= 0 {
		return 0
	}
	if space := strings.IndexFunc(s[at:i], unicode.IsSpace); space >= 0 {
		_, size := utf8.DecodeRuneInString(s[at+space:])
		return at + space + size
	}
	for at < i && !utf8.RuneStart(s[at]) {
		at++
	}
	return at
}

// wordEnd returns the end of a word about fragmentContext after i.
func wordEnd(s string, i int) int {
	at := i + fragmentContext
	if at >= len(s) {
		return len(s)
	}
	if space := strings.LastIndexFunc(s[i:at], unicode.IsSpace); space >= 0 {
		return i + space
	}
	for at > i && !utf8.RuneStart(s[at]) {
		at--
	}
	return at
}
