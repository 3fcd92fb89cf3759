package dates

import (
	"slices"
	"strings"
	"time"

	"github.com/snipdb/snipdb/storage/search/internal/lexicon"
)

var (
	weekdays = strings.Fields("sunday monday tuesday wednesday thursday friday saturday")
	// spelledCounts holds the words for the numbers 1 to 20, in order.
	spelledCounts = strings.Fields("one two three four five six seven eight nine ten eleven twelve thirteen " +
		"fourteen fifteen sixteen seventeen eighteen nineteen twenty")
	// countPrefixes are words that show the next number to be only the end of a longer amount: "twenty two days ago",
	// "a year and two months ago". Such phrases are ignored.
	countPrefixes = strings.Fields("twenty thirty forty fifty sixty seventy eighty ninety hundred half " +
		"year years month months week weeks")
	// qualifiers may stand between a preposition and its date: "since the end of last week".
	qualifiers = append(strings.Fields("about around roughly early late the start beginning middle end of"), weekdays...)
)

// Past returns the English dates that a query gives relative to now, such as "yesterday", and the words that name them.
// Days are in UTC, and a week is returned as its seven days. Unlike When, Past accepts a date after "about" or "for". A
// relative date needs no preposition, so that word usually belongs to the verb: "What did we talk about yesterday?"
func Past(query string, now time.Time) (list []Date, words string) {
	lower := strings.ToLower(query)
	if !strings.Contains(lower, "yesterday") && !strings.Contains(lower, " ago") && !strings.Contains(lower, "last ") {
		return nil, ""
	}
	t := split(query)
	var written []string
	for i := 0; i < len(t.words); i++ {
		dates, length := t.pastAt(i, now.UTC())
		if length == 0 {
			continue
		}
		last := i + length - 1
		endsRange := len(list) > 0 && t.isAny(i-1, "until", "till") // "from last Monday until yesterday"
		if t.isProse(i, last) && (endsRange || !t.isOpenEnd(i, last)) {
			list = append(list, dates...)
			written = append(written, t.s[t.words[i].from:t.words[last].to])
		}
		i = last
	}
	return list, strings.Join(written, " ")
}

// pastAt returns the dates of the relative phrase that begins with the word at i, and its length in words, or 0.
func (t *text) pastAt(i int, now time.Time) (list []Date, length int) {
	isLast := t.key(i) == "last" && !t.meansFinal(i)
	count := t.countAgo(i)
	switch {
	case t.key(i) == "yesterday" && t.key(i-1) != "ago": // not "a year ago yesterday"
		return days(now, 1, 1), 1
	case t.key(i) == "day" && t.key(i+1) == "before" && t.key(i+2) == "yesterday":
		return days(now, 2, 1), 3
	case isLast && t.isAny(i+1, weekdays...):
		weekday := slices.Index(weekdays, t.key(i+1))
		return days(now, 1+(int(now.Weekday())+6-weekday)%7, 1), 2
	case isLast && t.key(i+1) == "week":
		sinceMonday := int(now.Weekday()+6) % 7
		return days(now, sinceMonday+7, 7), 2
	case isLast && t.key(i+1) == "month":
		return monthsAgo(now, 1), 2
	case count > 0 && t.isAny(i+1, "day", "days"):
		return days(now, count, 1), 3
	// "Two weeks ago" is approximate, so include three days on each side.
	case count > 0 && t.isAny(i+1, "week", "weeks"):
		return days(now, 7*count+3, 7), 3
	case count > 0 && t.isAny(i+1, "month", "months"):
		return monthsAgo(now, count), 3
	}
	return nil, 0
}

func (t *text) isAny(i int, keys ...string) bool { return slices.Contains(keys, t.key(i)) }

// countAgo returns the number at word i if it begins a phrase such as "two days ago". It returns 0 otherwise, and also
// if the number is only the end of a longer amount ("twenty two days ago").
func (t *text) countAgo(i int) int {
	switch {
	case t.key(i+2) != "ago", t.isAny(i-1, countPrefixes...), t.key(i-1) == "and" && t.isAny(i-2, countPrefixes...):
		return 0
	case t.key(i) == "a":
		return 1
	}
	return max(number(t.key(i), 1, 999), 1+slices.Index(spelledCounts, t.key(i)))
}

// meansFinal reports whether the word "last" at i means "final" or "past", as in "last week of May" and "the last
// week". Such a phrase doesn't name the previous calendar week.
func (t *text) meansFinal(i int) bool {
	// After a possessive, "last" means "final": "Ana's last week". The exceptions are "at Ana's last week" (at her
	// home) and "Where's last week's plan?"
	isOwned := t.key(i-1) == "s" && t.key(i-3) != "at" && t.key(i+2) != "s"
	isHers := t.key(i-1) == "her" && t.isAny(i-2, "in", "during")
	hasDeterminer := t.isAny(i-1, "the", "my", "your", "his", "its", "our", "their", "every", "very")
	return isOwned || isHers || hasDeterminer || t.key(i+2) == "of"
}

// isOpenEnd reports whether the date in the words from first to last is an open-ended bound, as in "since about a week
// ago".
func (t *text) isOpenEnd(first, last int) bool {
	i := first - 1
	for t.isAny(i, qualifiers...) {
		i--
	}
	if i < 0 || strings.TrimSpace(t.gapBefore(i+1)) != "" {
		return false
	}
	switch t.key(i) {
	case "as":
		return t.key(i+1) == "of"
	case "to":
		return t.key(i-1) == "prior"
	case "least", "most":
		return t.key(i-1) == "at"
	case "from":
		return t.isAny(last+1, "onward", "onwards")
	case "by":
		return !t.isAny(i-1, "come", "came", "stop", "stopped", "drop", "dropped", "pass", "passed")
	}
	return t.isAny(i, "since", "until", "till", "before", "after", "than", "starting")
}

// isProse reports whether the words from first to last are used in their ordinary meaning. They aren't if they are
// quoted, a title ("Who wrote Yesterday?"), or part of an identifier or a number ("get_yesterday", "1.5 weeks ago").
func (t *text) isProse(first, last int) bool {
	joinsPrevious := func(i int) bool {
		return 0 < i && i < len(t.words) && slices.Contains([]string{"_", ".", ","}, t.gapBefore(i))
	}
	before := t.s[:t.words[first].from]
	phrase := t.s[t.words[first].from:t.words[last].to]
	previous := lastRunes(strings.TrimRight(before, " "), 1)
	isTitle := previous != strings.ToUpper(previous) && lexicon.IsCapitalized(phrase)
	isQuoted := strings.ContainsAny(lastRunes(before, 1), "\"“'‘`")
	isInterrupted := strings.ContainsAny(phrase, ".,;?!_")
	return !isTitle && !isQuoted && !isInterrupted && !joinsPrevious(first) && !joinsPrevious(last+1)
}

func monthsAgo(now time.Time, count int) []Date {
	first := time.Date(now.Year(), now.Month()-time.Month(count), 1, 0, 0, 0, 0, time.UTC)
	return []Date{{Year: first.Year(), Month: first.Month()}}
}

// days returns count consecutive days. The parameter ago says how many days before now the first one is.
func days(now time.Time, ago, count int) (list []Date) {
	for i := range count {
		day := now.AddDate(0, 0, i-ago)
		list = append(list, Date{day.Year(), day.Month(), day.Day()})
	}
	return list
}
