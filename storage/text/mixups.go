package text

import (
	"iter"
	"slices"
	"strings"
	"unicode"
)

// A query about Mario is close to a text about Maria: by its other words, and even more by its vector, because an
// embedding model can hardly tell two such names apart. So this file compares their spelling.

// minNameLetters is the length of the shortest name. Every word of two letters is one edit away from many others.
const minNameLetters = 3

// Names are the words of a query that may be names.
type Names []queryName

type queryName struct {
	word string // in lower case
	// certain is false if the word would have a capital letter anyway, as the first one of a sentence has.
	certain bool
}

// NamesIn returns the capitalized words of a query. There are none if the collection's analyzer is for a language other
// than English, because that may capitalize all nouns, or inflect its names.
func NamesIn(analyzer, query string) (names Names) {
	if analyzer != englishName && stemmers[analyzer] != nil {
		return nil
	}
	heading := isInTitleCase(query)
	for word, inSentence := range capitalizedWords(query) {
		names = append(names, queryName{word: word, certain: inSentence && !heading})
		if len(names) == maxTypoWords {
			break
		}
	}
	return names
}

// MixedUpIn reports whether a text lacks one of the names, and has another name that is one edit away from it.
func (names Names) MixedUpIn(s string) bool {
	// A shortcut for a common case: the turns of the speaker whom a query names begin with that name.
	if len(names) == 1 && beginsWithWord(s, names[0].word) {
		return false
	}
	present := make([]bool, len(names)) // whether the text is known to have a name, which takes a scan to find out
	for other := range capitalizedWords(s) {
		if slices.ContainsFunc(names, func(n queryName) bool { return n.word == other }) {
			continue
		}
		for i, n := range names {
			if present[i] || !n.looksLike(other) {
				continue
			}
			if !hasWord(s, n.word) {
				return true
			}
			present[i] = true
		}
	}
	return false
}

// looksLike reports whether a word is one edit away from the name, and not just another form of it.
func (n queryName) looksLike(other string) bool {
	if !oneEditApart(n.word, []byte(other)) {
		return false
	}
	plural := n.word+"s" == other || other+"s" == n.word
	if plural {
		return false
	}
	if n.certain {
		return true
	}
	// Ordinary words begin sentences too: "Book" and "Look", "Move" and "Moved".
	pastTense := n.word+"d" == other || other+"d" == n.word
	return n.word[0] == other[0] && !pastTense
}

// capitalizedWords yields, in lower case, the words that may be names in an English text, and whether each stands
// within a sentence.
func capitalizedWords(s string) iter.Seq2[string, bool] {
	return func(yield func(string, bool) bool) {
		inSentence := false
		for piece := range strings.FieldsSeq(s) {
			for word := range strings.FieldsFuncSeq(piece, separatesWords) {
				if !isSpelledLikeName(word) {
					continue
				}
				word = strings.ToLower(word)
				if stopWords()[Standard][word] {
					continue
				}
				if !yield(word, inSentence) {
					return
				}
			}
			inSentence = !endsSentence(piece)
		}
	}
}

// isSpelledLikeName reports whether a word is long enough for a name, and has only the letters a to z, of which just
// the first is a capital.
func isSpelledLikeName(word string) bool {
	if len(word) < minNameLetters || !isCapitalized(word) {
		return false
	}
	return isASCII(word) && !strings.ContainsFunc(word[1:], func(r rune) bool { return !unicode.IsLower(r) })
}

func beginsWithWord(s, word string) bool {
	end := strings.IndexFunc(s, separatesWords)
	return end >= 0 && strings.EqualFold(s[:end], word)
}

func hasWord(s, word string) bool {
	for w := range strings.FieldsFuncSeq(s, separatesWords) {
		if strings.EqualFold(w, word) {
			return true
		}
	}
	return false
}

func separatesWords(r rune) bool {
	return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !unicode.IsMark(r)
}

func endsSentence(piece string) bool { return strings.ContainsAny(piece[len(piece)-1:], ".?!:") }
