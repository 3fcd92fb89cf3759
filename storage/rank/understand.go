package rank

import (
	"slices"
	"time"

	"github.com/snipdb/snipdb/storage/internal/dates"
	"github.com/snipdb/snipdb/storage/internal/lang"
	"github.com/snipdb/snipdb/storage/internal/speaker"
	"github.com/snipdb/snipdb/storage/snippet"
	"github.com/snipdb/snipdb/storage/text"
)

// This file is query understanding: it finds the speakers and the period that the text of a search names. That depends
// only on the search and on Clues, which add up over shards, so every node and every shard understands the same.

// maxUnderstoodBytes is the length of the longest text that is taken for a question. The names and dates in a pasted
// page say little about what is wanted.
const maxUnderstoodBytes = 500

// Clues are what Understand needs to know of the searched snippets.
type Clues struct {
	// Turns has the document frequencies of the terms that index the speakers of turns.
	Turns map[string]int
	// FirstMs and LastMs are when the oldest and the newest document of the searched owners were created. They are nil
	// if the text has no date, or if there is no document.
	FirstMs, LastMs *int64
	// YearMs is the latest time for dates.Span that gives a date without a year a period with documents, or nil.
	YearMs *int64
}

// CreatedIn returns when the oldest and the newest document of the searched owners were created, among those of a
// period. Both are nil if there is none.
type CreatedIn func(snippet.Period) (firstMs, lastMs *int64, err error)

// FindClues returns the clues for a search. docFreq counts the searched snippets that have a term. It and created are
// called only if the text may need them.
func FindClues(q *snippet.Search, docFreq func(term string) (int, error), created CreatedIn) (c Clues, err error) {
	if !q.Understand || len(q.Text) > maxUnderstoodBytes {
		return c, nil
	}
	if c.Turns, err = speaker.Count(q.Text, docFreq); err != nil {
		return c, err
	}
	// A time in the search's options overrides a date in its text. OnlyUnderstand asks for the speakers alone.
	hasOwnTime := q.Around.Bounded() || q.CreatedSince != nil || q.CreatedBefore != nil
	if hasOwnTime || q.OnlyUnderstand {
		return c, nil
	}
	list := dates.When(q.Text)
	if len(list) == 0 {
		return c, nil
	}
	if c.FirstMs, c.LastMs, err = created(snippet.Period{}); err != nil {
		return c, err
	}
	lacksYear := list[len(list)-1].Year == 0 // the last date decides the years of those before it
	if lacksYear && c.LastMs != nil {
		c.YearMs, err = findYear(list, notAfterNow(q, addYears(*c.LastMs, 1)), created)
	}
	return c, err
}

// notAfterNow limits a time to that of the search. A document from the future must not decide the year.
func notAfterNow(q *snippet.Search, ms int64) int64 {
	if q.NowMs > 0 {
		return min(ms, q.NowMs)
	}
	return ms
}

// findYear returns Clues.YearMs, going back from latestMs. It skips the years without documents. The day after a period
// counts too, because people tell of yesterday.
//
// A range of dates may end up to a year after a document in it. So the search begins, and goes on, a year after the
// newest document that is left. Otherwise the result would depend on which documents a shard has.
func findYear(list []dates.Date, latestMs int64, created CreatedIn) (*int64, error) {
	for latestMs >= 0 { // this bounds the number of lookups
		from, to := dates.Span(list, time.UnixMilli(latestMs))
		_, lastMs, err := created(snippet.Period{Before: new(to.AddDate(0, 0, 1).UnixMilli())})
		if err != nil || lastMs == nil {
			return nil, err
		}
		if *lastMs >= from.UnixMilli() {
			return &latestMs, nil
		}
		latestMs = min(addYears(latestMs, -1), addYears(*lastMs, 1))
	}
	return nil, nil
}

func addYears(ms int64, years int) int64 {
	return time.UnixMilli(ms).UTC().AddDate(years, 0, 0).UnixMilli()
}

// add adds the clues of another shard.
func (c *Clues) add(other Clues) {
	if c.Turns == nil && len(other.Turns) > 0 {
		c.Turns = map[string]int{}
	}
	for term, n := range other.Turns {
		c.Turns[term] += n
	}
	c.FirstMs = dates.Earlier(c.FirstMs, other.FirstMs)
	c.LastMs = dates.Later(c.LastMs, other.LastMs)
	c.YearMs = dates.Later(c.YearMs, other.YearMs)
}

// Understanding is what the text of a search says besides its words.
type Understanding struct {
	snippet.Understood
	// speaker is the one whose turns are preferred, or "". dates are those that Around spans.
	speaker string
	dates   []dates.Date
	// DateWords are the words of these dates in the text.
	DateWords string
	subject   subject
	// twoVectors is snippet.Search.HasTwoVectors.
	twoVectors bool
	// inEnglish means that the text has a speaker, and is known to be English.
	inEnglish bool
}

