package names

import (
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/snipdb/snipdb/storage/search/internal/language/internal/langid"
	"github.com/snipdb/snipdb/storage/search/internal/lexicon"
)

// A name takes up much of the vector of a short text, and it is a rare word. So "When is Lucia's birthday?" matches
// "Lucia has two cats" by vector and by text about as well as an answer does. This file recognizes such a hit.

// maxQuestionWords is the length of the longest query that a name can dominate.
const maxQuestionWords = 32

// askedWord is a word of a query.
type askedWord struct {
	form
	capitalized bool
	// mayBeName is true if the query writes it like a name, or has no capital letters at all.
	mayBeName bool
	// isFunctionWord is true if it says little about what is asked.
	isFunctionWord bool
	// foundAt is the position of its first occurrence in the hit, from 1, not counting stop words. It is 0 if there
	// is none.
	foundAt int
}

// NameQuery is a query that is analysed once for all its hits. It belongs to one goroutine.
type NameQuery struct {
	query       string // empty if no name can dominate the query
	inTitleCase bool
	votes       langid.Query
	// words has the result of askedWords for each language that a hit has suggested.
	words map[langid.Set][]askedWord
	// found is the memory for the result of wordsFoundAsNames.
	found []askedWord
}

// NewNameQuery analyses a query.
func NewNameQuery(query string) *NameQuery {
	// No name dominates a pasted text. A script without spaces can't be split into words, so a hit would wrongly seem to
	// share none with the query.
	if len(query) > maxQuestionBytes || strings.ContainsFunc(query, lexicon.Unspaced) {
		return &NameQuery{}
	}
	return &NameQuery{
		query: query, inTitleCase: isInTitleCase(query), votes: langid.NewQuery(query),
		words: map[langid.Set][]askedWord{},
	}
}

// SharesOnlyName reports whether a text has a name of a query, and none of the words that say what the query asks about
// that name. It is false if there are no such words, as in "Who is Ana?". A name is a run of words that both write with
// a capital letter, so none is found in a script without capitals. "Ana and Ben" is one run.
func (q *NameQuery) SharesOnlyName(s string) bool { return foundRuns(q.wordsFoundAsNames(s)) == 1 }

// MayShareOnlyName is like SharesOnlyName, but also true if a title could supply the name. Titles capitalize ordinary
// words too, so the query must have a capital letter that its beginning doesn't explain.
func (q *NameQuery) MayShareOnlyName(s string) bool {
	asked := q.wordsFoundAsNames(s)
	if len(asked) == 0 {
		return false
	}
	runs := foundRuns(asked)
	hasSureName := slices.ContainsFunc(asked[1:], func(w askedWord) bool { return w.mayBeName && w.capitalized })
	return runs == 1 || runs == 0 && hasSureName && !q.inTitleCase
}

// wordsFoundAsNames returns the words of a query, with foundAt set for each word that the text s contains as a name. It
// returns nil if s can't be a match by name alone: the query has no name, s contains a content word of the query other
// than as a name, or s contains all the query's content words.
func (q *NameQuery) wordsFoundAsNames(s string) []askedWord {
	if q.query == "" {
		return nil
	}
	language := q.votes.Guess(s)
	if _, analysed := q.words[language]; !analysed {
		q.words[language] = askedWords(q.query, language)
	}
	asked := append(q.found[:0], q.words[language]...)
	q.found = asked
	if !slices.ContainsFunc(asked, func(w askedWord) bool { return w.mayBeName }) {
		return nil
	}
	english := language.MayBeEnglish()
	position := 0
	for written := range strings.FieldsFuncSeq(s, lexicon.SeparatesWords) {
		word := strings.ToLower(written)
		if language.HasStopWord(word) {
			continue
		}
		if !isNameParticle(written) {
			position++
		}
		found := newForm(word)
		for i := range asked {
			w := &asked[i]
			isName := w.mayBeName && lexicon.IsCapitalized(written)
			matters := isName || !w.isFunctionWord
			if !matters || !w.matches(found, english) {
				continue
			}
			// An English name has no other forms, so "Refunds" is only capitalized because it begins a sentence.
			isInflected := english && w.word != found.word
			if !isName || isInflected {
				return nil
			}
			if w.foundAt == 0 {
				w.foundAt = position
			}
		}
	}
	lacks := func(w askedWord) bool { return w.foundAt == 0 && !w.isFunctionWord }
	if !slices.ContainsFunc(asked, lacks) {
		return nil
	}
	return asked
}

