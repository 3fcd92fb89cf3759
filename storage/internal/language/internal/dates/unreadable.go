package dates

import (
	"regexp"
	"slices"
	"strings"
)

// The parsers read a year only from firstYear to lastYear, and only where its language puts it. They return any other
// date without its year, and Span would choose the latest one: "17 มีนาคม 2566", "17 March '23", "15 March 44 BC".
//
// A wrong date is worse than none, so there is one rule: a date without a year is no date if an unread number stands
// beside it. Beside means within as many words as the number has digits, up to yearDigits. Nothing guesses what the
// number counts, so "on March 5, 1500 users left" has no date either.

// yearDigits is the length of an ordinary year.
const yearDigits = 4

var (
	// numeralYear matches the text after a date if it begins with a year in Roman, Hebrew or Ethiopic numerals.
	numeralYear = regexp.MustCompile(`^,? (M[MDC][MDCLXVI]+\b|(ה['׳]?)?תש\pL?["״]\pL|\p{No}{2})`)
	// yearBeforeMonth matches the unit of a year before a numbered month, except in "this year" and "every year".
	yearBeforeMonth = regexp.MustCompile(`[^今本每毎금매][年년][度도的の의 ,、]*` + numeral + `[月월]`)
)

// lacksWrittenYear reports whether one of the text's dates was read without the year that the text may write for it.
func (t *text) lacksWrittenYear(all []found) bool {
	// 令和元年3月 is not among the dates, but its year holds for the others.
	hasUnreadMonth := slices.ContainsFunc(yearBeforeMonth.FindAllStringIndex(t.s, -1), func(at []int) bool {
		return !slices.ContainsFunc(all, func(f found) bool { return f.from <= at[0] && at[1] <= f.to })
	})
	lacksYear := func(f found) bool { return f.Year == 0 && t.hasUnreadYear(f, all) }
	return hasUnreadMonth || slices.ContainsFunc(all, lacksYear)
}

// hasUnreadYear reports whether an unread number stands beside a date. all are the text's dates. A long snippet may
// have thousands of them, so it reads only the words near f.
func (t *text) hasUnreadYear(f found, all []found) bool {
	const yearRunes = 5 // the end of a year, its unit, and particles
	if f.numbered && yearBeforeMonth.MatchString(lastRunes(t.s[:f.from], yearRunes)+t.s[f.from:f.to]) {
		return true
	}
	first, _ := slices.BinarySearchFunc(t.words, f.from+1, func(w word, at int) int { return w.to - at })
	end, _ := slices.BinarySearchFunc(t.words, f.to, func(w word, at int) int { return w.from - at })
	last := end - 1
	if numeralYear.MatchString(t.s[f.to:]) || t.isElidedYear(last) {
		return true
	}
	return t.reachesNumber(first, -1, all) || t.reachesNumber(last, +1, all)
}

// reachesNumber reports whether an unread number stands before (step -1) or after (+1) the word at a date's edge.
func (t *text) reachesNumber(edge, step int, all []found) bool {
	distance := 1
	for i := edge + step; distance <= yearDigits && t.key(i) != ""; i += step {
		if t.unreadDigits(i, all) >= distance {
			return true
		}
		if t.gap(i, i+step) != "." { // an abbreviation such as "A.D." counts as one word
			distance++
		}
	}
	return false
}

// unreadDigits returns the length of the word at i if it is a number and not part of a date with a month, and else 0.
func (t *text) unreadDigits(i int, all []found) int {
	key := t.key(i)
	rest := strings.TrimLeft(key, "0123456789")
	digits := len(key) - len(rest)
	if digits == 0 || belongsToMonth(t.words[i], all) {
		return 0
	}
	// "10:30", "14h", "25th", "10点" and "29–30" are more than numbers. Cyrillic attaches the unit of a year: "23г".
	isJoined := t.gap(i, i+1) == "" || t.gap(i, i+1) == "–" || t.gap(i-1, i) == "–"
	if digits < yearDigits && (isJoined || rest != "" && rest != "г") {
		return 0
	}
	return digits
}

// belongsToMonth reports whether a word is part of a date that has a month. all are in the order of the text.
func belongsToMonth(w word, all []found) bool {
	i, _ := slices.BinarySearchFunc(all, w.from+1, func(f found, at int) int { return f.to - at })
	return i < len(all) && all[i].Month != 0 && all[i].contains(w)
}

// isElidedYear reports whether the word at i is a number after an apostrophe. The parser reads "March '23" as a day.
func (t *text) isElidedYear(i int) bool {
	return number(t.key(i), 1, 99) != 0 && strings.ContainsAny(lastRunes(t.s[:t.words[i].from], 1), "'‘’")
}

// gap returns the text between two neighbouring words, or a space if one of them doesn't exist.
func (t *text) gap(i, j int) string {
	if min(i, j) < 0 || max(i, j) >= len(t.words) {
		return " "
	}
	return t.gapBefore(max(i, j))
}

// gapBefore returns the text between the word at i and the one before it.
func (t *text) gapBefore(i int) string { return t.s[t.words[i-1].to:t.words[i].from] }
