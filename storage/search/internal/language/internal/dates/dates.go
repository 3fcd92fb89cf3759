// Package dates finds days, months and years in texts: "8 May 2023", "2023-05-08", "im März", "3 de marzo de 2023",
// "2023年3月5日". It knows no ambiguous dates such as 05/08/2023, and only a few relative ones.
//
//	dates.go         the dates of a query and of a text, and their periods
//	parse.go         words, and the choice among overlapping dates
//	english.go       English and ISO dates
//	named.go         the dates of other languages that name their months
//	numbered.go      Chinese, Japanese and Korean dates, whose months are numbered
//	digits.go        dates in digits alone
//	ranges.go        ranges within a month: "March 3–5"
//	past.go          English dates that count back from today: "yesterday", "last week"
//	today.go         the same by the user's clock, with "today" and "this week"
//	relative.go      ignoring a date without a year if the query has a phrase such as "last year"
//	unreadable.go    ignoring a date whose year is written but can't be parsed
//	languages.go     reads months.txt, which the command in generate makes from CLDR
//	prepositions.go  the words that show a month to be a time and not a name, which CLDR doesn't have
package dates

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/snipdb/snipdb/storage/search/internal/language/internal/langid"
)

// Date is a day, a month or a year. The parts that a text doesn't give are 0.
type Date struct {
	Year  int
	Month time.Month
	Day   int
}

// Only a number from firstYear to lastYear is read as a year.
const firstYear, lastYear = 1900, 2199

// number parses a word of digits. It returns 0 if the word isn't a number from least to most.
func number(word string, least, most int) int {
	if word == "" || word[0] < '0' || word[0] > '9' {
		return 0
	}
	if n, err := strconv.Atoi(word); err == nil && least <= n && n <= most {
		return n
	}
	return 0
}

func year(word string) int { return number(word, firstYear, lastYear) }

// exists reports whether the date is in the calendar, unlike 31 April. Without a year, 29 February exists.
func (d Date) exists() bool {
	if d.Year == 0 {
		d.Year = 2000 // a leap year
	}
	return d.Day == 0 || d.start().Day() == d.Day // time.Date turns 31 April into 1 May
}

func (d Date) start() time.Time {
	return time.Date(d.Year, max(d.Month, time.January), max(d.Day, 1), 0, 0, 0, 0, time.UTC)
}

// When returns the dates with which a query says when something happened, as in "What did I buy in May?" It ignores a
// date that is only the topic ("the plan for May") or an open-ended bound ("since May").
func When(query string) (list []Date) {
	for _, f := range when(query) {
		list = append(list, f.Date)
		if f.lastDay != 0 {
			list = append(list, Date{f.Year, f.Month, f.lastDay})
		}
	}
	return list
}

// Words returns the words of the dates that When returns, as the query writes them, with spaces between them.
func Words(query string) string {
	var words []string
	for _, f := range when(query) {
		words = append(words, f.written...)
	}
	return strings.Join(words, " ")
}

func when(query string) (list []found) {
	if !mayHaveDate(query) {
		return nil
	}
	t := split(query)
	all := t.withRanges(t.parse())
	for i, f := range all {
		// Both ends of "between May and July" count, although neither would on its own.
		opens := i+1 < len(all) && f.opensRange(all[i+1])
		continues := len(list) > 0 && f.continues(list[len(list)-1])
		if opens || continues || f.saysWhen() {
			list = append(list, f)
		}
	}
	unread := t.lacksWrittenYear(all, list)
	return slices.DeleteFunc(list, func(f found) bool { return f.Year == 0 && (unread || t.speaksOfOtherYear(f)) })
}

// opensRange reports whether a date and the next one are the ends of a range.
func (f found) opensRange(next found) bool {
	isBetween := f.follows(between) && next.follows(and)
	isFromUntil := f.follows(from) && next.follows(until)
	return isBetween || isFromUntil || f.adjoins(next)
}

// continues reports whether f continues a list or range after the accepted date earlier, as July does in "in May and
// July".
func (f found) continues(earlier found) bool {
	return f.follows(and) || f.follows(until) || earlier.adjoins(f)
}

