package text

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// maxClauses limits a query, because a search reads the postings of every word. Of more, it keeps the longest words,
// which are usually the rarest.
const maxClauses = 2048

// Query is a parsed query.
type Query struct {
	Clauses []Clause
	terms   *queryTerms // made by wants
}

// Clause is a word, a prefix or a phrase. It counts as one word in the ranking.
type Clause struct {
	// Words has a single word or prefix, or the words of a phrase.
	Terms  []string
	Prefix bool
	// Bare has a single word without its accents, in each way to write that. For a prefix, these are words that match
	// although they don't begin with it: "databases*" also finds the stem databas.
	Unaccented []string
	// Number is the plural of a single word, or its singular. It is empty if the analyzer has a stemmer, which makes the
	// same of both.
	Inflection string
	// Must means that a snippet must have it, Not that it must not.
	Must, Not bool
	// Spares means that a snippet with it is a hit although it has an excluded word.
	OverridesNot bool
	// Function means that it is a function word, which counts less.
	StopWord bool
	// Times is how often the clause is in the query. Its score counts that many times.
	Times int
}

// Parse parses a query that may have operators:
//
//	word   +required   -without   "a phrase"   prefix*
//
// People put their own words into a search, so an operator is only what can hardly be anything else. A sign belongs to
// the word behind it if that has another sign (--amend), or is a number (-40, +1) and no other word has an operator. In a
// text of several lines there are no operators at all. "ls -la" excludes "la", but not where a text has exactly "-la".
func Parse(a *Analyzer, s string) *Query {
	s = strings.TrimSpace(s)
	if strings.ContainsAny(s, "\n\r") {
		return ParsePlain(a, s)
	}
	p := newParser(a)
	numbers := slices.ContainsFunc(strings.Fields(s), func(word string) bool {
		return (word[0] == '+' || word[0] == '-') && operand(word[1:], false)
	})
	for i := 0; i < len(s); {
		r, size := utf8.DecodeRuneInString(s[i:])
		if unicode.IsSpace(r) {
			i += size
			continue
		}
		var c Clause
		sign := 0
		if (r == '+' || r == '-') && operand(s[i+1:], numbers) {
			c.Must, c.Not = r == '+', r == '-'
			sign = 1
		}
		if phrase, size := quoted(s[i+sign:]); size > 0 {
			p.phrase(c, phrase)
			i += sign + size
			continue
		}
		end := strings.IndexFunc(s[i:], unicode.IsSpace)
		if end < 0 {
			end = len(s) - i
		}
		p.word(c, s[i:i+end], sign)
		i += end
	}
	return p.done()
}

// ParsePlain returns the query for a text without operators.
func ParsePlain(a *Analyzer, s string) *Query {
	p := newParser(a)
	p.words(s)
	return p.done()
}

// operand reports whether a sign before s is an operator. numbers says that it may be one before a number.
func operand(s string, numbers bool) bool {
	if s == "" || s[0] == '+' || s[0] == '-' {
		return false
	}
	for _, r := range s {
		switch {
		case unicode.IsSpace(r):
			return false
		case unicode.IsNumber(r):
			return numbers
		case unicode.IsLetter(r):
			return true
		}
	}
	return false
}

// closing has the quotation marks that end a phrase, by the one that begins it.
var closing = map[rune]string{
	'"': `"`, '“': `”“"`, '„': `“”"`, '”': `”`, '«': `»`, '»': `«`, '「': `」`, '『': `』`,
}

// quoted returns the phrase with which s begins, and its length with the quotation marks, or 0.
func quoted(s string) (phrase string, size int) {
	first, begin := utf8.DecodeRuneInString(s)
	marks, ok := closing[first]
	if !ok {
		return "", 0
	}
	end := strings.IndexAny(s[begin:], marks)
	if end < 0 {
		return "", 0
	}
	_, last := utf8.DecodeRuneInString(s[begin+end:])
	return s[begin : begin+end], begin + end + last
}

type parser struct {
	analyzer   *Analyzer
	query      Query
	seen       map[string]int      // clause -> its index in the query
	unaccented map[string][]string // words with accents -> without them
}

func newParser(a *Analyzer) *parser {
	return &parser{analyzer: a, seen: make(map[string]int), unaccented: make(map[string][]string)}
}

// split returns the words of a text: the plain ones, other ways to write them, and where the last plain one ends.
func (p *parser) split(s string) (plain, also []string, last int) {
	p.analyzer.Each(s, func(w Token) {
		switch w.Kind {
		case Plain:
			plain = append(plain, string(w.Text))
			last = w.To
		case Variant:
			also = append(also, string(w.Text))
		case Unaccented:
			word, bare := plain[len(plain)-1], string(w.Text)
			if !slices.Contains(p.unaccented[word], bare) {
				p.unaccented[word] = append(p.unaccented[word], bare)
			}
		}
	})
	return plain, also, last
}

