package language

import (
	"slices"
	"strings"

	"github.com/snipdb/snipdb/storage/search/internal/language/internal/langid"
	"github.com/snipdb/snipdb/storage/search/internal/language/internal/speaker"
	"github.com/snipdb/snipdb/storage/search/internal/lexicon"
)

// subject has the words that say what a query is about: all but stop words, speakers and dates.
type subject []string

// stemRunes is how many leading characters two words must share to count as the same word. Truncation is crude
// stemming, but needs no analyzer.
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

// subjectOf returns the subject of a query from which the speakers' names have been removed. It leaves out dateWords,
// the words of the query's dates.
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

// HasSubject reports whether a snippet or its title has every word of the query's subject.
func (q *Question) HasSubject(title, content string) bool {
	missing := slices.Clone(q.subject)
	for word := range speaker.Tokens(title + "\n" + content) {
		missing = slices.DeleteFunc(missing, func(other string) bool { return strings.EqualFold(stem(word), other) })
	}
	return len(missing) == 0
}

// statementIn decides which of the traits Statement and ToSpeaker a turn has. name is the preferred speaker, and the
// turn is by somebody else. It examines the sentence that has the most words of the subject, or the first such sentence
// in a tie. inEnglish means that the query is English.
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
	case asks: // the turn asks about the subject instead of stating something
		return 0
	case speaker.Concerns(best, name):
		return Statement | ToSpeaker
	case turn.HasRole(): // an assistant says "I" too, but rarely talks about itself
		return Statement
	case speaker.HasFirstPerson(turn.Said): // the turn is about its own author, not about the preferred speaker
		return 0
	case inEnglish || langid.IsEnglish(turn.Said):
		// An English turn without "I" is probably not about its author. In other languages the first person isn't
		// detected, so assume that people talk about themselves, as they mostly do.
		return Statement
	}
	return 0
}
