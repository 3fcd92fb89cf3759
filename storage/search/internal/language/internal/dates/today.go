package dates

import (
	"slices"
	"strings"
	"time"
)

// firstMorningHour ends the night. Until then, a user who is still awake may count from the day before.
const firstMorningHour = 4

var (
	// pastTenseWords show by themselves that a question is about the past.
	pastTenseWords = strings.Fields("did didn was were happened earlier")
	// irregularPastVerbs are common past forms without "ed". They leave out those that may also be about the present,
	// such as "read", "got" and "had".
	irregularPastVerbs = strings.Fields("ate bought brought chose found gave made met said saw sent spoke told took " +
		"went wrote")
)

// Local is Past for a user whose time of day is known. clock, read in UTC, shows the user's wall-clock time.
//
// Local also knows "today" and similar phrases, but only in a question about the past. In other questions, the word
// means "nowadays", or the answer was written earlier: "What should I cook today?"
func Local(query string, clock time.Time) (list []Date, words string) {
	clock = clock.UTC()
	byCalendar, words := relativeTo(query, clock)
	if len(byCalendar) == 0 || clock.Hour() >= firstMorningHour {
		return byCalendar, words
	}
	// Shortly after midnight, "yesterday" may mean either of two days, so the dates of both readings count.
	list, _ = relativeTo(query, clock.AddDate(0, 0, -1))
	// One period can't cover readings that are apart, as those of "last Monday" are on a Tuesday. The earlier one wins,
	// because nobody gives that name to the day that has only just ended.
	_, earlierEnd := Span(list, clock)
	if laterStart, _ := Span(byCalendar, clock); earlierEnd.Before(laterStart) {
		return list, words
	}
	return append(list, byCalendar...), words
}

func relativeTo(query string, clock time.Time) (list []Date, words string) {
	list, words = Past(query, clock)
	if len(list) > 0 || !mayNamePresent(query) {
		return list, words
	}
	t := split(query)
	if !t.hasPastTense() {
		return nil, ""
	}
	return t.present(clock)
}

// IsRelative reports whether the words of a query's dates come from Past or Local, and not from Words.
func IsRelative(words string) bool {
	list, _ := Past(words, time.Time{})
	if len(list) == 0 && mayNamePresent(words) {
		list, _ = split(words).present(time.Time{})
	}
	return len(list) > 0
}

// mayNamePresent is a quick test of whether present may find a phrase in a text.
func mayNamePresent(s string) bool {
	lower := strings.ToLower(s)
	return strings.Contains(lower, "today") || strings.Contains(lower, "night") || strings.Contains(lower, "this")
}

// present returns the dates of the first phrase such as "today", and its words. A part of a day counts as the whole
// day, because a chat has only the time at which it began.
func (t *text) present(now time.Time) (list []Date, words string) {
	for i := range t.words {
		last := i + 1
		switch {
		case t.isAny(i, "today", "tonight"):
			list = days(now, 0, 1)
			last = i
		case t.key(i) == "this" && t.isAny(last, "morning", "afternoon", "evening"):
			list = days(now, 0, 1)
		case t.key(i) == "this" && t.key(last) == "week":
			sinceMonday := int(now.Weekday()+6) % 7
			list = days(now, sinceMonday, sinceMonday+1)
		case t.key(i) == "last" && t.key(last) == "night" && !t.meansFinal(i):
			list = days(now, 1, 1)
		default:
			continue
		}
		// The answers to "What did I plan for today?" and "What happened a year ago today?" are from other days.
		isOtherDay := t.isAny(i-1, "for", "ago")
		if t.isProse(i, last) && !t.isOpenEnd(i, last) && !isOtherDay {
			return list, t.s[t.words[i].from:t.words[last].to]
		}
	}
	return nil, ""
}

// hasPastTense reports whether a text has a common sign of the English past tense or present perfect.
func (t *text) hasPastTense() bool {
	for i, key := range t.keys {
		isPerfect := key == "have" && t.isAny(i+1, "i", "we", "you") && t.key(i+2) != "got" // "have got" is "have"
		// Only the word after a pronoun is surely a verb: "red" and "tired" end in "ed" too.
		isVerb := t.isAny(i-1, "i", "we", "you", "who")
		isRegular := strings.HasSuffix(key, "ed") && !t.isAny(i, "need", "feed", "proceed")
		isPastVerb := isVerb && (isRegular || t.isAny(i, irregularPastVerbs...))
		if isPerfect || isPastVerb || slices.Contains(pastTenseWords, key) {
			return true
		}
	}
	return false
}
