package names

import (
	"slices"
	"strings"
	"sync"

	"github.com/snipdb/snipdb/storage/search/internal/language/internal/langid"
	"github.com/snipdb/snipdb/storage/search/internal/lexicon"
)

// A query about Mario matches a text about Maria well. Their other words may agree, and an embedding model can hardly
// tell two such names apart. This file detects such a mix-up by comparing the spelling of the names.
//
// Spelling alone doesn't distinguish two names from two forms of one word. Simon and Simone are different people, but
// the German Termin and Termine are the same noun, and the Polish Adam and Adama the same person. So the language is
// needed too (package langid).

// Names are the words of a query that may be names.
type Names []Name

// Name is a capitalized word of a query.
type Name struct {
	capitalizedWord
	// certain is false if the word would have a capital letter anyway, as the first one of a sentence has.
	certain bool
	// query is the beginning of the query, whose language may show that the word is no name.
	query string
}

// maxNames limits the names taken from a query, which bounds the work if a user pastes a long text as the query.
const maxNames = 16

// In returns the capitalized words of a query.
func In(query string) (names Names) {
	heading := isInTitleCase(query)
	beginning := query[:min(len(query), maxQuestionBytes)]
	for w := range capitalizedWords(query) {
		certain := w.inSentence && !heading
		names = append(names, Name{capitalizedWord: w, certain: certain, query: beginning})
		if len(names) == maxNames {
			break
		}
	}
	return names
}

// MixedUpIn reports whether a text lacks one of the names, and has another name that is one edit away from it.
func (names Names) MixedUpIn(s string) bool { return names.hasLookalike(s, anotherName) }

// MayBeMixedUpIn is like MixedUpIn, but also true if the text's word may be either another name or another form.
func (names Names) MayBeMixedUpIn(s string) bool { return names.hasLookalike(s, nameOrForm) }

// difference says how surely two words that are one edit apart are different names.
type difference int

const (
	notNames difference = iota
	nameOrForm
	anotherName
)

// hasLookalike reports whether a text lacks one of the names, and has a word with at least some difference to it.
func (names Names) hasLookalike(s string, least difference) bool {
	// A shortcut for a common case: the turns of the speaker whom a query names begin with that name.
	if len(names) == 0 || len(names) == 1 && beginsWithWord(s, names[0].word) {
		return false
	}
	// The language is guessed lazily, because few hits need it.
	language := sync.OnceValue(func() langid.Set { return langid.Guess(names[0].query, s) })
	// Whether the text has a name takes a scan to find out, so it is found out once.
	present := make([]bool, len(names))
	for other := range capitalizedWords(s) {
		if slices.ContainsFunc(names, func(n Name) bool { return n.isSpellingOf(other) }) {
			continue
		}
		for i, n := range names {
			if present[i] || !n.looksLike(other.word) || n.differenceTo(other, language()) < least {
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

// maxCaseEnding is how many letters at the end of a word its case may change, as in the Finnish Annalla and Annalta.
const maxCaseEnding = 2

// differenceTo compares the name with a word that looks like it. Outside English, a different ending may be a case or a
// plural.
func (n Name) differenceTo(other capitalizedWord, language langid.Set) difference {
	stem := lexicon.CommonPrefix(n.word, []byte(other.word))
	ending := max(len(n.word), len(other.word)) - stem
	onlyEndingDiffers := ending <= maxCaseEnding && 2*ending <= stem
	// In many languages, these two endings tell a woman's name from a man's.
	endings := n.word[stem:] + "/" + other.word[stem:]
	otherGender := endings == "a/o" || endings == "o/a"
	afterArticle := language.IsCommonNounAfter(n.before) || language.IsCommonNounAfter(other.before)
	switch {
	case language.MayBeEnglish(), otherGender:
		return anotherName
	case afterArticle && onlyEndingDiffers:
		return notNames
	case afterArticle, onlyEndingDiffers: // in speech, names have articles too: "die Kirsten"
		return nameOrForm
	}
	return anotherName
}

// looksLike reports whether a word is one edit away from the name, and not just another form of it.
func (n Name) looksLike(other string) bool {
	if !lexicon.OneEditApart(n.word, []byte(other)) {
		return false
	}
	plural := n.word+"s" == other || other+"s" == n.word
	if plural {
		return false
	}
	if n.certain {
		return true
	}
	// Ordinary words begin sentences too: "Book" and "Look", "Move" and "Moved", "Cuándo" and "Cuánto".
	pastTense := n.word+"d" == other || other+"d" == n.word
	return n.word[0] == other[0] && !pastTense && !n.hasAccent
}

func beginsWithWord(s, word string) bool {
	end := strings.IndexFunc(s, lexicon.SeparatesWords)
	return end >= 0 && strings.EqualFold(s[:end], word)
}

func hasWord(s, word string) bool {
	for w := range strings.FieldsFuncSeq(s, lexicon.SeparatesWords) {
		if !lexicon.IsASCII(w) {
			w = lexicon.BaseLetters(strings.ToLower(w))
		}
		if strings.EqualFold(w, word) {
			return true
		}
	}
	return false
}