// saysWhen reports whether a query gives the date as the time at which something happened.
func (f found) saysWhen() bool {
	switch {
	case f.numbered:
		return !f.isBound
	// A range of days. This case comes before notWhen, because a word such as the Polish "od" means both "from" and
	// "since".
	case f.lastDay != 0 && f.followsStartOfRange():
		return true
	case f.follows(notWhen):
		return false
	// "Before May" doesn't mean May. But "before 5 May" does count, because it usually means a time close to that day.
	case f.Day == 0 && f.follows(beside):
		return false
	case f.Year != 0 && f.Month != 0:
		return true
	case f.Day != 0:
		return !f.mayBeVerb()
	case f.Month != 0: // a month alone may be a name
		return f.follows(inMonth)
	}
	return f.follows(inYear) // a year alone may be any number
}

// Span returns the period from the start of the earliest date in list to the end of the latest, in UTC. A date without
// a year gets the most recent year that fits: the last date in list must not begin after the time latest, and every
// other date must begin before its successor in list ends.
func Span(list []Date, latest time.Time) (from, to time.Time) {
	for i, d := range slices.Backward(list) {
		if d.Year == 0 {
			for d.Year = latest.UTC().Year(); d.start().After(latest) || !d.exists(); {
				d.Year--
			}
		}
		start, end := d.start(), d.end()
		if i == len(list)-1 || start.Before(from) {
			from = start
		}
		if i == len(list)-1 || end.After(to) {
			to = end
		}
		latest = end.Add(-time.Nanosecond)
	}
	return from, to
}

func (d Date) end() time.Time {
	switch {
	case d.Day != 0:
		return d.start().AddDate(0, 0, 1)
	case d.Month != 0:
		return d.start().AddDate(0, 1, 0)
	}
	return d.start().AddDate(1, 0, 0)
}

// AnyIn reports whether a text mentions one of the dates in list, or a day or month within one. The text may leave out
// the year: "5 May" matches May 2023.
func AnyIn(text string, list []Date) bool {
	if !anyMayBeIn(text, list) {
		return false
	}
	t := split(text)
	named := t.parse()
	for _, f := range named {
		for _, d := range list {
			assumesYear := f.Year == 0 && d.Year != 0
			if f.within(d) && (!assumesYear || !t.hasUnreadYear(f, named)) {
				return true
			}
		}
	}
	return false
}

// anyMayBeIn reports whether mayBeIn is true for any date in list. mayBeIn ignores the day, so it is called only once
// for consecutive dates in the same month, such as the days of "last week".
func anyMayBeIn(text string, list []Date) bool {
	for i, d := range list {
		repeatsMonth := i > 0 && d.Month != 0 && d.Month == list[i-1].Month
		if !repeatsMonth && d.mayBeIn(text) {
			return true
		}
	}
	return false
}

// mayBeIn is a quick test of whether a text may mention d. It rules out most texts without parsing them.
func (d Date) mayBeIn(text string) bool {
	if d.Month == 0 {
		return strings.Contains(text, strconv.Itoa(d.Year))
	}
	if strings.Contains(text, d.Month.String()[:3]) || strings.Contains(text, monthNames[d.Month-1][:3]) {
		return true
	}
	if hasJoinedNumbers(text) {
		return true
	}
	return !langid.IsEnglish(text) && mayName(text, d.Month)
}

// within reports whether a date in a text is d, or a day or month within d.
func (f found) within(d Date) bool {
	if d.Month == 0 {
		return f.Year == d.Year
	}
	otherDay := d.Day != 0 && f.Day != d.Day
	otherYear := f.Year != 0 && d.Year != 0 && f.Year != d.Year
	if f.Month != d.Month || otherDay || otherYear {
		return false
	}
	// A date with a number is accepted as it is. A month's name alone may be a verb or a person ("May"), so it needs a
	// preposition.
	if f.Date != (Date{Month: f.Month}) || f.numbered {
		return true
	}
	if f.languages[0] == english && f.after("in", "for", "of", "this", "next", "last", "by", "until") {
		return true
	}
	f.languages = slices.DeleteFunc(slices.Clone(f.languages), func(l *language) bool { return l == english })
	return f.follows(inMonth) || f.follows(notWhen)
}
