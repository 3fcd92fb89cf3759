package speaker

import (
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/snipdb/snipdb/storage/internal/lexicon"
)

// No analyzer makes a term that begins with a colon.
const (
	// AnyTurn is the term of all turns.
	AnyTurn = ":"
	// AnyQuestion is the term of the turns that are bare questions.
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

// turnsTerm is the term of the turns that have a word in their label. spokenTerm is that of the Spoken ones of these,
// and questionTerm that of the bare questions.
func turnsTerm(word string) string    { return ":" + foldName(word) }
func spokenTerm(word string) string   { return turnsTerm(word) + ":" }
func questionTerm(word string) string { return turnsTerm(word) + ":?" }

// prefixTerm is the term of the labels that begin like a word in a script without spaces. A name may be anywhere in a
// query in such a script, and this term rules out most offsets with one lookup each.
func prefixTerm(word string) string { return ":" + firstRunes(word, 2) + ":*" }

// Terms returns the extra terms of a snippet for the text index. They depend on no other snippet, so an index is the
// same however its document was written.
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
	if !t.HasRole() { // a query never names a role as its speaker: see candidates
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
	// A whole conversation in one snippet counts for each of its speakers.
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
