// Package names recognizes proper names by their capital letters, and tells a name from those that look like it.
//
//	names.go     the words of a text that may be names
//	typos.go     whether a word is a typo of a name, or another name
//	mixups.go    a hit that has a similar name instead of the query's
//	onlyname.go  a hit that shares nothing but a name with the query
package names

import (
	"iter"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"

	"github.com/snipdb/snipdb/storage/search/internal/lexicon"
)

// minNameLetters is the length of the shortest name. Every word of two letters is one edit away from many others.
const minNameLetters = 3

// maxQuestionBytes bounds how much of a query is read for each hit. A limit on words doesn't do that, because a word,
// or the gap between two words, can be as long as the query.
const maxQuestionBytes = 1 << 10

// EachSure calls fn with each word of a query that is surely a name, because it is capitalized in the middle of a
// sentence. It finds none if the query is in title case.
func EachSure(query string, fn func(word string)) {
	if isInTitleCase(query) {
		return
	}
	inSentence := false
	for piece := range strings.FieldsSeq(query) {
		word := strings.TrimLeft(piece, "([¿¡'‘\"“")
		if end := strings.IndexFunc(word, func(r rune) bool { return !unicode.IsLetter(r) }); end >= 0 {
			word = word[:end]
		}
		if inSentence && lexicon.IsCapitalized(word) && lexicon.IsOrdinaryWord(word) {
			fn(word)
		}
		inSentence = !endsSentence(piece)
	}
}

// isInTitleCase reports whether a query is written like a heading: at least three words are capitalized, and only short
// words aren't.
func isInTitleCase(query string) bool {
	capitalized := 0
	for piece := range strings.FieldsSeq(query) {
		if lexicon.IsCapitalized(piece) {
			capitalized++
		} else if lexicon.IsOrdinaryWord(strings.TrimRightFunc(piece, unicode.IsPunct)) {
			return false
		}
	}
	return capitalized >= 3
}

// capitalizedWord is a word of a text that may be a name.
type capitalizedWord struct {
	word       string // in lower case, without accents
	spelledOut string // like word, but with umlauts spelled out: "mueller"
	before     string // the word before it, as it is written
	hasAccent  bool
	inSentence bool
}

// isSpellingOf reports whether two words are the same name, as Müller is the same as Muller and as Mueller.
func (w capitalizedWord) isSpellingOf(other capitalizedWord) bool {
	return w.word == other.word || w.spelledOut == other.spelledOut
}

// capitalizedWords yields the words of a text that may be names.
func capitalizedWords(s string) iter.Seq[capitalizedWord] {
	return func(yield func(capitalizedWord) bool) {
		inSentence := false
		previous := ""
		for piece := range strings.FieldsSeq(s) {
			for word := range strings.FieldsFuncSeq(piece, lexicon.SeparatesWords) {
				before := previous
				previous = word
				if !isSpelledLikeName(word) {
					continue
				}
				word = strings.ToLower(word)
				if lexicon.IsEnglishStopWord(word) {
					continue
				}
				w := capitalizedWord{word: word, spelledOut: word, before: before, inSentence: inSentence}
				if !lexicon.IsASCII(word) {
					w.word = lexicon.BaseLetters(word)
					w.spelledOut = lexicon.BaseLetters(lexicon.WithDigraphs(norm.NFC.String(word)))
					w.hasAccent = true
				}
				if !yield(w) {
					return
				}
			}
			inSentence = !endsSentence(piece)
		}
	}
}

// isSpelledLikeName reports whether a word is long enough for a name, and has only Latin letters, of which just the
// first is a capital.
func isSpelledLikeName(word string) bool {
	if len(word) < minNameLetters || !lexicon.IsCapitalized(word) {
		return false
	}
	_, size := utf8.DecodeRuneInString(word)
	if strings.ContainsFunc(word[size:], func(r rune) bool { return !unicode.IsLower(r) && !unicode.IsMark(r) }) {
		return false
	}
	return lexicon.IsASCII(word) || lexicon.IsASCII(lexicon.BaseLetters(strings.ToLower(word)))
}

func endsSentence(piece string) bool { return strings.ContainsAny(piece[len(piece)-1:], ".?!:") }
