package rank

import (
	"time"

	"github.com/snipdb/snipdb/storage/search/internal/language"
	"github.com/snipdb/snipdb/storage/search/internal/unixms"
	"github.com/snipdb/snipdb/storage/search/text"
	"github.com/snipdb/snipdb/storage/snippet"
)

// This file implements query understanding. Package language finds the speakers and dates in the text of a search, and
// this file checks them against the searched documents. The result depends only on the search and on the Clues of all
// shards combined, so every node and every shard interprets a query in the same way.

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
	// YearMs resolves a date without a year, such as "8 May": the date means its last occurrence up to YearMs. YearMs
	// is chosen so that this is the latest occurrence with documents from that date or the day after (see findYear). It
	// is nil if no occurrence has documents.
	YearMs *int64
}

// CreatedIn returns when the oldest and the newest document of the searched owners were created, among those of a
// period. Both are nil if there is none.
type CreatedIn func(snippet.Period) (firstMs, lastMs *int64, err error)

// FindClues returns the clues for a search. docFreq counts the searched snippets that have a term. FindClues calls
// docFreq and created only if the query's text may need them.
func FindClues(q *snippet.Search, docFreq func(term string) (int, error), created CreatedIn) (c Clues, err error) {
	isLong := len(q.Text) > maxUnderstoodBytes
	if isLong && mayRankTurns(q) { // that needs only the number of turns
		c.Turns, err = language.CountTurns("", docFreq)
		return c, err
	}
	if !q.Understand || isLong {
		return c, nil
	}
	if c.Turns, err = language.CountTurns(Wanted(q, q.Text), docFreq); err != nil {
		return c, err
	}
	// A time in the search's options overrides a date in its text. OnlyUnderstand asks for the speakers alone.
	hasOwnTime := q.Around.Bounded() || q.CreatedSince != nil || q.CreatedBefore != nil
	if hasOwnTime || q.OnlyUnderstand {
		return c, nil
	}
	list := datesOf(q)
	if list.IsEmpty() {
		return c, nil
	}
	if c.FirstMs, c.LastMs, err = created(snippet.Period{}); err != nil {
		return c, err
	}
	if list.LacksYear() && c.LastMs != nil {
		c.YearMs, err = findYear(list, notAfterNow(q, addYears(*c.LastMs, 1)), created)
	}
	return c, err
}

// Wanted returns the text of a search, or its correction, without what it excludes. An excluded word names no speaker
// and no date.
func Wanted(q *snippet.Search, query string) string {
	if !q.ParsesOperators() {
		return query
	}
	return text.Wanted(query)
}

// datesOf returns the dates in the text of a search.
func datesOf(q *snippet.Search) language.Dates {
	if q.UserTime.IsZero() {
		return language.DatesIn(Wanted(q, q.Text), q.NowMs)
	}
	return language.DatesAt(Wanted(q, q.Text), q.UserTime)
}

