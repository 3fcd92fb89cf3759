package text

import (
	"cmp"
	"html"
	"maps"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// The limits of highlights.
const (
	maxFragments    = 3
	fragmentContext = 60  // bytes of text before and after the matches
	fragmentBytes   = 240 // a fragment of this size doesn't grow
)

// match is an occurrence of a query term in a text.
type match struct {
	from, to int
	term     string
}

// Highlight returns up to three passages of a text that contain query terms, in order and without overlap. They are
// HTML, with the matches in <em>.
func Highlight(a *Analyzer, q *Query, s string) []string {
	matches := q.matches(a, s)
	if len(matches) == 0 {
		return nil
	}
	type fragment struct {
		matches []match
		terms   int // distinct
	}
	var fragments []fragment
	for i := 0; i < len(matches); {
		end := i + 1
		for end < len(matches) && matches[end].from-matches[end-1].to <= 2*fragmentContext &&
			matches[end].to-matches[i].from <= fragmentBytes {
			end++
		}
		f := fragment{matches: matches[i:end]}
		seen := make(map[string]bool)
		for _, p := range f.matches {
			seen[p.term] = true
		}
		f.terms = len(seen)
		fragments = append(fragments, f)
		i = end
	}
	slices.SortStableFunc(fragments, func(a, b fragment) int { return cmp.Compare(b.terms, a.terms) })
	fragments = fragments[:min(len(fragments), maxFragments)]
	slices.SortFunc(fragments, func(a, b fragment) int { return cmp.Compare(a.matches[0].from, b.matches[0].from) })
	var list []string
	to := 0
	for i, f := range fragments {
		// The context ends before the next passage's first match, and begins after the previous passage.
		limit := len(s)
		if i+1 < len(fragments) {
			limit = fragments[i+1].matches[0].from
		}
		from := max(wordStart(s, f.matches[0].from), to)
		to = wordEnd(s[:limit], f.matches[len(f.matches)-1].to)
		list = append(list, mark(s, from, to, f.matches))
	}
	return list
}

// queryTerms are the terms and prefixes of a query, except excluded ones.
type queryTerms struct {
	terms    map[string]bool
	prefixes map[string]bool
}

func (q *Query) positiveTerms() *queryTerms {
	if q.terms != nil {
		return q.terms
	}
	q.terms = &queryTerms{terms: make(map[string]bool), prefixes: make(map[string]bool)}
	for _, c := range q.Clauses {
		switch {
		case c.Not:
		case c.Prefix:
			last := len(c.Terms) - 1
			q.terms.prefixes[c.Terms[last]] = true
			for _, term := range c.Terms[:last] {
				q.terms.terms[term] = true
			}
		default:
			for _, term := range c.Terms {
				q.terms.terms[term] = true
			}
		}
		if !c.Not {
			for _, term := range c.Unaccented {
				q.terms.terms[term] = true
			}
			for term := range strings.SplitSeq(c.OtherForms, unionSeparator) {
				q.terms.terms[term] = term != ""
			}
		}
	}
	return q.terms
}

// markedTerms returns the terms that highlights mark. Stop words are among them only if they are required, or if the
// query has nothing else.
func (q *Query) markedTerms(a *Analyzer) *queryTerms {
	if q.marked != nil {
		return q.marked
	}
	all, isStopWord := q.positiveTerms(), stopWords()[a.name]
	hasContentWord := func(c Clause) bool {
		return !c.Not && !c.OverridesNot &&
			(c.Prefix || slices.ContainsFunc(c.Terms, func(term string) bool { return !isStopWord[term] }))
	}
	if !slices.ContainsFunc(q.Clauses, hasContentWord) {
		q.marked = all
		return all
	}
	q.marked = &queryTerms{terms: maps.Clone(all.terms), prefixes: all.prefixes}
	maps.DeleteFunc(q.marked.terms, func(term string, _ bool) bool { return isStopWord[term] })
	for _, c := range q.Clauses {
		if c.Must && len(c.Terms) == 1 {
			q.marked.terms[c.Terms[0]] = true
		}
	}
	return q.marked
}

// has reports whether a term is one of the terms, or begins with one of the prefixes.
func (q *queryTerms) has(term []byte) bool {
	if q.terms[string(term)] {
		return true
	}
	if len(q.prefixes) == 0 {
		return false
	}
	// A term is short, and a query may have thousands of prefixes. So the term's beginnings are looked up.
	for length := range len(term) + 1 {
		if q.prefixes[string(term[:length])] {
			return true
		}
	}
	return false
}

// In reports whether a text contains a term of the query.
func (q *Query) In(a *Analyzer, s string) (found bool) {
	if s == "" { // most documents have no title
		return false
	}
	terms := q.positiveTerms()
	a.Each(s, func(w Token) { found = found || terms.has(w.Text) })
	return found
}

// matches returns the occurrences of the terms that highlights mark.
func (q *Query) matches(a *Analyzer, s string) []match {
	var matches []match
	terms := q.markedTerms(a)
	a.Each(s, func(w Token) {
		if terms.has(w.Text) {
			matches = append(matches, match{from: w.From, to: w.To, term: string(w.Text)})
		}
	})
	// Merge overlapping matches: adjacent bigrams share a character, and a compound contains its parts.
	slices.SortStableFunc(matches, func(a, b match) int { return cmp.Compare(a.from, b.from) })
	merged := matches[:0]
	for _, p := range matches {
		if n := len(merged); n > 0 && p.from < merged[n-1].to {
			merged[n-1].to = max(merged[n-1].to, p.to)
		} else {
			merged = append(merged, p)
		}
	}
	return merged
}

// mark returns s[from:to] with its matches marked.
func mark(s string, from, to int, matches []match) string {
	var b strings.Builder
	if from > 0 {
		b.WriteString("… ")
		from = matches[0].from - len(strings.TrimLeftFunc(s[from:matches[0].from], unicode.IsSpace))
	}
	for _, p := range matches {
		b.WriteString(html.EscapeString(s[from:p.from]))
		b.WriteString("<em>")
		b.WriteString(html.EscapeString(s[p.from:p.to]))
		b.WriteString("</em>")
		from = p.to
	}
	if to == len(s) {
		return b.String() + html.EscapeString(s[from:])
	}
	return b.String() + html.EscapeString(strings.TrimRightFunc(s[from:to], unicode.IsSpace)) + " …"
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
