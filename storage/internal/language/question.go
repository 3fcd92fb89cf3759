package language

import (
	"strings"
	"time"

	"github.com/snipdb/snipdb/storage/internal/language/internal/dates"
	"github.com/snipdb/snipdb/storage/internal/language/internal/langid"
	"github.com/snipdb/snipdb/storage/internal/language/internal/speaker"
	"github.com/snipdb/snipdb/storage/internal/lexicon"
)

// Question is what a query says besides its words.
type Question struct {
	// Speakers are the speakers that the query names. Preferred is the one who has probably said the answer, or "".
	Speakers  []string
	Preferred string
	// WithoutNames is the query without Speakers. It is "" if there are none, or if it asks only about them.
	WithoutNames string
	// AboutEvent means that the query asks what happened to Preferred, and not how things are.
	AboutEvent bool

	query     string
	rest      string // the query without Speakers
	dates     []dates.Date
	subject   subject
	inEnglish bool // set only with Preferred
}

// Parse finds the speakers of a query. counts are the results of CountTurns and CountExchanges, summed over all shards,
// and snippets is the number of searched snippets.
func Parse(query string, counts map[string]int, snippets int64) Question {
	q := Question{query: query}
	q.Speakers, q.rest = speaker.Named(query, counts, snippets)
	// With several names, or with "I" as in "What did I tell Ana?", the answer may be in anybody's turn.
	if len(q.Speakers) == 1 && !speaker.IsAboutAsker(query) {
		q.Preferred = q.Speakers[0]
		q.AboutEvent = asksAboutEvent(query)
		q.inEnglish = langid.IsEnglish(query)
		q.subject = subjectOf(q.rest, "")
	}
	if len(q.Speakers) > 0 && lexicon.HasContentWord(q.rest) { // unlike "Who is Ana?"
		q.WithoutNames = q.rest
	}
	return q
}

// asksAboutEvent reports whether a question is in the English past tense. A fact says how things are, and a turn tells
// what happened. Vectors hardly show that: "What did Ana buy?" is as near to "Ana owns a red Fiat" as to
// "Ana: I bought a guitar".
func asksAboutEvent(question string) bool {
	for _, word := range speaker.Words(question) {
		if strings.EqualFold(word, "did") {
			return true
		}
	}
	return false
}

// Dates are the days, months or years of a query.
type Dates struct {
	list []dates.Date
	// relativeWords are the words of the dates if they count back from today, and otherwise "".
	relativeWords string
}

// DatesIn returns the dates that a query gives as the time of what it asks for. If it names none, those that are
// relative to nowMs count, unless that is 0.
func DatesIn(query string, nowMs int64) (d Dates) {
	d.list = dates.When(query)
	if d.IsEmpty() && nowMs != 0 {
		d.list, d.relativeWords = dates.Past(query, time.UnixMilli(nowMs))
	}
	return d
}

// IsEmpty reports whether the query has no date.
func (d Dates) IsEmpty() bool { return len(d.list) == 0 }

// AreRelative reports whether the dates count back from today, as "yesterday" does.
func (d Dates) AreRelative() bool { return d.relativeWords != "" }

// IsRelativeDate is Dates.AreRelative for the words that UseDates has returned.
func IsRelativeDate(words string) bool {
	list, _ := dates.Past(words, time.Time{})
	return len(list) > 0
}

// LacksYear reports whether Span has to choose the year. The last date decides the years of those before it.
func (d Dates) LacksYear() bool { return !d.IsEmpty() && d.list[len(d.list)-1].Year == 0 }

// Span returns the period that covers the dates, in UTC. A date without a year is its last occurrence up to latest.
func (d Dates) Span(latest time.Time) (from, to time.Time) { return dates.Span(d.list, latest) }

// UseDates makes TraitsOf look for the result of DatesIn, and returns the words of these dates in the query. Parse
// doesn't do that, because the times of the searched documents decide whether the dates apply.
func (q *Question) UseDates(d Dates) (words string) {
	words = d.relativeWords
	if !d.AreRelative() {
		words = dates.Words(q.query)
	}
	q.dates = d.list
	q.subject = subjectOf(q.rest, words)
	return words
}
