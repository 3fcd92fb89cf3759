package speaker

import (
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/snipdb/snipdb/storage/search/internal/lexicon"
)

// These terms begin with a colon, so they can't collide with the terms that analyzers make from words.
const (
	// AnyTurn is the index term that every turn has.
	AnyTurn = ":"
	// AnyQuestion is the index term that a turn has if it is a bare question (see Turn.isBareQuestion).
	AnyQuestion = "::?"
)

// foldName returns a word of a name without capitals and accents, which people often leave out when they type.
func foldName(word string) string { return lexicon.BaseLetters(strings.ToLower(word)) }

// isSameName reports whether two words differ at most in capitals and accents.
func isSameName(a, b string) bool {
	if isASCII(a) && isASCII(b) { // the common case needs no allocation
		return strings.EqualFold(a, b)
	}
	return strings.EqualFold(foldName(a), foldName(b))
}

func isASCII(word string) bool { return utf8.RuneCountInString(word) == len(word) }

// turnsTerm returns the index term of every turn whose label contains word. Such a turn also has spokenTerm if it is
// Spoken, and questionTerm if it is a bare question.
func turnsTerm(word string) string    { return ":" + foldName(word) }
func spokenTerm(word string) string   { return turnsTerm(word) + ":" }
func questionTerm(word string) string { return turnsTerm(word) + ":?" }

// prefixTerm returns the index term of the labels that begin with the same two characters as word. It is for scripts
// without spaces, in which a name may start at any offset of a query. One lookup of this term usually rules out all
// names at an offset.
func prefixTerm(word string) string { return ":" + firstRunes(word, 2) + ":*" }

// Terms returns the extra index terms of a snippet that is a turn, and otherwise nil. They depend on no other snippet,
// so the index is the same whether a document was written at once or snippet by snippet.
func Terms(text string) []string {
	t, ok := Cut(text)
	if !ok {
		return nil
	}
	terms := []string{AnyTurn}
	talkers := talkersIn(text)
	spoken := t.Spoken()
	isQuestion := spoken && len(talkers) == 0 && t.isBareQuestion()
	if isQuestion {
		terms = append(terms, AnyQuestion)
	}
	if !t.HasRole() { // a role needs no terms, because candidates never takes a role for a speaker's name
		for _, word := range Words(t.Label) {
			terms = appendLabelTerms(terms, word)
			if spoken {
				terms = append(terms, spokenTerm(word))
			}
			if isQuestion {
				terms = append(terms, questionTerm(word))
			}
		}
	}
	// If the snippet holds a whole conversation, index it as a turn of each of its speakers.
	for _, word := range talkers {
		if !slices.Contains(terms, turnsTerm(word)) {
			terms = appendLabelTerms(terms, word)
		}
	}
	return terms
}

func appendLabelTerms(terms []string, word string) []string {
	if isUnspaced(word) {
		terms = append(terms, prefixTerm(word))
	}
	return append(terms, turnsTerm(word))
}
