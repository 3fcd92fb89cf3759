// Package dates finds days, months and years in texts: "8 May 2023", "2023-05-08", "im März", "3 de marzo de 2023",
// "2023年3月5日". It knows no ambiguous dates such as 05/08/2023, and only a few relative ones.
//
//	dates.go         the dates of a query and of a text, and their periods
//	parse.go         words, and the choice among overlapping dates
//	english.go       English and ISO dates
//	named.go         the dates of other languages that name their months
//	numbered.go      those of Chinese, Japanese and Korean, which number them
//	digits.go        dates in digits alone
//	ranges.go        two days that share their month
//	past.go          English dates that count back from today: "yesterday", "last week"
//	relative.go      the words for another year, which rule out a date without a year
//	unreadable.go    years that are written but can't be read, which rule it out too
//	languages.go     reads months.txt, which the command in generate makes from CLDR
//	prepositions.go  the words that show a month to be a time and not a name, which CLDR doesn't have
package dates

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/snipdb/snipdb/storage/internal/language/internal/langid"
)

// Date is a day, a month or a year. The parts that a text doesn't give are 0.
type Date struct {
	Year  int
	Month time.Month
	Day   int
}

// The years that a number may stand for.
const firstYear, lastYear = 1900, 2199

// number returns the value of a word of digits if it is within bounds, and otherwise 0.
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

// exists reports whether the month has the day in some year, or in the given one.
func (d Date) exists() bool {
	if d.Year == 0 {
		d.Year = 2000 // a leap year
	}
	return d.Day == 0 || d.start().Day() == d.Day // time.Date turns 31 April into 1 May
}

func (d Date) start() time.Time {
	return time.Date(d.Year, max(d.Month, time.January), max(d.Day, 1), 0, 0, 0, 0, time.UTC)
}

// When returns the dates that a query gives as the time of what it asks for.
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

// continues reports whether a date is listed with an earlier one that counts.
func (f found) continues(earlier found) bool {
	return f.follows(and) || f.follows(until) || earlier.adjoins(f)
}

// saysWhen reports whether a query gives the date as the time at which something happened.
func (f found) saysWhen() bool {
	switch {
	case f.numbered:
		return !f.isBound
	case f.lastDay != 0 && f.followsStartOfRange(): // "od" is also "since"
		return true
	case f.follows(notWhen):
		return false
	case f.Day == 0 && f.follows(beside): // people tell of what happened shortly before or after a day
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

// Span returns the time from the earliest of some dates to the end of the latest, in UTC. A date without a year is
// taken as its most recent occurrence: the last date must begin by latest, and each other one before the next one ends.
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

// AnyIn reports whether a text names one of some dates, or a day or a month within it. The text may leave out the year
// of a month.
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

// anyMayBeIn calls mayBeIn once for consecutive days of a month, such as those of "last week", since it ignores days.
func anyMayBeIn(text string, list []Date) bool {
	for i, d := range list {
		repeatsMonth := i > 0 && d.Month != 0 && d.Month == list[i-1].Month
		if !repeatsMonth && d.mayBeIn(text) {
			return true
		}
	}
	return false
}

// mayBeIn is much quicker than parsing, and rules out most texts.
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
	// A month alone may be a verb or a name.
	if f.Date != (Date{Month: f.Month}) || f.numbered {
		return true
	}
	if f.languages[0] == english && f.after("in", "for", "of", "this", "next", "last", "by", "until") {
		return true
	}
	f.languages = slices.DeleteFunc(slices.Clone(f.languages), func(l *language) bool { return l == english })
	return f.follows(inMonth) || f.follows(notWhen)
}
