package files

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/snipdb/snipdb/httpapi/files/internal/markup"
	"github.com/snipdb/snipdb/httpapi/files/internal/tabular"
)

// This file finds who wrote a message and when.

// These are field names in the form that normalizeName returns, in order of preference.
var (
	// senderNames occur only in messages. authorNames also occur in articles, which are recognised by their title.
	senderNames = []string{"speaker", "speakername", "sendername", "senderdisplayname", "fromname", "sender", "from",
		"absender"}
	authorNames = []string{"userprofile", "authorname", "author", "displayname", "username", "user", "nickname", "nick",
		"creator"}
	// personNames are the members of an object that describes a person.
	personNames = []string{"realname", "fullname", "displayname", "nickname", "globalname", "name", "username", "login",
		"user", "emailaddress", "email", "address", "role"}
	// chatRoles are the values of "role" in a chat with a model.
	chatRoles = []string{"user", "assistant", "system", "developer", "tool", "function", "human", "ai", "model", "bot",
		"agent", "customer"}
	// timeNames prefer a field with a time zone to one without: Telegram exports "date_unixtime" and a local "date".
	timeNames = []string{"createdat", "created", "createtime", "createdtime", "createddate", "createddatetime",
		"createdon", "createdutc", "creationdate", "creationtime", "creationtimeunix", "datecreated", "createat",
		"dateunixtime", "sentat", "sentdatetime", "datesent", "sent", "timestamp", "@timestamp", "timestampms", "ts",
		"originserverts", "originalarrivaltime", "postedat", "publishedat", "published", "pubdate", "dategmt",
		"datetime", "date", "time", "datum", "fecha"}
)

// maxSpeaker is the length of the longest name of a speaker, in bytes.
const maxSpeaker = 100

// speaker returns who wrote a message, and the field that says so; "" if the fields aren't those of a message.
func (f fields) speaker() (name, field string) {
	isPerson := func(v value) bool { return !v.inner && v.person(2) != "" }
	field = f.find(senderNames, isPerson)
	if field == "" && f.find(titleNames, hasText) == "" {
		field = f.find(authorNames, isPerson)
	}
	if field == "" {
		inChat := func(v value) bool { return !v.inner && slices.Contains(chatRoles, strings.ToLower(v.text)) }
		field = f.find([]string{"role"}, inChat)
		if field != "" && isPerson(f["name"]) {
			field = "name"
		}
	}
	if field == "" {
		return "", ""
	}
	return f[field].person(2), field
}

// isMessageWithoutText reports whether the fields are those of a message in a chat with a model that has nothing to
// read, such as one that only calls a tool. Some programs omit the content of such a message instead of writing null.
func (f fields) isMessageWithoutText() bool {
	if !slices.Contains(chatRoles, strings.ToLower(f["role"].text)) {
		return false
	}
	content, hasContent := f["content"]
	callsTool := f["tool_calls"].json != nil || f["function_call"].json != nil
	return (hasContent || callsTool) && !hasText(content)
}

// person returns the name in a text, or in an object that has it at most so many levels deep.
func (v value) person(levels int) string {
	if v.json == nil {
		if !isPersonName(v.text) {
			return ""
		}
		return markup.OneLine(v.text)
	}
	if levels == 0 || v.json.Kind() != '{' {
		return ""
	}
	f, _ := jsonFields(v.json) // a damaged object has no name
	if name := f.find(personNames, func(v value) bool { return v.person(levels-1) != "" }); name != "" {
		return f[name].person(levels - 1)
	}
	return ""
}

// isPersonName reports whether a text may name a person. A phone number may, but a date may not: a field "from" can
// also be the start of a period.
func isPersonName(text string) bool {
	if len(text) > maxSpeaker {
		return false
	}
	isPhoneNumber := strings.HasPrefix(text, "+")
	if !isPhoneNumber {
		if !strings.ContainsFunc(text, unicode.IsLetter) || tabular.NumberOrDate.MatchString(text) {
			return false
		}
	}
	isDateInWords := strings.Contains(text, " ") && !parseTime(text, DayFirst).IsZero()
	return !isDateInWords
}

// saidBy begins each snippet of a message with its speaker.
func saidBy(speaker string, snippets []string) []string {
	for i, text := range snippets {
		switch {
		case speaker == "" || strings.HasPrefix(text, speaker+":"):
		case strings.IndexAny(text, "#`~|>-") == 0: // Markdown that must begin a line
			snippets[i] = speaker + ":\n" + text
		default:
			snippets[i] = speaker + ": " + text
		}
	}
	return snippets
}

