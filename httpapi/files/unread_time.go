package files

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// This file tells the user of times that the importer can't read. Many fields with the name of a time hold something
// else, such as a recipe's "time": "45 min", and a note about those would only distract.

var (
	// looseTimeNames are the timeNames that are also used for durations, offsets, counts and flags.
	looseTimeNames = []string{"time", "timestamp", "timestampms", "ts", "sent", "created", "published"}
	// quantityNames are those among them under which a whole number is more likely a quantity than a serial number.
	quantityNames = []string{"time", "timestampms", "sent"}

	dateLike = regexp.MustCompile(strings.Join([]string{
		`\d[./-]\d\d?[./-]\d`,       // 05/03/24
		`\d[- ]\pL{3}[- ]\d\d\b`,    // 05 Mar 24
		`\d[./-] ?\pL{3,}[./-] ?\d`, // 05/Mar/24
		`(?i:\b(jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)[a-z]*\.? \d)`, // March 5th
		`[^\d.](19|20)\d\d(\D|$)`,            // 5. März 2024
		`^(19|20)\d\d([-/年년]|[01]\d[0-3]\d)`, // 2024年3月5日, 20240305
		` ago$`,
	}, "|"))
	// offsetLike matches a position in a recording, or a short number.
	offsetLike = regexp.MustCompile(`^[-+]?(\d{1,3}|\d+:[\d:.,]+( *-+>? *[\d:.,]+)?|[\d.,]+ ?[a-z]{1,3})$`)
	// noTime matches what programs write for an unknown time: a text without digits, zeros, -1, and the epochs of .NET
	// and Unix.
	noTime = regexp.MustCompile(`^[^1-9]*$|^-1$|^(0001|1970)-01-01`)
	// clockLike matches the beginning of a time of day.
	clockLike = regexp.MustCompile(`^([01]?\d|2[0-3])(:[0-5]\d|[.h][0-5]\d ?(Uhr|[aApP][mM])|h[0-5]\d$| ?[aApP][mM]\b)`)
)

// unreadTime returns the name of the field that was probably meant as the record's time, or "". It is for a record in
// which fields.created has found none.
func (f fields) unreadTime() string {
	meant := fields{}
	for name, v := range f {
		if normal := normalizeName(name); slices.Contains(timeNames, normal) && v.isMeantAsTime(normal) {
			meant[name] = v
		}
	}
	return meant.find(timeNames, func(value) bool { return true })
}

// isMeantAsTime reports whether the value of a field with one of the timeNames seems to say when something happened.
func (v value) isMeantAsTime(name string) bool {
	text := strings.TrimSpace(cmp.Or(v.text, string(v.json)))
	if len(text) > longestTyped || noTime.MatchString(text) {
		return false
	}
	if !slices.Contains(looseTimeNames, name) {
		return true
	}
	number := strings.Replace(text, ",", ".", 1)
	if dayNumber.MatchString(number) {
		_, fraction, _ := strings.Cut(number, ".")
		return strings.Trim(fraction, "0") != "" || !slices.Contains(quantityNames, name)
	}
	if _, err := strconv.ParseFloat(number, 64); err == nil && strings.Contains(number, ".") {
		return false // an offset or a duration, whose digits may happen to look like a year
	}
	// No list of forms is complete. So only where a quantity is usual must a value look like a date.
	mayBeQuantity := slices.Contains(quantityNames, name) || v.text == ""
	return dateLike.MatchString(text) || !mayBeQuantity && !offsetLike.MatchString(text)
}

// noteUnreadTime tells the user if a record's document lacks a time that the file seems to give it.
func (in *input) noteUnreadTime(rec *record, read createdTime) {
	if read.unreadClock != "" {
		in.Warn(fmt.Sprintf("created_at has only the day, because the field %.60q has no time of day in a known "+
			"form; write it as 09:30", read.unreadClock))
	}
	if !read.at.IsZero() {
		return
	}
	own := rec.fields.unreadTime()
	if rec.created.IsZero() {
		in.warnOfTime("the time of the import", cmp.Or(own, rec.unreadCreated))
	} else {
		in.warnOfTime("that of the enclosing record", own)
	}
}

// warnOfTime says which time a document gets instead of the one in a field, unless field is "". The text doesn't depend
// on the value, so that there is one note for each field.
func (in *input) warnOfTime(instead, field string) {
	if field == "" {
		return
	}
	advice := "write it as 2024-01-31T09:30:00Z"
	if in.Dates == "" {
		advice += ". For an ambiguous date such as 01/02/2024, use --dates day-first or --dates month-first"
	}
	in.Warn(fmt.Sprintf("created_at is %s, because the field %.60q has no past time in a known form; %s",
		instead, field, advice))
}

// CreatedAtOf reads the field created_at of a caller's metadata as a record's. If it can't, it returns a note instead.
func CreatedAtOf(raw []byte) (_ time.Time, note string) {
	f, _ := jsonFields(fmt.Appendf(nil, `{"created_at":%s}`, raw)) // the metadata has been validated
	if at := f.created("").at; !at.IsZero() {
		return at, ""
	}
	if f.unreadTime() == "" {
		return time.Time{}, ""
	}
	return time.Time{}, "your metadata's created_at dates no document, because it is no past time in a known form; " +
		"write it as 2024-01-31T09:30:00Z"
}
