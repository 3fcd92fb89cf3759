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

// numberedDate matches a date such as 2023年3月5日. Groups 1 to 3 capture the year, the month and the day. Group 4
// captures a year that stands alone.
var numberedDate = regexp.MustCompile(
	`(?:` + numberedYear + ` ?)?` + numeral + `[月월](?: ?` + numberedDay + `)?|` + numberedYear)

// These match the words before or after a date that make it an open-ended bound ("since", "until") or the query's topic
// ("about"). Such a date doesn't say when something happened.
var (
	boundBefore = regexp.MustCompile(`(自|自从|自從|截至|关于|關於) ?$`)
	boundAfter  = regexp.MustCompile(`^ ?(以来|以來|以降|まで|から|부터|까지)`)
	// besideAfter matches the words for "before" and "after". As in English, a month or a year with such a word is
	// ignored, but a day still counts.
	besideAfter = regexp.MustCompile(`^ ?([以之][前后後]|이전|이후)`)
)

// notAMonth matches words and names that only seem to contain a month. Its input begins one character before the
// supposed month.
var notAMonth = regexp.MustCompile(`^(` + strings.Join([]string{
	`[唯统統同每周週期第万萬这這上下前]一月`, // 一 ends another word, or means "a"
	`.?五月[天雨花]`,
	`.?[^0-9]{1,2}月(さん|ちゃん|くん)`, // a person
	`.?[0-9]{1,2} ?(月曜|월요일)`,    // Monday
}, "|") + `)`)

// numberedDates returns the text's Chinese, Japanese and Korean dates, such as 3月5日.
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

// numberedParts builds a date from the numerals of its parts, each of which may be empty. ok is false if a part is out
// of range, such as the year 5 of a Japanese era.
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
		case r == '十': // "ten" before a digit: the next iteration multiplies n by 10
			n = max(n, 1)
		case r <= '9':
			n = 10*n + int(r-'0')
		default:
			n = 10*n + max(strings.IndexRune("〇一二三四五六七八九", r), 0)/len("一")
		}
	}
	return n
}

// maxLinkBytes is the maximum length of the text that joins two numbered dates into a range, such as 到, から, or 부터 with
// a space.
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
