package rank

import (
	"slices"
	"strings"

	"github.com/snipdb/snipdb/storage/internal/speaker"
	"github.com/snipdb/snipdb/storage/text"
)

// subject has the words that say what a query is about: all but stop words, speakers and dates.
type subject []string

// stemBytes is how much of two words must be equal. Truncation is crude stemming, but needs no analyzer.
const stemBytes = 4

func stem(word string) string { return word[:min(len(word), stemBytes)] }

// subjectOf returns the subject of a query without its speakers, given the words of its dates.
func subjectOf(query, dateWords string) (s subject) {
	for _, word := range speaker.Words(query) {
		if len(word) > 1 && text.HasContentWord(word) && !strings.Contains(dateWords, word) {
			s = append(s, stem(word))
		}
	}
	return s
}

// wordsIn returns how many words of a text belong to the subject.
func (s subject) wordsIn(content string) (n int) {
	for _, word := range speaker.Words(content) {
		if slices.ContainsFunc(s, func(other string) bool { return strings.EqualFold(stem(word), other) }) {
			n++
		}
	}
	return n
}

// statementIn returns the traits Statement and ToSpeaker of somebody else's turn, given the preferred speaker's name.
// The first sentence with most of the subject's words decides.
func (s subject) statementIn(turn speaker.Turn, name string) Traits {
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
	case turn.HasRole() || !speaker.HasFirstPerson(turn.Said):
		// Somebody who says "I" without addressing the speaker talks about themselves. An assistant says "I" too, but
		// is rarely the subject.
		return Statement
	}
	return 0
}
