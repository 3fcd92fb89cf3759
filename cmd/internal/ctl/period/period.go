// Package period reads periods and ages as people and models write them.
package period

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// Period is the time from Start up to, but without, End. For an instant, the two are equal.
type Period struct{ Start, End time.Time }

// Around returns the period for a search's field of that name. An instant stands for the day around it.
func (p Period) Around() *wire.Period {
	if p.Start.Equal(p.End) {
		p = Period{p.Start.Add(-12 * time.Hour), p.End.Add(12 * time.Hour)}
	}
	return &wire.Period{From: &wire.Time{Time: p.Start}, To: &wire.Time{Time: p.End}}
}

// examples is the advice in the error for a text that isn't a period.
const examples = "write a day such as 2026-01-31, a month such as 2026-01, a time such as 2026-01-31T18:00:00Z, " +
	"or an age such as 7d"

// calendarLayouts are the accepted ways to write a year, a month, a day or an instant.
var calendarLayouts = []struct {
	layouts             []string
	years, months, days int
}{
	{layouts: []string{"2006"}, years: 1},
	{layouts: []string{"2006-01", "January 2006", "Jan 2006"}, months: 1},
	{layouts: []string{time.DateOnly, "2006/01/02", "January 2, 2006", "Jan 2, 2006", "2 January 2006"}, days: 1},
	{layouts: []string{
		time.RFC3339, "2006-01-02T15:04:05Z0700", "2006-01-02T15:04:05", "2006-01-02T15:04Z07:00", "2006-01-02T15:04",
		"2006-01-02 15:04:05Z07:00", "2006-01-02 15:04:05 UTC", time.DateTime, "2006-01-02 15:04",
	}},
}

// Parse reads a year, a month, a day, a time, an age such as "7d" or "3 days ago", or two of these with ".." or
// "/" between them. Days, and times without an offset, are in UTC.
func Parse(text string, now time.Time) (Period, error) { return parser{now: now.UTC()}.parse(text) }

// ParseLocal is Parse with the days of now's location. An age of whole days, such as "3 days ago", stands for that
// calendar day, because a search that has the user's time gives the period sharp edges. Likewise, "2 weeks ago" is a
// week, and "a month ago" a month. An age in hours stays exact.
func ParseLocal(text string, now time.Time) (Period, error) {
	return parser{now: now, agesAreDays: true}.parse(text)
}

type parser struct {
	now         time.Time // its location decides when days begin
	agesAreDays bool
	inRange     bool // the text is one end of a range, where "a year ago" is a day and not a whole year
}

func (r parser) parse(text string) (Period, error) {
	// Try the whole text first, because a day such as 2026/01/31 contains a separator.
	if p, ok := r.parseOne(text); ok {
		return p, nil
	}
	r.inRange = true
	for _, separator := range []string{"..", " to ", "/"} {
		from, to, _ := strings.Cut(text, separator)
		first, firstOK := r.parseOne(from)
		last, lastOK := r.parseOne(to)
		if firstOK && lastOK && !last.End.Before(first.Start) {
			return Period{first.Start, last.End}, nil
		}
	}
	return Period{}, fmt.Errorf("is %.80q; %s", text, examples)
}

func (r parser) parseOne(text string) (Period, bool) {
	text = strings.TrimSpace(text)
	for _, form := range calendarLayouts {
		zone := r.now.Location()
		if isInstant := form.years+form.months+form.days == 0; isInstant {
			zone = time.UTC
		}
		for _, layout := range form.layouts {
			if t, err := time.ParseInLocation(layout, text, zone); err == nil {
				return Period{t, t.AddDate(form.years, form.months, form.days)}, true
			}
		}
	}
	text = strings.ToLower(text)
	switch text {
	case "now":
		return Period{r.now, r.now}, true
	case "today":
		return r.daysAgo(0), true
	case "yesterday":
		return r.daysAgo(1), true
	}
	for _, prefix := range []string{"last ", "past "} {
		if rest, found := strings.CutPrefix(text, prefix); found {
			then, ok := r.parseAgo(rest)
			return Period{then.Start, r.now}, ok
		}
	}
	age, saysAgo := strings.CutSuffix(text, " ago")
	p, ok := r.parseAgo(age)
	if ok && saysAgo && r.agesAreDays && !r.inRange {
		p = r.widen(p, age)
	}
	return p, ok
}