// createdTime is when a record was written.
type createdTime struct {
	at time.Time // zero if no field has a time that can be read
	// unreadClock names the field with the time of day, if that can't be read, so that at has only the day.
	unreadClock string
}

// created returns when a record was written. dates is Options.Dates.
func (f fields) created(dates string) createdTime {
	name := f.find(timeNames, func(v value) bool {
		_, ok := v.time(dates)
		return ok
	})
	if name == "" {
		return createdTime{}
	}
	at, _ := f[name].time(dates)
	// The time of day may have a field of its own.
	if clock := f.find([]string{"time"}, isScalar); clock != "" && at.Equal(at.Truncate(24*time.Hour)) {
		for _, layout := range []string{"15:04", time.TimeOnly, "3:04 PM", "3:04:05 PM"} {
			if t, err := time.Parse(layout, f[clock].text); err == nil {
				at = time.Date(at.Year(), at.Month(), at.Day(), t.Hour(), t.Minute(), t.Second(), 0, time.UTC)
				return createdTime{at: at}
			}
		}
		if clockLike.MatchString(f[clock].text) {
			return createdTime{at: at, unreadClock: clock}
		}
	}
	return createdTime{at: at}
}

// time parses a value as the time at which something was written. It rejects a time in the future, which would make all
// other documents look old, and the zero times that programs write for "unknown".
func (v value) time(dates string) (at time.Time, ok bool) {
	if v.text == "" && v.json.Kind() == '{' && len(v.json) <= longestTyped { // MongoDB and Firestore wrap times
		f, _ := jsonFields(v.json)
		if name := f.find([]string{"$date", "$numberlong", "seconds"}, func(value) bool { return true }); name != "" {
			return f[name].time(dates)
		}
	}
	if v.text == "" || len(v.text) > longestTyped {
		return at, false
	}
	if n, err := strconv.ParseFloat(v.text, 64); err == nil {
		at = unixTime(n)
	} else {
		at = parseTime(markup.OneLine(v.text), dates)
	}
	return at.UTC(), at.Year() > 1900 && at.Unix() != 0 && time.Until(at) < 24*time.Hour
}

// unixTime reads seconds, milliseconds, microseconds or nanoseconds. It returns the zero time for a number that is
// outside the years 1990 to 2100 in all of these units, and so is probably something else.
func unixTime(n float64) time.Time {
	const year1990, year2100 = 631_152_000, 4_102_444_800
	for _, perSecond := range []float64{1, 1e3, 1e6, 1e9} {
		if seconds := n / perSecond; seconds >= year1990 && seconds < year2100 {
			return time.UnixMilli(int64(math.Round(seconds * 1000)))
		}
	}
	return time.Time{}
}

// exportedTimes are the layouts that columnFormat.date returns, and those of PostgreSQL, Go, Twitter, Google Chat and
// Mailman.
var exportedTimes = []string{time.RFC3339, "2006-01-02T15:04:05", time.DateOnly, time.DateTime,
	"2006-01-02 15:04:05Z07:00", "2006-01-02T15:04:05Z0700", "2006-01-02T15:04Z07:00", "2006-01-02 15:04:05Z07",
	"2006-01-02 15:04:05 UTC", "2006-01-02 15:04:05 -0700", "2006-01-02 15:04:05 -0700 MST", time.RubyDate,
	"Monday, January 2, 2006 at 3:04:05 PM UTC", "Monday, 2 January 2006 at 15:04:05 UTC", time.ANSIC}

// parseTime returns the zero time for a text that is no time or is ambiguous. Without a zone, a time is in UTC.
func parseTime(text, dates string) time.Time {
	if !strings.ContainsFunc(text, unicode.IsDigit) {
		return time.Time{}
	}
	parse := func(text string) time.Time {
		for _, layout := range exportedTimes {
			if at, err := time.Parse(layout, text); err == nil {
				return at
			}
		}
		return time.Time{}
	}
	if at := parse(text); !at.IsZero() {
		return at
	}
	if at := parseMailTime(text); !at.IsZero() {
		return at
	}
	var seen evidence
	seen.observe(text, "")
	switch {
	case seen.month:
		dates = MonthFirst
	case seen.day:
		dates = DayFirst
	case seen.ambiguousDate != "" && dates != DayFirst && dates != MonthFirst:
		return time.Time{}
	}
	date, _ := (&columnFormat{dates: dates}).date(text)
	return parse(date)
}

// id returns the value of the field that has one of the common id names, or "".
func (f fields) id() string {
	if name := f.find(idNames, isID); name != "" {
		return strings.TrimSpace(f[name].plain())
	}
	return ""
}
