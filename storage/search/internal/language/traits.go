package language

import (
	"slices"

	"github.com/snipdb/snipdb/storage/search/internal/language/internal/dates"
	"github.com/snipdb/snipdb/storage/search/internal/language/internal/langid"
	"github.com/snipdb/snipdb/storage/search/internal/language/internal/speaker"
)

// Traits is a bit set that says how a snippet relates to a Question. Shards send these bits to each other, so their
// values must never change.
type Traits uint8

// These traits are documented at rank.Traits. The eighth bit is reserved for package rank.
const (
	BySpeaker Traits = 1 << iota
	ByOther
	Labelled
	AboutDate
	OnlyDate
	Statement
	ToSpeaker
)

// IsTurn reports whether the snippet is, or may be, a turn of a conversation.
func (t Traits) IsTurn() bool { return t&(BySpeaker|ByOther|Labelled) != 0 }

// TraitsOf returns the traits of a snippet, except Statement and ToSpeaker, which StatementOf computes.
func (q *Question) TraitsOf(title, content string) (traits Traits) {
	if dates.AnyIn(content, q.dates) || dates.AnyIn(title, q.dates) {
		traits = AboutDate
		// OnlyDate marks a snippet that has the date but nothing of the subject. It doesn't apply if the query has no
		// subject, because such a query asks about the date itself.
		if len(q.subject) > 0 && q.subject.wordsIn(content)+q.subject.wordsIn(title) == 0 {
			traits |= OnlyDate
		}
	}
	turn, isTurn := speaker.Cut(content)
	if !isTurn {
		return traits
	}
	// The snippet begins with a label, but notes and FAQs do so too. The surer signs of a turn are tested first.
	hasTurnOfSpeaker := q.Preferred != "" && (turn.By(q.Preferred) || turn.FollowedBy(q.Preferred))
	switch {
	case hasTurnOfSpeaker:
		traits |= BySpeaker
	case turn.Spoken() && !turn.IsQA(), slices.ContainsFunc(q.Speakers, turn.By):
		traits |= ByOther
	case slices.ContainsFunc(q.Speakers, turn.Mentions): // it is a fact: "Allergy: Ana can't eat nuts."
	case turn.HasRole() && !turn.IsQA():
		traits |= ByOther
	default:
		traits |= Labelled
	}
	return traits
}

// StatementOf returns which of the traits Statement and ToSpeaker a snippet has. It is for snippets that aren't turns
// of the preferred speaker.
func (q *Question) StatementOf(content string) Traits {
	if q.TraitsOf("", content).IsTurn() {
		turn, _ := speaker.Cut(content)
		return q.subject.statementIn(turn, q.Preferred, q.inEnglish)
	}
	if (speaker.Turn{Said: content}).Mentions(q.Preferred) {
		return ToSpeaker
	}
	return 0
}

// Labels caches, for one search, which labels are speakers. The zero value is ready to use.
type Labels struct{ speaks, maySpeak map[string]bool }

// IsTurn reports whether a snippet is part of a conversation. A role as its label proves that. Any other label is
// judged by the other snippets that it begins. snippets is the total number of snippets that docFreq covers.
func (l *Labels) IsTurn(content string, snippets int64, docFreq DocFreq) (bool, error) {
	turn, hasLabel := speaker.Cut(content)
	if !hasLabel || turn.IsQA() {
		return false, nil
	}
	if turn.HasRole() {
		return true, nil
	}
	if maySpeak, known := l.maySpeak[turn.Label]; known {
		return maySpeak, nil
	}
	maySpeak, err := speaker.MaySpeak(turn.Label, snippets, docFreq)
	if err != nil {
		return false, err
	}
	if l.maySpeak == nil {
		l.maySpeak = map[string]bool{}
	}
	l.maySpeak[turn.Label] = maySpeak
	return maySpeak, nil
}

// IsSpeaker reports whether the label of a snippet with the trait Labelled names a speaker, judging by the other
// snippets with that label. It is always false for English, where TraitsOf has already recognized turns by their
// pronouns. In other languages, a turn that is stored as a document of its own would be mistaken for a note without
// this check. snippets is the total number of snippets that docFreq covers.
func (l *Labels) IsSpeaker(query, content string, snippets int64, docFreq DocFreq) (bool, error) {
	turn, _ := speaker.Cut(content)
	if turn.IsQA() || langid.IsEnglish(query) || langid.IsEnglish(turn.Said) {
		return false, nil
	}
	if speaks, known := l.speaks[turn.Label]; known {
		return speaks, nil
	}
	speaks, err := speaker.Speaks(turn.Label, snippets, docFreq)
	if err != nil {
		return false, err
	}
	if l.speaks == nil {
		l.speaks = map[string]bool{}
	}
	l.speaks[turn.Label] = speaks
	return speaks, nil
}
