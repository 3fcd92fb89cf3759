package dates

import (
	"regexp"
	"slices"
	"strings"
	"time"
)

// digitDate matches dates such as 13.03.2023, 3/13/2023 and 2023. 3. 13. Its groups capture the three numbers and the
// two separators.
var digitDate = regexp.MustCompile(`(\d+)(\. ?|[/-])(\d\d?)(\. ?|[/-])(\d+)(?:[./-]\d+)*`)

// hasJoinedNumbers reports whether a text has ".", "/" or "-" between two digits. This test rules out most texts, and
// is much quicker than the regular expression digitDate.
func hasJoinedNumbers(text string) bool {
	isDigit := func(b byte) bool { return '0' <= b && b <= '9' }
	for i := 1; i < len(text); i++ {
		if !isDigit(text[i-1]) || strings.IndexByte("./-", text[i]) < 0 {
			continue
		}
		if rest := strings.TrimPrefix(text[i+1:], " "); rest != "" && isDigit(rest[0]) {
			return true
		}
	}
	return false
}

// digitDates returns the dates that are written in digits alone, and can be read in only one way.
func (t *text) digitDates() (list []found) {
	if !hasJoinedNumbers(t.s) {
		return nil
	}
	for _, at := range digitDate.FindAllStringSubmatchIndex(t.s, -1) {
		group := func(i int) string { return t.s[at[2*i]:at[2*i+1]] }
		goesOn := at[len(at)-1] < at[1] // more numbers follow, as in a version or an IP address: 13.3.2023.1
		if goesOn || group(2) != group(4) {
			continue
		}
		first, isStart := slices.BinarySearchFunc(t.words, at[0], func(w word, from int) int { return w.from - from })
		last, _ := slices.BinarySearchFunc(t.words, at[1], func(w word, to int) int { return w.to - to })
		isWholeWords := isStart && strings.TrimSuffix(t.s[at[1]:t.words[last].to], ":") == ""
		d, ok := readDigits(group(1), group(3), group(5), group(2))
		if ok && isWholeWords {
			list = append(list, t.inAnyLanguage(d, first, last+1))
		}
	}
	return list
}

// readDigits interprets three numbers as a date. ok is false if they aren't a valid date, or if the order of day and
// month is ambiguous, as in 03/04/2023.
func readDigits(first, second, third, separator string) (d Date, ok bool) {
	var month, day string
	swappable := false
	switch {
	case year(first) != 0: // if the year comes first, the month comes second
		d.Year = year(first)
		month = second
		day = third
		if isVersion := separator == "." && len(month+day) < len("0102"); isVersion { // 2023.1.2
			return Date{}, false
		}
	case monthNumber(second) != 0:
		d.Year = year(third)
		month = second
		day = first
		swappable = monthNumber(day) != 0 && monthNumber(day) != monthNumber(month)
	case separator[0] != '.': // the month comes first, as in 3/13/2023; that order is never written with dots
		d.Year = year(third)
		month = first
		day = second
	}
	d.Month = monthNumber(month)
	d.Day = number(day, 1, 31)
	isComplete := d.Year != 0 && d.Month != 0 && d.Day != 0
	return d, isComplete && !swappable && d.exists()
}

func monthNumber(word string) time.Month { return time.Month(number(word, 1, 12)) }

// inAnyLanguage is like text.found, but for a date written only in digits. Digits don't show a language, so the
// prepositions of all languages apply, unless the text is English.
func (t *text) inAnyLanguage(d Date, first, end int) found {
	f := t.found(d, first, end, english)
	if !t.isEnglish {
		f.languages = append(f.languages, languages().withPrepositions...)
	}
	return f
}
