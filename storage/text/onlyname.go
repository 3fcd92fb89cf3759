package text

import (
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/snipdb/snipdb/storage/internal/lang"
)

// A name takes up much of the vector of a short text, and it is a rare word. So "When is Lucia's birthday?" matches
// "Lucia has two cats" by vector and by text about as well as an answer does. This file recognizes such a hit.

// maxQuestionWords is the length of the longest query that a name can dominate.
const maxQuestionWords = 32

// askedWord is a word of a query.
type askedWord struct {
	word string // in lower case
	// mayBeName is true if the query writes it like a name, or has no capital letters at all.
	mayBeName bool
	// isFunctionWord is true if it says little about what is asked.
	isFunctionWord bool
	// foundAt is the position of its first occurrence among the words of the hit, from 1. It is 0 if there is none.
	foundAt int
}

// SharesOnlyName reports whether a text has a name of a query, and none of the words that say what the query asks about
// that name. It is false if there are no such words, as in "Who is Ana?". A name is a run of words that both write with
// a capital letter, so none is found in a script without capitals.
func SharesOnlyName(query, s string) bool {
	if strings.ContainsFunc(query, lang.Unspaced) { // its words can't be told apart, so none would seem to be shared
		return false
	}
	language := guessLanguage(query, s)
	asked := askedWords(query, language)
	if !slices.ContainsFunc(asked, func(w askedWord) bool { return w.mayBeName }) {
		return false
	}
	forms := formMatcher{english: language.mayBeEnglish()}
	position := 0
	for written := range strings.FieldsFuncSeq(s, separatesWords) {
		position++
		word := strings.ToLower(written)
		if language.hasStopWord(word) {
			continue
		}
		for i := range asked {
			w := &asked[i]
			isName := w.mayBeName && isCapitalized(written)
			matters := isName || !w.isFunctionWord
			if !matters || !forms.match(w.word, word) {
				continue
			}
			// An English name has no other forms, so "Refunds" is only capitalized because it begins a sentence.
			isInflected := forms.english && w.word != word
			if !isName || isInflected {
				return false
			}
			if w.foundAt == 0 {
				w.foundAt = position
			}
		}
	}
	lacks := func(w askedWord) bool { return w.foundAt == 0 && !w.isFunctionWord }
	return foundRuns(asked) == 1 && slices.ContainsFunc(asked, lacks)
}

// askedWords returns the words of a query, or nil if it has too many.
func askedWords(query string, language languages) (asked []askedWord) {
	anyCase := !strings.ContainsFunc(query, unicode.IsUpper)
	before := ""
	for written := range strings.FieldsFuncSeq(query, separatesWords) {
		if len(asked) == maxQuestionWords {
			return nil
		}
		word := strings.ToLower(written)
		// A capitalized word may have had no vote in guessLanguage, so English is always tried.
		isStopWord := language.hasStopWord(word) || stopWords()[Standard][word]
		writtenLikeName := anyCase || isCapitalized(written)
		asked = append(asked, askedWord{
			word:      word,
			mayBeName: writtenLikeName && !isStopWord && !language.isCommonNounAfter(before),
			// The lists of other languages lack many function words, and most languages have none.
			isFunctionWord: isStopWord || !language.mayBeEnglish() && isShort(word),
		})
		before = written
	}
	return asked
}

// foundRuns returns how many runs of words a hit has that are adjacent both there and in the query.
func foundRuns(asked []askedWord) (runs int) {
	previous := 0
	for _, w := range asked {
		continuesRun := previous > 0 && w.foundAt == previous+1
		if w.foundAt > 0 && !continuesRun {
			runs++
		}
		previous = w.foundAt
	}
	return runs
}

// Two words count as forms of one if they begin alike, and what follows is no longer than an ending. English has a
// stemmer for short words, so there the beginning must be longer: "allergy" is "allergic", but "salary" no "salad".
const (
	minSharedLetters, minSharedEnglishLetters = 3, 5
	maxShorterEnding, maxLongerEnding         = 2, 4
)

// formMatcher compares words without an index or an analyzer.
type formMatcher struct {
	english bool
	stemmer *stemmer // nil until it is needed
}

// match reports whether two words in lower case are probably forms of the same word.
func (m *formMatcher) match(a, b string) bool {
	if a == b {
		return true
	}
	shared := commonPrefix(a, []byte(b))
	endingA := utf8.RuneCountInString(a[shared:])
	endingB := utf8.RuneCountInString(b[shared:])
	onlyEndingsDiffer := min(endingA, endingB) <= maxShorterEnding && max(endingA, endingB) <= maxLongerEnding
	sharedLetters := utf8.RuneCountInString(a[:shared])
	if !m.english {
		return onlyEndingsDiffer && sharedLetters >= minSharedLetters
	}
	if onlyEndingsDiffer && sharedLetters >= minSharedEnglishLetters {
		return true
	}
	// Stemming is slow, and only an irregular form begins with another letter than its stem.
	if shared == 0 && irregularForms()[a] == "" && irregularForms()[b] == "" {
		return false
	}
	if m.stemmer == nil {
		m.stemmer = newStemmer()
	}
	return m.stemmer.stemHash(a) == m.stemmer.stemHash(b)
}