// words adds a text without operators.
func (p *parser) words(s string) {
	plain, also, _ := p.split(s)
	function := stopWords()[p.analyzer.name]
	for _, word := range append(plain, also...) {
		p.put(Clause{Terms: []string{word}, StopWord: function[word]})
	}
}

// phrase adds the text between two quotation marks. The words of an optional phrase also count on their own.
func (p *parser) phrase(c Clause, s string) {
	plain, _, _ := p.split(s)
	if len(plain) > 1 || c.Must || c.Not {
		c.Terms = plain
		p.put(c)
	}
	if !c.Must && !c.Not {
		p.words(s)
	}
}

// word adds the text between two spaces. It begins with an operator if sign is 1.
func (p *parser) word(c Clause, s string, sign int) {
	plain, also, last := p.split(s)
	switch {
	case len(plain) == 1 && s[last:] == "*":
		c.Prefix = true
		c.Terms, c.Unaccented = []string{p.prefix(s[:last], plain[0])}, append(slices.Clip(p.unaccented[plain[0]]), plain[0])
		p.put(c)
		return
	case sign == 0:
		p.words(s) // "bufio.Scanner" is two words
		return
	}
	for _, word := range also {
		if c.Not && word[0] == '-' {
			p.put(Clause{Terms: []string{word}, OverridesNot: true})
		}
	}
	c.Terms = plain
	p.put(c)
}

// prefix returns the normalized prefix. It isn't stemmed, because that would change it.
func (p *parser) prefix(s, word string) string {
	if p.analyzer.stem == nil {
		return word
	}
	plain, _ := New(Standard)
	plain.Each(s, func(w Token) {
		if w.Kind == Plain {
			word = string(w.Text)
		}
	})
	return word
}

func (p *parser) put(c Clause) {
	if len(c.Terms) == 0 {
		return
	}
	key := fmt.Sprintf("%t%t%t%t%s", c.Must, c.Not, c.Prefix, c.OverridesNot, strings.Join(c.Terms, "\x00"))
	if at, ok := p.seen[key]; ok {
		p.query.Clauses[at].Times++
		return
	}
	p.seen[key] = len(p.query.Clauses)
	c.Times = 1
	if len(c.Terms) == 1 && c.Unaccented == nil {
		c.Unaccented = p.unaccented[c.Terms[0]]
		if p.analyzer.stem == nil && !c.operator() && !c.StopWord {
			c.Inflection = inflect(c.Terms[0])
		}
	}
	p.query.Clauses = append(p.query.Clauses, c)
}

// otherNumber returns the plural of a word, or its singular, or "" if the word is not in Latin letters. That is right
// for most English words, and for many in French, Spanish, Portuguese and Dutch.
func inflect(word string) string {
	if last, size := utf8.DecodeLastRuneInString(word); size == len(word) || !unicode.Is(unicode.Latin, last) {
		return ""
	}
	if begin, found := strings.CutSuffix(word, "ies"); found {
		return begin + "y"
	}
	if begin, found := strings.CutSuffix(word, "es"); found && endsInSibilant(begin) {
		return begin
	}
	if begin, found := strings.CutSuffix(word, "s"); found && !strings.ContainsAny(begin[len(begin)-1:], "ius") {
		return begin
	}
	if begin, found := strings.CutSuffix(word, "y"); found && !strings.ContainsAny(begin[len(begin)-1:], "aeou") {
		return begin + "ies"
	}
	if endsInSibilant(word) {
		return word + "es"
	}
	return word + "s"
}

// hisses reports whether a word ends with a sound after which the plural is es.
func endsInSibilant(word string) bool {
	return slices.ContainsFunc([]string{"s", "x", "z", "ch", "sh"}, func(end string) bool {
		return strings.HasSuffix(word, end)
	})
}

func (p *parser) done() *Query {
	list := p.query.Clauses
	if len(list) > maxClauses {
		slices.SortStableFunc(list, func(a, b Clause) int { return cmp.Compare(b.size(), a.size()) })
		p.query.Clauses = list[:maxClauses]
	}
	return &p.query
}

// size is the length of a word. What has an operator is longer than any word.
func (c *Clause) size() int {
	if c.operator() {
		return maxTokenBytes + 1
	}
	return len(c.Terms[0])
}

// operator reports whether the clause is more than a word.
func (c *Clause) operator() bool {
	return c.Must || c.Not || c.Prefix || c.OverridesNot || len(c.Terms) > 1
}
