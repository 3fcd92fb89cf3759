// Package dates finds days, months and years in English texts: "8 May 2023", "May 8th", "2023-05-08", "in May 2023",
// "in 2023". It knows no relative dates such as "yesterday", and no ambiguous ones such as 05/08/2023.
package dates

import (
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
)

// Date is a day, a month or a year. The parts that a text doesn't give are 0.
type Date struct {
	Year  int
	Month time.Month
	Day   int
}

// The years that a number may stand for.
const firstYear, lastYear = 1900, 2199

// found is a date in a list of words.
type found struct {
	Date
	// before are the words before it, in lower case, and written are its own.
	before, written []string
}

// separatesWords is false for the characters within 2023-05-08, 05/08/2023 and 10:30, so that their numbers aren't
// taken for days or years of their own.
func separatesWords(r rune) bool {
	return !unicode.IsLetter(r) && !unicode.IsDigit(r) && r != '-' && r != '/' && r != ':'
}

// parse returns everything in a text that may be a date.
func parse(text string) (list []found) {
	written := strings.FieldsFunc(text, separatesWords)
	words := make([]string, len(written))
	for i, word := range written {
		words[i] = strings.ToLower(word)
	}
	for i := 0; i < len(words); {
		d, n := parseAt(words[i:])
		isVerb := n == 1 && written[i] == "may" && i > 0 && words[i-1] == "this" // "this may help"
		if n > 0 && d.exists() && !isVerb {
			list = append(list, found{d, words[:i], written[i : i+n]})
		}
		i += max(n, 1)
	}
	return list
}

// parseAt returns the date with which some words begin, and how many of them it takes.
func parseAt(words []string) (d Date, n int) {
	at := func(i int) string {
		if i < len(words) {
			return strings.TrimSuffix(words[i], ":")
		}
		return ""
	}
	d.Year = year(at(0))
	if d.Year != 0 {
		return d, 1
	}
	// An ISO date is one word: 2023-05-08, perhaps followed by a time, or 2023-05.
	if iso := at(0); len(iso) >= len("2006-01") && iso[4] == '-' {
		if t, err := time.Parse(time.DateOnly, iso[:min(len(iso), len(time.DateOnly))]); err == nil {
			return Date{t.Year(), t.Month(), t.Day()}, 1
		}
		if t, err := time.Parse("2006-01", iso); err == nil {
			return Date{Year: t.Year(), Month: t.Month()}, 1
		}
	}
	// What is left has the name of a month. The day may come before it: "8 May", "8th of May".
	d.Day = day(at(0))
	if d.Day != 0 {
		n = 1
		if at(n) == "of" {
			n++
		}
	}
	d.Month = month(at(n))
	if d.Month == 0 {
		return Date{}, 0
	}
	n++
	// Or the day comes after it: "May 8th".
	if d.Day == 0 && day(at(n)) != 0 {
		d.Day = day(at(n))
		n++
	}
	// A year may follow: "May 2023", "May of 2023".
	if at(n) == "of" && year(at(n+1)) != 0 {
		n++
	}
	d.Year = year(at(n))
	if d.Year != 0 {
		n++
	}
	return d, n
}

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

func day(word string) int {
	for _, ending := range []string{"st", "nd", "rd", "th"} {
		word = strings.TrimSuffix(word, ending)
	}
	return number(word, 1, 31)
}

var monthNames = strings.Fields("january february march april may june july august september october november december")

// month returns the month that a word names or abbreviates, or 0.
func month(word string) time.Month {
	word = strings.TrimPrefix(word, "mid-")
	if word == "sept" { // the only abbreviation with four letters
		return time.September
	}
	return time.Month(1 + slices.IndexFunc(monthNames, func(name string) bool {
		return word == name || word == name[:3]
	}))
}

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

// after reports whether the words before a date end in one of some phrases.
func (f found) after(phrases ...string) bool {
	before := " " + strings.Join(f.before[max(len(f.before)-2, 0):], " ")
	return slices.ContainsFunc(phrases, func(phrase string) bool { return strings.HasSuffix(before, " "+phrase) })
}

// saysWhen reports whether a query gives the date as the time at which something happened.
func (f found) saysWhen() bool {
	switch {
	case f.after("for", "for the", "about", "about the", "by", "until", "till", "since"):
		return false // the date is the subject, or only one end of the time
	case f.Day == 0 && f.after("before", "after"): // people tell of what happened shortly before or after a day
		return false
	case f.Year != 0 && f.Month != 0:
		return true
	case f.Day != 0:
		mayBeVerb := f.Month == time.May || f.Month == time.March
		return !mayBeVerb || f.after("on", "the", "of", "around", "before", "after", "from", "between", "to", "and")
	}
	// A year alone may be any number, and a month alone may be a name.
	return f.after("in", "during", "throughout", "early", "late", "mid", "last", "this", "beginning of", "start of",
		"middle of", "end of", "half of", "week of", "weekend of", "month of", "spring", "summer", "autumn", "fall",
		"winter", "spring of", "summer of", "autumn of", "fall of", "winter of")
}

// When returns the dates that a query gives as the time of what it asks for.
func When(query string) (list []Date) {
	for _, f := range when(query) {
		list = append(list, f.Date)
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
	all := parse(query)
	for i, f := range all {
		// Both ends of "between May and July" count, although neither would on its own.
		opens := i+1 < len(all) && f.after("between", "from") && all[i+1].after("and", "to")
		continues := len(list) > 0 && f.after("and", "to", "or")
		if opens || continues || f.saysWhen() {
			list = append(list, f)
		}
	}
	return list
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
	if !slices.ContainsFunc(list, func(d Date) bool { return d.mayBeIn(text) }) {
		return false
	}
	return slices.ContainsFunc(parse(text), func(f found) bool { return slices.ContainsFunc(list, f.within) })
}

// mayBeIn is much quicker than parsing, and rules out most texts.
func (d Date) mayBeIn(text string) bool {
	if d.Month == 0 {
		return strings.Contains(text, strconv.Itoa(d.Year))
	}
	if strings.Contains(text, d.Month.String()[:3]) || strings.Contains(text, monthNames[d.Month-1][:3]) {
		return true
	}
	return strings.Contains(text, "-0") || strings.Contains(text, "-1") // the month of an ISO date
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
	return f.Date != Date{Month: f.Month} || f.after("in", "for", "of", "this", "next", "last", "by", "until")
}
