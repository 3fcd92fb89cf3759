package text

import (
	"slices"
	"strings"

	"github.com/snipdb/snipdb/storage/search/internal/lexicon"
)

// C, C++ and C# have the same plain token, and so have .NET and net. An operator or a phrase must tell them apart, so
// such a word is verified against the texts like a phrase. The variants in the index (tokenizer.withSymbols)
// wouldn't do: C++17 and ASP.NET have none.

// symbols are those next to a word that change its meaning.
type symbols struct {
	before string // "." or ""
	after  string // "++", "#" or ""
}

// symbolsAround returns the symbols of a token of s.
func symbolsAround(s string, w Token) (found symbols) {
	if strings.HasSuffix(s[:w.From], ".") {
		found.before = "."
	}
	for _, symbol := range []string{"++", "#"} {
		if strings.HasPrefix(s[w.To:], symbol) {
			found.after = symbol
		}
	}
	return found
}

// symbolsOf returns Clause.symbols for the plain tokens of a piece of a query.
func symbolsOf(a *Analyzer, s string) []symbols {
	var all []symbols
	matter := false
	a.Each(s, func(w Token) {
		if w.Kind != Plain {
			return
		}
		word := s[w.From:w.To]
		var own symbols
		if lexicon.IsASCII(word) { // a phrase wouldn't find other words without their accents
			own = symbolsAround(s, w)
		}
		if w.From > 1 && s[w.From-2] != ' ' { // the dot in main.go only connects two words
			own.before = ""
		}
		all = append(all, own)
		matter = matter || own != symbols{} || isLetter(word)
	})
	if !matter {
		return nil
	}
	return all
}

// isLetter reports whether a word is a single ASCII letter.
func isLetter(word string) bool { return len(word) == 1 && ascii[word[0]]&(lowercase|uppercase) != 0 }

// hasSymbols reports whether the words of a text that match the clause's terms have the right symbols.
func (c *Clause) hasSymbols(inText []symbols) bool {
	for i, want := range c.symbols {
		// C isn't C++. But a longer word also matches with a symbol that the query lacks, as in count++.
		afterMatters := want.after != "" || isLetter(c.Terms[i])
		if afterMatters && inText[i].after != want.after || want.before != "" && inText[i].before == "" {
			return false
		}
	}
	return true
}

// spelling returns the terms of the clause with their symbols.
func (c *Clause) spelling() string {
	terms := c.Terms
	if c.symbols != nil {
		terms = slices.Clone(terms)
		for i, own := range c.symbols {
			terms[i] = own.before + terms[i] + own.after
		}
	}
	return strings.Join(terms, " ")
}