// isNameParticle reports whether a word is one that names have in lower case: "van Dyke", "Leonardo da Vinci".
func isNameParticle(written string) bool {
	switch written {
	case "van", "von", "der", "den", "ten", "ter", "de", "del", "della", "di", "da", "dos", "du", "la", "le",
		"al", "el", "bin", "ibn":
		return true
	}
	return false
}

// maxShortLetters is the maximum length of a short word. In any language, most short words are function words, such as
// "the" and "of".
const maxShortLetters = 3

func isShortWord(word string) bool { return utf8.RuneCountInString(word) <= maxShortLetters }

// askedWords returns the words of a query, or nil if it has too many.
func askedWords(query string, language langid.Set) (asked []askedWord) {
	anyCase := !strings.ContainsFunc(query, unicode.IsUpper)
	before := ""
	for written := range strings.FieldsFuncSeq(query, lexicon.SeparatesWords) {
		if len(asked) == maxQuestionWords {
			return nil
		}
		word := strings.ToLower(written)
		// Always check the English stop words too. langid.Guess ignores most capitalized words, so it may have missed
		// that the query is English.
		isStopWord := language.HasStopWord(word) || lexicon.IsEnglishStopWord(word)
		writtenLikeName := anyCase || lexicon.IsCapitalized(written)
		asked = append(asked, askedWord{
			form:        newForm(word),
			capitalized: lexicon.IsCapitalized(written),
			mayBeName:   writtenLikeName && !isStopWord && !language.IsCommonNounAfter(before),
			// The lists of other languages lack many function words, and most languages have none.
			isFunctionWord: isStopWord || !language.MayBeEnglish() && isShortWord(word),
		})
		before = written
	}
	// A particle says nothing if a name follows it. Otherwise "van" is a vehicle.
	beforeName := false
	for i, w := range slices.Backward(asked) {
		inName := beforeName && !w.capitalized && isNameParticle(w.word)
		if inName {
			asked[i].isFunctionWord = true
		}
		beforeName = inName || w.capitalized
	}
	return asked
}

// foundRuns returns how many runs of words a hit has that are adjacent both there and in the query, in any order and
// apart from function words.
func foundRuns(asked []askedWord) (runs int) {
	previous := 0
	for _, w := range asked {
		if w.isFunctionWord && w.foundAt == 0 {
			continue
		}
		continuesRun := previous > 0 && max(w.foundAt-previous, previous-w.foundAt) == 1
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

// form is a word that is compared without an index or an analyzer.
type form struct {
	word      string // in lower case, without accents
	irregular bool
}

func newForm(lowerCase string) form {
	word := lexicon.BaseLetters(lowerCase)
	return form{word, lexicon.IrregularForms()[word] != ""}
}

// matches reports whether two words are probably forms of the same word.
func (f form) matches(other form, english bool) bool {
	a, b := f.word, other.word
	if a == b {
		return true
	}
	shared := lexicon.CommonPrefix(a, []byte(b))
	endingA := utf8.RuneCountInString(a[shared:])
	endingB := utf8.RuneCountInString(b[shared:])
	onlyEndingsDiffer := min(endingA, endingB) <= maxShorterEnding && max(endingA, endingB) <= maxLongerEnding
	sharedLetters := utf8.RuneCountInString(a[:shared])
	if !english {
		return onlyEndingsDiffer && sharedLetters >= minSharedLetters
	}
	if onlyEndingsDiffer && sharedLetters >= minSharedEnglishLetters {
		return true
	}
	// Stemming is slow, and only an irregular form begins with another letter than its stem.
	if shared == 0 && !f.irregular && !other.irregular {
		return false
	}
	return lexicon.StemHash(a) == lexicon.StemHash(b)
}
