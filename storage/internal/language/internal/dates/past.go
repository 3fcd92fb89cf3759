package dates

import (
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/snipdb/snipdb/storage/internal/lexicon"
)

// counts are the numbers that a phrase may spell out, from 1 on.
const counts = "one|two|three|four|five|six|seven|eight|nine|ten|eleven|twelve"

var (
	// pastPhrase matches the English dates that count back from today.
	pastPhrase = regexp.MustCompile(`(?i)\b(` + strings.Join([]string{
		`(the day before )?yesterday`,
		`([1-9]\d{0,2}|a|` + counts + `) (day|week|month)s? ago`,
		`last (week|month|(mon|tues|wednes|thurs|fri|satur|sun)day)`,
	}, "|") + `)\b`)
	// beforeOpenEnd matches the text before a phrase that is only one end of a time: "since about a week ago".
	beforeOpenEnd = regexp.MustCompile(`(?i)\b(since|until|till|by|before|after|than|prior to|as of|least|most) ` +
		`((about|around|roughly|early|late|the (start|beginning|end) of) )?$`)
	// beforeFinal and afterFinal match around a "last" that means "final" or "past": "the last week", "last week of".
	beforeFinal = regexp.MustCompile(`(?i)(\b(the|my|your|his|its|our|their|every|very|(in|during) her)|['’]s) $`)
	afterFinal  = regexp.MustCompile(`(?i)^ of\b`)
	// beforePartOfCount matches the text before the end of a longer count: "1.5", "twenty-two", "a year and two".
	beforePartOfCount = regexp.MustCompile(
		`(?i)(\d[.,/]|\b((twen|thir|for|fif|six|seven|eigh|nine)ty|half|(hundred|(year|month|week)s?)( and)?)[ -])$`)
)

// Past returns the dates that a query gives relative to now, such as "yesterday", and the words that name them. Days
// are in UTC, and a week is returned as its seven days.
func Past(query string, now time.Time) (list []Date, words string) {
	lower := strings.ToLower(query)
	if !strings.Contains(lower, "yesterday") && !strings.Contains(lower, " ago") && !strings.Contains(lower, "last ") {
		return nil, "" // this spares most queries the regular expression
	}
	var written []string
	for _, at := range pastPhrase.FindAllStringIndex(query, -1) {
		before, phrase, after := query[:at[0]], query[at[0]:at[1]], query[at[1]:]
		endsRange := len(list) > 0 && strings.HasSuffix(before, " until ") // "from last Monday until yesterday"
		if endsRange || isTime(before, phrase, after) {
			list = append(list, countBack(strings.Fields(strings.ToLower(phrase)), now.UTC())...)
			written = append(written, phrase)
		}
	}
	return list, strings.Join(written, " ")
}

// isTime reports whether a match of pastPhrase says when something happened, given the text around it. Unlike a named
// date, it does so after "about" and "for", because it takes no preposition: "What did we talk about yesterday?"
func isTime(before, phrase, after string) bool {
	lower := strings.ToLower(phrase)
	isFinal := strings.HasPrefix(lower, "last") && (beforeFinal.MatchString(before) || afterFinal.MatchString(after))
	isPartOfCount := strings.HasSuffix(lower, "ago") && beforePartOfCount.MatchString(before)
	return !isFinal && !isPartOfCount && !isTitle(before, phrase) && !beforeOpenEnd.MatchString(before)
}

// isTitle reports whether a phrase is quoted, or capitalized within a sentence: "Who wrote Yesterday?"
func isTitle(before, phrase string) bool {
	isQuoted := strings.ContainsAny(lastRunes(before, 1), "\"“'‘`")
	previous := lastRunes(strings.TrimRight(before, " "), 1)
	followsLowerCase := previous != strings.ToUpper(previous)
	return isQuoted || followsLowerCase && lexicon.IsCapitalized(phrase)
}

// countBack returns the dates of a match of pastPhrase, given its words in lower case.
func countBack(words []string, now time.Time) []Date {
	switch {
	case len(words) == 1: // yesterday
		return days(now, 1, 1)
	case words[0] == "the": // the day before yesterday
		return days(now, 2, 1)
	}
	n := max(1, number(words[0], 1, 999), 1+slices.Index(strings.Split(counts, "|"), words[0]))
	switch unit := strings.TrimSuffix(words[1], "s"); {
	case unit == "day":
		return days(now, n, 1)
	case unit == "month":
		first := time.Date(now.Year(), now.Month()-time.Month(n), 1, 0, 0, 0, 0, time.UTC)
		return []Date{{Year: first.Year(), Month: first.Month()}}
	case unit == "week" && words[0] == "last":
		sinceMonday := int(now.Weekday()+6) % 7
		return days(now, sinceMonday+7, 7)
	case unit == "week": // "two weeks ago" is rounded, so it has three days on each side
		return days(now, 7*n+3, 7)
	}
	for n < 7 && !strings.EqualFold(now.AddDate(0, 0, -n).Weekday().String(), words[1]) {
		n++
	}
	return days(now, n, 1)
}

// days returns count consecutive days, of which the first is some days ago.
func days(now time.Time, ago, count int) (list []Date) {
	for i := range count {
		day := now.AddDate(0, 0, i-ago)
		list = append(list, Date{day.Year(), day.Month(), day.Day()})
	}
	return list
}
