package text

import (
	"iter"
	"slices"
	"strings"
	"unicode"
)

// A query about Mario is close to a text about Maria: by its other words, and even more by its vector, because an
// embedding model hardly tells two such names apart. Their spelling does.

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
		if names = append(names, queryName{word, inSentence && !heading}); len(names) == maxTypoWords {
			break
		}
	}
	return names
}

// MixedUpIn reports whether a text lacks one of the names, and has another name that is one edit away from it.
func (names Names) MixedUpIn(s string) bool {
	if len(names) == 1 && beginsWithWord(s, names[0].word) { // as the turns of the speaker whom a query names do
		return false
	}
	present := make([]bool, len(names)) // whether the text is known to have a name, which takes a scan to find out
	for other := range capitalizedWords(s) {
		if slices.ContainsFunc(names, func(n queryName) bool { return n.word == other }) {
			continue
		}
		for i, n := range names {
			if !present[i] && n.looksLike(other) {
				if present[i] = hasWord(s, n.word); !present[i] {
					return true
				}
			}
		}
	}
	return false
}

// looksLike reports whether a word is one edit away from the name, and not just another form of it.
func (n queryName) looksLike(other string) bool {
	if !oneEditApart(n.word, []byte(other)) || n.word+"s" == other || other+"s" == n.word {
		return false
	}
	// Ordinary words begin sentences too: "Book" and "Look", "Move" and "Moved".
	return n.certain || n.word[0] == other[0] && n.word+"d" != other && other+"d" != n.word
}

// capitalizedWords yields, in lower case, the words that may be names in an English text, and whether each stands
// within a sentence. They have only the letters a to z, of which just the first is a capital.
func capitalizedWords(s string) iter.Seq2[string, bool] {
	return func(yield func(string, bool) bool) {
		inSentence := false
		for piece := range strings.FieldsSeq(s) {
			for word := range strings.FieldsFuncSeq(piece, separatesWords) {
				if len(word) < minNameLetters || !isCapitalized(word) || !isASCII(word) ||
					strings.ContainsFunc(word[1:], func(r rune) bool { return !unicode.IsLower(r) }) {
					continue
				}
				if word = strings.ToLower(word); !stopWords()[Standard][word] && !yield(word, inSentence) {
					return
				}
			}
			inSentence = !endsSentence(piece)
		}
	}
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
