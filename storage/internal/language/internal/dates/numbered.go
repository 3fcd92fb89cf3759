package dates

import (
	"regexp"
	"strings"
	"time"
	"unicode/utf8"
)

// Chinese, Japanese and Korean write each part of a date as a number and its unit: 2023年3月5日, 三月五号, 3월 5일.

const (
	numeral      = `([0-9〇零一二三四五六七八九十]+) ?`
	numberedYear = numeral + `[年년]`
	numberedDay  = numeral + `[日号號일]`
)

// numberedDate has the groups year, month and day, and one for a year without a month.
var numberedDate = regexp.MustCompile(
	`(?:` + numberedYear + ` ?)?` + numeral + `[月월](?: ?` + numberedDay + `)?|` + numberedYear)

// These match the text before and after a date that is only one end of a time, or the subject.
var (
	boundBefore = regexp.MustCompile(`(自|自从|自從|截至|关于|關於) ?$`)
	boundAfter  = regexp.MustCompile(`^ ?(以来|以來|以降|まで|から|부터|까지)`)
	// As in English, "before" and "after" rule out a month or a year, but not a day.
	besideAfter = regexp.MustCompile(`^ ?([以之][前后後]|이전|이후)`)
)

// notAMonth matches the text from the character before a month on, if the month is a part of a word or a name.
var notAMonth = regexp.MustCompile(`^(` + strings.Join([]string{
	`[唯统統同每周週期第万萬这這上下前]一月`, // 一 ends another word, or means "a"
	`.?五月[天雨花]`,
	`.?[^0-9]{1,2}月(さん|ちゃん|くん)`, // a person
	`.?[0-9]{1,2} ?(月曜|월요일)`,    // Monday
}, "|") + `)`)

// numberedDates returns the dates that are written with units.
func (t *text) numberedDates() (list []found) {
	if !strings.ContainsAny(t.s, "年月년월") {
		return nil
	}
	for _, at := range numberedDate.FindAllStringSubmatchIndex(t.s, -1) {
		group := func(i int) string {
			if at[2*i] < 0 {
				return ""
			}
			return t.s[at[2*i]:at[2*i+1]]
		}
		d, ok := numberedParts(group(1)+group(4), group(2), group(3))
		before := lastRunes(t.s[:at[0]], 3)
		after := t.s[at[1]:]
		isMonthAlone := d == Date{Month: d.Month}
		isOtherWord := isMonthAlone && notAMonth.MatchString(t.s[at[0]-len(lastRunes(before, 1)):])
		if !ok || isOtherWord {
			continue
		}
		isBeside := d.Day == 0 && besideAfter.MatchString(after)
		list = append(list, found{
			Date: d, from: at[0], to: at[1], written: []string{group(0)}, numbered: true,
			isBound: isBeside || boundBefore.MatchString(before) || boundAfter.MatchString(after),
		})
	}
	return list
}

// numberedParts returns the date with some numerals, which may be empty. ok is false if one is out of range, as the
// year of an era is.
func numberedParts(year, month, day string) (d Date, ok bool) {
	d = Date{valueOf(year), time.Month(valueOf(month)), valueOf(day)}
	validYear := year == "" || firstYear <= d.Year && d.Year <= lastYear
	validMonth := month == "" || time.January <= d.Month && d.Month <= time.December
	validDay := day == "" || d.Day > 0
	return d, validYear && validMonth && validDay && d.exists()
}

// valueOf returns the value of a numeral such as 25, 二〇二五 or 二十五, or 0 if it has more than four characters.
func valueOf(numeral string) (n int) {
	runes := []rune(numeral)
	if len(runes) > 4 {
		return 0
	}
	for i, r := range runes {
		switch {
		case r == '十' && i == len(runes)-1:
			n = 10 * max(n, 1)
		case r == '十': // the digit after it moves n to the tens
			n = max(n, 1)
		case r <= '9':
			n = 10*n + int(r-'0')
		default:
			n = 10*n + max(strings.IndexRune("〇一二三四五六七八九", r), 0)/len("一")
		}
	}
	return n
}

// maxLinkBytes is the length of what links two numbered dates to a range: 到, から, 부터 and a space.
const maxLinkBytes = len("부터 ")

// adjoins reports whether two numbered dates are so near that they are a range or a list.
func (f found) adjoins(next found) bool {
	return f.numbered && next.numbered && next.from-f.to <= maxLinkBytes
}

// lastRunes returns the last n characters of a text.
func lastRunes(s string, n int) string {
	from := len(s)
	for ; n > 0; n-- {
		_, size := utf8.DecodeLastRuneInString(s[:from])
		from -= size
	}
	return s[from:]
}