// notAfterNow limits a time to that of the search. A document from the future must not decide the year.
func notAfterNow(q *snippet.Search, ms int64) int64 {
	if !q.UserTime.IsZero() {
		return min(ms, q.UserTime.UnixMilli())
	}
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
func findYear(list language.Dates, latestMs int64, created CreatedIn) (*int64, error) {
	for latestMs >= 0 { // this bounds the number of lookups
		from, to := list.Span(time.UnixMilli(latestMs))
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
	c.FirstMs = unixms.Earlier(c.FirstMs, other.FirstMs)
	c.LastMs = unixms.Later(c.LastMs, other.LastMs)
	c.YearMs = unixms.Later(c.YearMs, other.YearMs)
}

// Understanding is what the text of a search says besides its words.
type Understanding struct {
	snippet.Understood
	// Wanted is the text that was understood.
	Wanted string
	// DateWords are the words of the query from which the period Around was derived, as they were typed.
	DateWords string
	question  language.Question
	// hasSpeaker means that one speaker's turns are preferred, and hasDates that Around comes from the text.
	hasSpeaker, hasDates bool
	// sparesOrdinary is the result of SparesOrdinary.
	sparesOrdinary bool
	// isAside means that the date stands in another sentence than the question.
	isAside bool
	// twoVectors is snippet.Search.HasTwoVectors.
	twoVectors bool
	// ranksTurns is the result of RanksTurns.
	ranksTurns bool
}

// Understand returns what the text of a search names, and the search to run: q, or a copy that has the period as
// Around. snippets is the number of searched snippets.
func Understand(q *snippet.Search, c Clues, snippets int64) (Understanding, *snippet.Search) {
	u := Understanding{Wanted: Wanted(q, q.Text), twoVectors: q.HasTwoVectors()}
	u.question = language.Parse(u.Wanted, c.Turns, snippets)
	u.hasSpeaker = u.question.Preferred != ""
	u.ranksTurns = mayRankTurns(q) && snippetsPerTurn*int64(c.Turns[language.AnyTurn]) >= max(snippets, 1)
	u.Speakers = u.question.Speakers
	u.WithoutNames = u.question.WithoutNames
	u.OnlyTurns = u.WithoutNames != "" && int64(c.Turns[language.AnyTurn]) == snippets
	if c.FirstMs == nil || c.LastMs == nil { // FindClues has found no date that applies, or no document
		return u, q
	}
	latest := notAfterNow(q, *c.LastMs)
	if c.YearMs != nil {
		latest = *c.YearMs
	}
	list := datesOf(q)
	from, to := list.Span(time.UnixMilli(latest))
	since := from.UnixMilli()
	before := to.UnixMilli()
	period := snippet.Period{Since: &since, Before: &before}
	// If nothing was written then, the date is the subject of the question. If everything was, it decides nothing.
	slack := aroundHalfLifeMs(period)
	outsideAll := before+slack <= *c.FirstMs || since-slack > *c.LastMs
	spansAll := since <= *c.FirstMs && *c.LastMs < before
	// A relative date before the oldest document is no date to rank by. For example, if all documents are from today,
	// "yesterday" is searched as an ordinary word.
	allAreNewer := list.AreRelative() && before <= *c.FirstMs
	if outsideAll || spansAll || allAreNewer {
		return u, q
	}
	around := *q
	around.Around = period
	u.Around = period
	u.hasDates = true
	u.DateWords = u.question.UseDates(list)
	u.isAside = u.question.IsAside(list)
	asksByDate := !u.isAside && (u.lacksTopic(q) || u.question.AsksWhatHappened())
	u.sparesOrdinary = len(u.Speakers) == 0 && !asksByDate
	return u, &around
}

// SparesOrdinary reports whether the query's date may be a mere aside, as in "I joined last week. How do I get a
// laptop?", so that ordinary documents get only a small boost by it. A date keeps its full boost if the query asks
// about a speaker of the searched conversations, or if the date is part of a question that says little else or asks
// only what happened.
func (u *Understanding) SparesOrdinary() bool { return u.sparesOrdinary }

// Kind says how much a date in the query says about a hit. Shards exchange these values.
type Kind uint8

// The kinds.
const (
	// Memory is a turn of a conversation, or a remembered fact. People ask for these by their time.
	Memory Kind = iota
	// OnTopic is any other snippet that has every word of the query besides the date, if the date is part of the
	// question. An aside would have brought words of its own, such as "joined", so the date is probably what tells such
	// hits apart.
	OnTopic
	// Ordinary is any other snippet.
	Ordinary
)

// KindOf returns the kind of a snippet that is no Memory.
func (u *Understanding) KindOf(title, content string) Kind {
	if !u.isAside && u.question.HasSubject(title, content) {
		return OnTopic
	}
	return Ordinary
}

// lacksTopic reports whether the text of a search has at most one content word besides its speakers and dates, as
// "What did we decide yesterday?" has.
func (u *Understanding) lacksTopic(q *snippet.Search) bool {
	return q.Understand && len(q.Text) <= maxUnderstoodBytes && u.question.WordsBesides(datesOf(q)) <= 1
}

// Traits say how a snippet relates to what a search has understood. Shards exchange their values.
type Traits uint8

// The traits.
const (
	// BySpeaker is a turn of the preferred speaker, or several turns of which one is.
	BySpeaker = Traits(language.BySpeaker)
	// ByOther is any other turn.
	ByOther = Traits(language.ByOther)
	// Labelled has a label and names no speaker. It may be a turn, or else a note with a heading or an entry of an FAQ.
	Labelled = Traits(language.Labelled)
	// AboutDate names a date of the query.
	AboutDate = Traits(language.AboutDate)
	// OnlyDate is AboutDate, and has no word of what the query asks about that time.
	OnlyDate = Traits(language.OnlyDate)
	// Statement is ByOther or Labelled, and tells something that may be about the preferred speaker.
	Statement = Traits(language.Statement)
	// ToSpeaker is a Statement that addresses or names the preferred speaker. A snippet that isn't a turn, such as a
	// note, has this trait if it names the preferred speaker.
	ToSpeaker = Traits(language.ToSpeaker)
	// BeginsNamedSection is the first snippet below a heading that the query names. Shards set it in every hybrid search.
	BeginsNamedSection Traits = 1 << 7
)

// IsTurn reports whether the snippet is compared with the vector for turns.
func (t Traits) IsTurn() bool { return language.Traits(t).IsTurn() }

// Ranks reports whether the ranking depends on the traits of hits.
func (u *Understanding) Ranks() bool { return u.hasSpeaker || u.hasDates || u.twoVectors }

// NeedsRelevance reports whether the ranking may ask for the relevance of a hit with some traits.
func (u *Understanding) NeedsRelevance(t Traits) bool {
	if u.hasDates {
		return true // see isAnswered and Ranking.floor
	}
	// A statement is compared with the hits that keep their scores. The remaining turns of others are just demoted.
	justDemoted := t&ByOther != 0 && t&Statement == 0
	return u.hasSpeaker && !justDemoted
}

// TraitsOf returns the traits of a snippet, except for those of StatementOf.
func (u *Understanding) TraitsOf(title, content string) Traits {
	return Traits(u.question.TraitsOf(title, content))
}

// MayState reports whether a snippet with some traits may be a Statement, or a fact about the preferred speaker.
func (u *Understanding) MayState(t Traits) bool {
	mayBeFact := u.twoVectors && !t.IsTurn() // only preferFact asks, which needs two vectors
	return u.hasSpeaker && (t&(ByOther|Labelled) != 0 || mayBeFact)
}

// StatementOf returns the traits Statement and ToSpeaker of a snippet that MayState. They cost more than all others
// together, and matter only for the best few hits.
func (u *Understanding) StatementOf(content string) Traits {
	return Traits(u.question.StatementOf(content))
}
