package dates

import (
	"slices"
	"strings"
	"time"
)

// englishDates returns the English dates of a text, its ISO dates, and the numbers that may be years.
func (t *text) englishDates() (list []found) {
	for i := 0; i < len(t.words); {
		d, n := parseAt(t.keys[i:])
		isVerb := n == 1 && t.words[i].written == "may" && t.key(i-1) == "this" // "this may help"
		if n > 0 && d.exists() && !isVerb {
			isDigits := n == 1 && month(t.key(i)) == 0 // a year or an ISO date
			if isDigits {
				list = append(list, t.inAnyLanguage(d, i, i+n))
			} else {
				list = append(list, t.found(d, i, i+n, english))
			}
		}
		i += max(n, 1)
	}
	return list
}

// mayBeVerb reports whether the month beside a day may be a verb: "May 5 people march 3 miles?"
func (f found) mayBeVerb() bool {
	isAlsoVerb := f.Month == time.May || f.Month == time.March
	if f.languages[0] != english || !isAlsoVerb {
		return false
	}
	return !f.after("on", "the", "of", "around", "before", "after", "from", "between", "to", "and")
}

// parseAt parses a date at the beginning of words. n is the number of words in the date, or 0 if there is no date.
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
	// All remaining forms name the month. The day may come before the month: "8 May", "8th of May".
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

func day(word string) int {
	for _, ending := range []string{"st", "nd", "rd", "th"} {
		word = strings.TrimSuffix(word, ending)
	}
	return number(word, 1, 31)
}

// monthNames are the English names in lower case.
var monthNames = func() (names []string) {
	for m := time.January; m <= time.December; m++ {
		names = append(names, strings.ToLower(m.String()))
	}
	return names
}()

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
