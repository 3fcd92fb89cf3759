package text

import (
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/snipdb/snipdb/storage/search/internal/language"
	"github.com/snipdb/snipdb/storage/search/internal/lexicon"
)

// This file connects queries and the correction of typos to the rules about names, which are in package language.

// Names are the words of a query that may be names.
type Names []queryName

// queryName keeps the types of package language out of this package's API.
type queryName language.Name

// converted returns the names as package language takes them.
func (names Names) converted() language.Names {
	converted := make(language.Names, 0, len(names))
	for _, name := range names {
		converted = append(converted, language.Name(name))
	}
	return converted
}

// NamesIn returns the capitalized words of a query. It returns none if the collection's analyzer is for a language
// other than English, because such a language may capitalize all nouns or inflect names.
func NamesIn(analyzer, query string) (names Names) {
	if analyzer != englishName && stemmers[analyzer] != nil {
		return nil
	}
	for _, name := range language.NamesIn(query) {
		names = append(names, queryName(name))
	}
	return names
}

// MixedUpIn reports whether a text lacks one of the names, and has another name that is one edit away from it.
func (names Names) MixedUpIn(s string) bool { return names.converted().MixedUpIn(s) }

// MayBeMixedUpIn is like MixedUpIn, but is also true if it is unclear whether the similar word is a different name or
// an inflected form of the query's name.
func (names Names) MayBeMixedUpIn(s string) bool { return names.converted().MayBeMixedUpIn(s) }

// NameQuery is a query whose methods tell whether a text contains one of its names, but none of the words that say what
// it asks about that name. An example is "Lucia has two cats" for "When is Lucia's birthday?"
type NameQuery interface {
	SharesOnlyName(s string) bool
	// MayShareOnlyName is also true if s lacks even the name, which the document's title might contain.
	MayShareOnlyName(s string) bool
}

// NewNameQuery analyses a query, once for all its hits. The result belongs to one goroutine.
func NewNameQuery(query string) NameQuery { return language.NewNameQuery(query) }

// markNames sets Clause.Name for the words of the query that are names. It does so only for analyzers without a
// stemmer, which expand a query's words to their other forms.
func (p *parser) markNames(query string) {
	if p.analyzer.stem != nil {
		return
	}
	language.EachSureName(query, func(word string) {
		if at, ok := p.seen[clauseKey{terms: p.analyzer.fold(word)}]; ok {
			p.query.Clauses[at].Name = true
		}
	})
}

// maxNameTexts is how many snippets are read to see whether a word occurs in lower case.
const maxNameTexts = 16

// isName reports whether a term never occurs in lower case in the snippets with the given numbers, or in their titles.
func (s *search) isName(term string, numbers []uint64) (bool, error) {
	for _, number := range numbers {
		for _, read := range []func(uint64) (string, error){s.Text, s.Title} {
			if read == nil {
				continue
			}
			content, err := read(number)
			if err != nil {
				return false, err
			}
			if s.Analyzer.hasInLowerCase(content, term) {
				return false, nil
			}
		}
	}
	return true, nil
}

// hasInLowerCase reports whether a term occurs in s as a word in lower case. An occurrence inside an address, a path or
// an identifier doesn't count, because even names are written in lower case there.
func (a *Analyzer) hasInLowerCase(s, term string) (found bool) {
	a.Each(s, func(w Token) {
		if found { // Each can't be stopped
			return
		}
		isTerm := w.Kind != Variant && string(w.Text) == term
		if !isTerm || lexicon.IsCapitalized(s[w.From:]) {
			return
		}
		before := s[max(w.From-1, 0):w.From]
		after := s[w.To:min(w.To+2, len(s))] // two bytes tell the dot in maria.org from the end of a sentence
		inAddress := len(after) == 2 && after[0] == '.' && ascii[after[1]] != 0
		connected := strings.ContainsAny(before+after[:min(len(after), 1)], "@/_") || before == "."
		found = !inAddress && !connected
	})
	return found
}

// capitalize returns a case-folded word with its first letter in upper case. It leaves the word unchanged if lowering
// that capital wouldn't give the original letter back.
func capitalize(word string) string {
	first, size := utf8.DecodeRuneInString(word)
	if upper := unicode.ToUpper(first); unicode.ToLower(upper) == first {
		return string(upper) + word[size:]
	}
	return word
}
