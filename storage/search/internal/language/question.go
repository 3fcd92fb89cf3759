package language

import (
	"regexp"
	"strings"
	"time"

	"github.com/snipdb/snipdb/storage/search/internal/language/internal/dates"
	"github.com/snipdb/snipdb/storage/search/internal/language/internal/langid"
	"github.com/snipdb/snipdb/storage/search/internal/language/internal/speaker"
	"github.com/snipdb/snipdb/storage/search/internal/lexicon"
)

// Question is the analysis of a query: the speakers and dates that it names, and its subject.
type Question struct {
	// Speakers are the speakers that the query names. Preferred is the one who has probably said the answer, or "".
	Speakers  []string
	Preferred string
	// WithoutNames is the query with the names of Speakers removed. It is "" if the query names no speaker, or if only
	// stop words would remain, as in "Who is Ana?"
	WithoutNames string
	// AboutEvent means that the query asks about a past event ("What did Ana buy?") rather than a current state. It is
	// set only if Preferred is.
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
	if len(q.Speakers) > 0 && lexicon.HasContentWord(q.rest) { // "Who is Ana?" has no content word left
		q.WithoutNames = q.rest
	}
	return q
}

// asksAboutEvent reports whether a question is in the English past tense, judging by the word "did". A turn is more
// likely to answer such a question than a stored fact, because facts describe the present and turns tell what happened.
// Vectors hardly capture the difference: "What did Ana buy?" is as near to "Ana owns a red Fiat" as to "Ana: I bought a
// guitar".
func asksAboutEvent(question string) bool {
	for _, word := range speaker.Words(question) {
		if strings.EqualFold(word, "did") {
			return true
		}
	}
	return false
}

// pastQuestion matches a single English clause that asks what happened. A comma may only stand before a year. "Why" and
// "how" are left out, because documents of any age answer "Why did the build fail yesterday?"
var pastQuestion = regexp.MustCompile(`(?i)^\s*(what|who|where|which \w+) (did|was|were) ([^,;.?!\n]|, \d)*[.?!\s]*$`)

// AsksWhatHappened reports whether the query asks about the past and nothing else, as "What was discussed in the
// meeting yesterday?" does. It is false for a query with "I" or "my", whose date may only tell the asker's situation.
func (q *Question) AsksWhatHappened() bool {
	return pastQuestion.MatchString(q.query) && !speaker.IsAboutAsker(q.query)
}

// questionOpening matches the beginning of an English question, which people often type without a question mark.
var questionOpening = regexp.MustCompile(`(?i)^\s*(what|who|where|which|when|why|how)\b`)

// IsAside reports whether the query has a question, and its dates d stand wholly in other sentences, as in "I was off
// yesterday. What is vendoring?"
func (q *Question) IsAside(d Dates) bool {
	var statements string
	asks := false
	for sentence := range speaker.Sentences(q.query) {
		if speaker.Asks(sentence) || questionOpening.MatchString(sentence) {
			asks = true
		} else {
			statements += sentence
		}
	}
	// The statements must supply every word, because the question may repeat the date, and the full stop in "am 8. Mai"
	// looks like the end of a sentence.
	for word := range strings.FieldsSeq(q.wordsOf(d)) {
		_, rest, found := strings.Cut(statements, word)
		if !found {
			return false
		}
		statements = rest
	}
	return asks
}

// Dates are the days, months or years of a query.
type Dates struct {
	list []dates.Date
	// relativeWords holds the query's words for relative dates, such as "yesterday". It is "" for calendar dates.
	relativeWords string
	// offset is how far the dates' time zone is ahead of UTC.
	offset time.Duration
}

// DatesIn returns the dates with which a query says when something happened. If the query has no calendar date, DatesIn
// looks for relative dates such as "yesterday", counted back from nowMs. If nowMs is 0, relative dates are ignored.
func DatesIn(query string, nowMs int64) (d Dates) {
	d.list = dates.When(query)
	if d.IsEmpty() && nowMs != 0 {
		d.list, d.relativeWords = dates.Past(query, time.UnixMilli(nowMs))
	}
	return d
}

// DatesAt is DatesIn for a user whose time is known. Days are those of its offset, and "today" may be a date too.
func DatesAt(query string, userTime time.Time) (d Dates) {
	_, offsetSeconds := userTime.Zone()
	d.offset = time.Duration(offsetSeconds) * time.Second
	d.list = dates.When(query)
	if d.IsEmpty() {
		d.list, d.relativeWords = dates.Local(query, userTime.Add(d.offset))
	}
	return d
}

// IsEmpty reports whether the query has no date.
func (d Dates) IsEmpty() bool { return len(d.list) == 0 }

// AreRelative reports whether the dates count back from today, as "yesterday" does.
func (d Dates) AreRelative() bool { return d.relativeWords != "" }

// IsRelativeDate reports whether words, which is a result of UseDates, names a relative date such as "yesterday".
func IsRelativeDate(words string) bool { return dates.IsRelative(words) }

// LacksYear reports whether Span has to guess the year. Only the last date matters, because Span derives the missing
// years of earlier dates from it.
func (d Dates) LacksYear() bool { return !d.IsEmpty() && d.list[len(d.list)-1].Year == 0 }

// Span returns the period that covers the dates. A date without a year means its most recent occurrence that doesn't
// begin after the time latest.
func (d Dates) Span(latest time.Time) (from, to time.Time) {
	from, to = dates.Span(d.list, latest.Add(d.offset))
	return from.Add(-d.offset), to.Add(-d.offset)
}

// UseDates makes TraitsOf look for the dates d, which come from DatesIn. It returns the query's words for these dates.
// It is separate from Parse because the caller first decides, from the times of the searched documents, whether the
// dates apply.
func (q *Question) UseDates(d Dates) (words string) {
	words = q.wordsOf(d)
	q.dates = d.list
	q.subject = subjectOf(q.rest, words)
	return words
}

// WordsBesides counts the words of the query that are neither stop words, nor speakers, nor part of its dates d.
func (q *Question) WordsBesides(d Dates) int { return len(subjectOf(q.rest, q.wordsOf(d))) }

// wordsOf returns the query's words for its dates d.
func (q *Question) wordsOf(d Dates) string {
	if d.AreRelative() {
		return d.relativeWords
	}
	return dates.Words(q.query)
}