// widen returns the week, month or year that an age in these units means, as the same words do in a query. For other
// ages, it returns exact, which is the result of parseAgo.
func (r parser) widen(exact Period, age string) Period {
	match := agePattern.FindStringSubmatch(strings.TrimSpace(age))
	if match == nil || strings.Contains(match[1], ".") {
		return exact
	}
	count, err := strconv.Atoi(match[1])
	if err != nil { // "a month"
		count = 1
	}
	year, month, _ := r.now.Date()
	switch match[2] {
	case "w", "week":
		return Period{exact.Start.AddDate(0, 0, -3), exact.End.AddDate(0, 0, 3)}
	case "month":
		first := time.Date(year, month-time.Month(count), 1, 0, 0, 0, 0, r.now.Location())
		return Period{first, first.AddDate(0, 1, 0)}
	case "y", "year":
		first := time.Date(year-count, time.January, 1, 0, 0, 0, 0, r.now.Location())
		return Period{first, first.AddDate(1, 0, 0)}
	}
	return exact
}

// parseAgo returns the instant or the day that an age in lower case stands for.
func (r parser) parseAgo(text string) (Period, bool) {
	const day = 24 * time.Hour
	age, ok := ParseAge(text)
	// The unit matters too, because "the last 24 hours" don't begin at midnight.
	match := agePattern.FindStringSubmatch(strings.TrimSpace(text))
	countsDays := match != nil && ageUnits[match[2]] >= day.Hours()
	if r.agesAreDays && countsDays && age%day == 0 {
		return r.daysAgo(int(age / day)), ok
	}
	return Period{r.now.Add(-age), r.now.Add(-age)}, ok
}

// daysAgo returns the calendar day that is so many days before today.
func (r parser) daysAgo(days int) Period {
	year, month, today := r.now.Date()
	midnight := func(day int) time.Time { return time.Date(year, month, day, 0, 0, 0, 0, r.now.Location()) }
	return Period{midnight(today - days), midnight(today - days + 1)}
}

// Describe is Understood.String with the days that the node has read. userTime is the search's field now, or zero.
func Describe(u *wire.Understood, userTime time.Time) string {
	if u.Around == nil || u.Around.From == nil || u.Around.To == nil {
		return u.String()
	}
	_, offsetSeconds := userTime.Zone()
	offset := time.Duration(offsetSeconds) * time.Second
	from := u.Around.From.Add(offset)
	shifted := *u
	shifted.Around = Period{from, u.Around.To.Add(offset)}.Around()
	return shifted.String()
}

var (
	agePattern = regexp.MustCompile(`^(\d{1,4}(?:\.\d+)?|an? )? ?([a-z]+?)s?$`)
	// ageUnits has the hours of each unit.
	ageUnits = map[string]float64{
		"minute": 1.0 / 60, "hour": 1, "d": 24, "day": 24, "w": 7 * 24, "week": 7 * 24, "month": 30 * 24,
		"y": 365 * 24, "year": 365 * 24,
	}
)

// ParseAge reads a positive duration such as "36h", "7d", "2 weeks" or "month".
func ParseAge(text string) (time.Duration, bool) {
	const maxHours = 200 * 365 * 24 // within the range of time.Duration
	text = strings.ToLower(strings.TrimSpace(text))
	if d, err := time.ParseDuration(text); err == nil {
		return d, d > 0
	}
	match := agePattern.FindStringSubmatch(text)
	if match == nil {
		return 0, false
	}
	count, err := strconv.ParseFloat(match[1], 64)
	if err != nil { // "a week", or just "week"
		count = 1
	}
	hours := count * ageUnits[match[2]] // 0 for an unknown unit
	return time.Duration(hours * float64(time.Hour)), hours > 0 && hours <= maxHours
}