// Understand returns what the text of a search names, and the search to run: q, or a copy that has the period as
// Around. snippets is the number of searched snippets.
func Understand(q *snippet.Search, c Clues, snippets int64) (Understanding, *snippet.Search) {
	u := Understanding{twoVectors: q.HasTwoVectors()}
	speakers, rest := speaker.Named(q.Text, c.Turns, snippets)
	if len(speakers) > 0 {
		u.Speakers = speakers
		// With several names, or with "I" as in "What did I tell Ana?", the answer may be in anybody's turn.
		if len(speakers) == 1 && !speaker.IsAboutAsker(q.Text) {
			u.speaker = speakers[0]
			u.inEnglish = lang.IsEnglish(q.Text)
			u.subject = subjectOf(rest, "")
		}
		if text.HasContentWord(rest) { // otherwise the question is about the speaker: "Who is Ana?"
			u.WithoutNames = rest
			u.OnlyTurns = int64(c.Turns[speaker.AnyTurn]) == snippets
		}
	}
	if c.FirstMs == nil || c.LastMs == nil { // FindClues has found no date that applies, or no document
		return u, q
	}
	latest := notAfterNow(q, *c.LastMs)
	if c.YearMs != nil {
		latest = *c.YearMs
	}
	list := dates.When(q.Text)
	from, to := dates.Span(list, time.UnixMilli(latest))
	since := from.UnixMilli()
	before := to.UnixMilli()
	period := snippet.Period{Since: &since, Before: &before}
	// If nothing was written then, the date is the subject of the question. If everything was, it decides nothing.
	slack := aroundHalfLifeMs(period)
	outsideAll := before+slack <= *c.FirstMs || since-slack > *c.LastMs
	spansAll := since <= *c.FirstMs && *c.LastMs < before
	if outsideAll || spansAll {
		return u, q
	}
	around := *q
	around.Around = period
	u.Around = period
	u.dates = list
	u.DateWords = dates.Words(q.Text)
	u.subject = subjectOf(rest, u.DateWords)
	return u, &around
}

// Traits say how a snippet relates to what a search has understood. Shards exchange their values.
type Traits uint8

// The traits.
const (
	// BySpeaker is a turn of the preferred speaker, or several turns of which one is.
	BySpeaker Traits = 1 << iota
	// ByOther is any other turn.
	ByOther
	// Labelled has a label and names no speaker. It may be a turn, or else a note with a heading or an entry of an FAQ.
	Labelled
	// AboutDate names a date of the query.
	AboutDate
	// OnlyDate is AboutDate, and has no word of what the query asks about that time.
	OnlyDate
	// Statement is ByOther or Labelled, and tells something that may be about the preferred speaker.
	Statement
	// ToSpeaker is a Statement that addresses or names that speaker, or a snippet that is no turn and names them.
	ToSpeaker
	// BeginsNamedSection is the first snippet below a heading that the query names. Shards set it in every hybrid search.
	BeginsNamedSection
)

// IsTurn reports whether the snippet is compared with the vector for turns.
func (t Traits) IsTurn() bool { return t&(BySpeaker|ByOther|Labelled) != 0 }

// Ranks reports whether the ranking depends on the traits of hits.
func (u *Understanding) Ranks() bool { return u.speaker != "" || len(u.dates) > 0 || u.twoVectors }

// NeedsRelevance reports whether the ranking may ask for the relevance of a hit with some traits.
func (u *Understanding) NeedsRelevance(t Traits) bool {
	if len(u.dates) > 0 {
		return true // see isAnswered
	}
	// A statement is compared with the hits that keep their scores. The remaining turns of others are just demoted.
	justDemoted := t&ByOther != 0 && t&Statement == 0
	return u.speaker != "" && !justDemoted
}

// TraitsOf returns the traits of a snippet, except for those of StatementOf.
func (u *Understanding) TraitsOf(title, content string) (traits Traits) {
	if dates.AnyIn(content, u.dates) || dates.AnyIn(title, u.dates) {
		traits = AboutDate
		// A query without a subject asks about the date itself.
		if len(u.subject) > 0 && u.subject.wordsIn(content)+u.subject.wordsIn(title) == 0 {
			traits |= OnlyDate
		}
	}
	turn, isTurn := speaker.Cut(content)
	if !isTurn {
		return traits
	}
	// The snippet begins with a label, but notes and FAQs do so too. The surer signs of a turn are tested first.
	hasTurnOfSpeaker := u.speaker != "" && (turn.By(u.speaker) || turn.FollowedBy(u.speaker))
	switch {
	case hasTurnOfSpeaker:
		traits |= BySpeaker
	case turn.Spoken() && !turn.IsQA(), slices.ContainsFunc(u.Speakers, turn.By):
		traits |= ByOther
	case slices.ContainsFunc(u.Speakers, turn.Mentions): // it is a fact: "Allergy: Ana can't eat nuts."
	case turn.HasRole() && !turn.IsQA():
		traits |= ByOther
	default:
		traits |= Labelled
	}
	return traits
}

// MayState reports whether a snippet with some traits may be a Statement, or a fact about the preferred speaker.
func (u *Understanding) MayState(t Traits) bool {
	mayBeFact := u.twoVectors && !t.IsTurn() // only preferFact asks, which needs two vectors
	return u.speaker != "" && (t&(ByOther|Labelled) != 0 || mayBeFact)
}

// StatementOf returns the traits Statement and ToSpeaker of a snippet that MayState. They cost more than all others
// together, and matter only for the best few hits.
func (u *Understanding) StatementOf(content string) Traits {
	if u.TraitsOf("", content).IsTurn() {
		turn, _ := speaker.Cut(content)
		return u.subject.statementIn(turn, u.speaker, u.inEnglish)
	}
	if (speaker.Turn{Said: content}).Mentions(u.speaker) {
		return ToSpeaker
	}
	return 0
}
