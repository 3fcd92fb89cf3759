package language

import (
	"slices"
	"strings"

	"github.com/snipdb/snipdb/storage/internal/language/internal/langid"
	"github.com/snipdb/snipdb/storage/internal/language/internal/speaker"
	"github.com/snipdb/snipdb/storage/internal/lexicon"
)

// subject has the words that say what a query is about: all but stop words, speakers and dates.
type subject []string

// stemRunes is how much of two words must be equal. Truncation is crude stemming, but needs no analyzer.
const stemRunes = 4

func stem(word string) string {
	n := 0
	for i := range word {
		if n == stemRunes {
			return word[:i]
		}
		n++
	}
	return word
}

// subjectOf returns the subject of a query without its speakers, given the words of its dates.
func subjectOf(query, dateWords string) (s subject) {
	for word := range speaker.Tokens(query) {
		if len(word) > 1 && lexicon.HasContentWord(word) && !strings.Contains(dateWords, word) {
			s = append(s, stem(word))
		}
	}
	return s
}

// wordsIn returns how many words of a text belong to the subject.
func (s subject) wordsIn(content string) (n int) {
	for word := range speaker.Tokens(content) {
		if slices.ContainsFunc(s, func(other string) bool { return strings.EqualFold(stem(word), other) }) {
			n++
		}
	}
	return n
}

// statementIn returns the traits Statement and ToSpeaker of somebody else's turn, given the preferred speaker's name.
// The first sentence with most of the subject's words decides. inEnglish means that the query is English.
func (s subject) statementIn(turn speaker.Turn, name string, inEnglish bool) Traits {
	var best string
	mostWords := -1
	asks := false // whether a sentence with mostWords is a question
	for sentence := range speaker.Sentences(turn.Said) {
		switch n := s.wordsIn(sentence); {
		case n > mostWords:
			best = sentence
			mostWords = n
			asks = speaker.Asks(sentence)
		case n == mostWords:
			asks = asks || speaker.Asks(sentence)
		}
	}
	switch {
	case asks: // the turn asks about the subject, and doesn't tell
		return 0
	case speaker.Concerns(best, name):
		return Statement | ToSpeaker
	case turn.HasRole(): // an assistant says "I" too, but is rarely the subject
		return Statement
	case speaker.HasFirstPerson(turn.Said): // whoever says "I" without addressing the speaker talks about themselves
		return 0
	case inEnglish || langid.IsEnglish(turn.Said):
		// In other languages, a turn without "I" shows nothing, and people mostly do talk about themselves.
		return Statement
	}
	return 0
}
