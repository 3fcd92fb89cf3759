package dates

import (
	"regexp"
	"slices"
	"strings"
)

// A range within a month names that month once: "vom 3. bis 5. März", "March 3–5", "3月3日到5日". parse finds the day
// beside the month, and this file adds the other one.

// hyphenatedDays matches "3-5" and "3.-5.", but no part of a longer run of numbers.
var hyphenatedDays = regexp.MustCompile(`(^| )(\d\d?(?:\.|st|nd|rd|th)?)-(\d\d?(?:$|[^\d/:-]))`)

// withDashes replaces the hyphen in a range of days, such as "3-5", with an en dash, so that the two days become
// separate words.
func withDashes(s string) string {
	if !strings.Contains(s, "-") {
		return s
	}
	return hyphenatedDays.ReplaceAllString(s, "$1$2–$3")
}

// numberedLastDay matches the second half of a range, such as the 到5日 that follows 3月3日.
var numberedLastDay = regexp.MustCompile(`^ ?(?:到|至|から|부터|[-–~〜]) ?` + numberedDay)

// withRanges returns a copy of list in which each day that is one end of a range, as in "March 3–5", is replaced by the
// whole range.
func (t *text) withRanges(list []found) []found {
	// isFree reports whether the word at i belongs to none of the dates.
	isFree := func(i int) bool {
		return !slices.ContainsFunc(list, func(f found) bool { return f.contains(t.words[i]) })
	}
	widened := slices.Clone(list)
	for i, f := range list {
		switch {
		case f.Day == 0:
		case f.numbered:
			widened[i] = t.withNumberedLastDay(f)
		case dayIn(t.key(len(f.before))) == f.Day:
			widened[i] = t.withFirstDay(f, isFree)
		default:
			widened[i] = t.withLastDay(f, isFree)
		}
	}
	return widened
}

// withFirstDay extends f backwards if it is the last day of a range, as in "3–5 March". Otherwise it returns f
// unchanged.
func (t *text) withFirstDay(f found, isFree func(int) bool) found {
	at := len(f.before)
	first := at - 1
	isDashed := t.followsDash(at)
	if !isDashed {
		if !f.follows(until) && !f.follows(and) {
			return f
		}
		for first > 0 && at-first <= maxLinkWords && dayIn(t.key(first)) == 0 {
			first--
		}
	}
	day := dayIn(t.key(first))
	if day == 0 || day >= f.Day || !isFree(first) {
		return f
	}
	r := t.found(Date{f.Year, f.Month, day}, first, at+len(f.written), nil)
	r.languages = f.languages
	r.lastDay = f.Day
	isOrdinal := t.hasDot(first) || number(t.key(first), 1, 31) == 0
	if isDashed || isOrdinal || r.followsStartOfRange() {
		return r
	}
	return f // nothing shows that the first number is a day: "move room 3 to 5 March"
}

// maxLinkWords is the most words between the two days of a range: "bis zum", "jusqu'au".
const maxLinkWords = 2

// withLastDay extends f forwards if it is the first day of a range, as in "March 3–5". Otherwise it returns f
// unchanged.
func (t *text) withLastDay(f found, isFree func(int) bool) found {
	last := len(f.before) + len(f.written)
	if !t.followsDash(last) {
		last++
		link := found{before: t.keys[:min(last, len(t.keys))], languages: f.languages}
		isLinked := link.follows(until) || link.follows(and)
		if !isLinked || !f.followsStartOfRange() {
			return f
		}
	}
	end := Date{f.Year, f.Month, dayIn(t.key(last))}
	if end.Day <= f.Day || !isFree(last) {
		return f
	}
	if y := year(t.key(last + 1)); y != 0 && f.Year == 0 { // "March 3–5, 2023"
		end.Year = y
		last++
	}
	if !end.exists() {
		return f
	}
	r := t.found(Date{end.Year, f.Month, f.Day}, len(f.before), last+1, nil)
	r.languages = f.languages
	r.lastDay = end.Day
	return r
}

// withNumberedLastDay extends f if it is the first day of a range such as 3月3日到5日. Otherwise it returns f unchanged.
func (t *text) withNumberedLastDay(f found) found {
	match := numberedLastDay.FindStringSubmatch(t.s[f.to:])
	if match == nil {
		return f
	}
	end := Date{f.Year, f.Month, valueOf(match[1])}
	if end.Day <= f.Day || !end.exists() {
		return f
	}
	f.lastDay = end.Day
	f.isBound = false
	f.to += len(match[0])
	f.written = []string{t.s[f.from:f.to]}
	return f
}

// followsDash reports whether a dash stands between the word at i and the one before it.
func (t *text) followsDash(i int) bool {
	if i < 1 || i >= len(t.words) {
		return false
	}
	return strings.TrimPrefix(t.gapBefore(i), ".") == "–"
}

func (f found) followsStartOfRange() bool { return f.follows(from) || f.follows(between) }

// contains reports whether a word is a part of a date.
func (f found) contains(w word) bool { return w.from < f.to && f.from < w.to }
