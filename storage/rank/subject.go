package rank

import (
	"slices"
	"strings"

	"github.com/snipdb/snipdb/storage/internal/speaker"
	"github.com/snipdb/snipdb/storage/text"
)

// subject has the words that say what a query is about: those that are no stop words, speakers or dates.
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
// The first sentence with most of the subject's words decides, and none with as many may be a question. Whoever says
// "I" and doesn't address the other talks about themselves. An assistant says "I" too, but is rarely the subject.
func (s subject) statementIn(turn speaker.Turn, name string) Traits {
	best, most, asks := "", -1, false
	for sentence := range speaker.Sentences(turn.Said) {
		switch n := s.wordsIn(sentence); {
		case n > most:
			best, most, asks = sentence, n, speaker.Asks(sentence)
		case n == most:
			asks = asks || speaker.Asks(sentence)
		}
	}
	switch {
	case asks:
		return 0
	case speaker.Concerns(best, name):
		return Statement | ToSpeaker
	case turn.HasRole() || !speaker.HasFirstPerson(turn.Said):
		return Statement
	}
	return 0
}
