package qdrant

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/snipdb/snipdb/httpapi/internal/apierr"
)

// valueTest is a condition on one value of a payload.
type valueTest struct {
	passes func(jsontext.Value) bool
	// operators are operators of snipdb's filters that accept at least the values that pass, or nil. With exact they
	// accept no others.
	operators pushdown
	exact     bool
}

// match has one of its fields.
type match struct {
	Value   jsontext.Value   `json:"value"`
	Any     []jsontext.Value `json:"any"`
	Except  []jsontext.Value `json:"except"`
	Text    *string          `json:"text"`
	TextAny *string          `json:"text_any"`
	Rest    others           `json:",embed"`
}

func (m *match) test(at string) (valueTest, error) {
	if err := m.Rest.refuse(at + "."); err != nil {
		return valueTest{}, err
	}
	switch {
	case !absent(m.Value):
		return oneOf(at+".value", []jsontext.Value{m.Value})
	case m.Any != nil:
		return oneOf(at+".any", m.Any)
	case m.Except != nil:
		listed, err := oneOf(at+".except", m.Except)
		return valueTest{passes: func(v jsontext.Value) bool { return !absent(v) && !listed.passes(v) }}, err
	case m.Text != nil:
		return wordTest(*m.Text, true), nil
	case m.TextAny != nil:
		return wordTest(*m.TextAny, false), nil
	}
	return valueTest{}, apierr.Field(at, "needs one of value, any, except, text and text_any")
}

// keyword returns a value that can be matched exactly, as a string, an int64 or a bool. It returns nil for others, such
// as 1.0.
func keyword(v jsontext.Value) any {
	switch v.Kind() {
	case '"':
		text, _ := textOf(v)
		return text
	case 't', 'f':
		return v.Kind() == 't'
	case '0':
		if n, err := strconv.ParseInt(string(v), 10, 64); err == nil {
			return n
		}
	}
	return nil
}

// oneOf is the test that a value equals one of some keywords.
func oneOf(at string, values []jsontext.Value) (valueTest, error) {
	set := make(map[any]bool, len(values))
	keywords := make([]any, len(values))
	exact := true
	for i, v := range values {
		k := keyword(v)
		switch k := k.(type) {
		case nil:
			return valueTest{}, apierr.Field(at, "has %.80s, which is no string, integer or boolean; use range", v)
		case int64:
			exact = false // snipdb's $in also accepts 1.0 for 1
		case string:
			if strings.Contains(k, ":") {
				exact = false // it may be a time, for which $in also accepts other spellings
			}
		}
		set[k] = true
		keywords[i] = k
	}
	passes := func(v jsontext.Value) bool { return set[keyword(v)] }
	return valueTest{passes: passes, operators: pushdown{"$in": keywords}, exact: exact}, nil
}

// wordTest is the test that a text has all words of a query, or else any of them. A query without words matches
// nothing.
func wordTest(query string, all bool) valueTest {
	want := words(query)
	test := valueTest{passes: func(v jsontext.Value) bool {
		text, _ := textOf(v)
		found := 0
		for _, word := range words(text) {
			if _, ok := slices.BinarySearch(want, word); ok {
				found++
			}
		}
		if found == 0 {
			return false
		}
		return !all || found == len(want)
	}}
	if all && len(want) > 0 {
		// A matching text contains every word, so any of them will do. The longest is likely to exclude the most.
		longest := slices.MaxFunc(want, func(a, b string) int { return len(a) - len(b) })
		test.operators = pushdown{"$ilike": "%" + longest + "%"}
	}
	return test
}

// words is Qdrant's default tokenizer: runs of letters and digits, whatever their case. It folds the case as $ilike
// does. The result is sorted, and has each word once.
func words(text string) []string {
	all := strings.FieldsFunc(text, func(r rune) bool {
		return !unicode.In(r, unicode.Letter, unicode.Number, unicode.Other_Alphabetic)
	})
	for i, word := range all {
		all[i] = strings.ToLower(strings.ToUpper(word))
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// bounds is a range of numbers or of times.
type bounds struct {
	GT   jsontext.Value `json:"gt"`
	GTE  jsontext.Value `json:"gte"`
	LT   jsontext.Value `json:"lt"`
	LTE  jsontext.Value `json:"lte"`
	Rest others         `json:",embed"`
}

func (b *bounds) test(at string) (valueTest, error) {
	if err := b.Rest.refuse(at + "."); err != nil {
		return valueTest{}, err
	}
	if passes, low, high, ok := within(b, parseNumber, cmp.Compare[float64]); ok {
		// Qdrant rounds large integers to float64 and snipdb doesn't, so the range is one step wider at each end.
		between := []float64{-math.MaxFloat64, math.MaxFloat64}
		if low != nil {
			between[0] = math.Nextafter(*low, between[0])
		}
		if high != nil {
			between[1] = math.Nextafter(*high, between[1])
		}
		return valueTest{passes: passes, operators: pushdown{"$between": between}}, nil
	}
	passes, low, high, ok := within(b, parseTime, time.Time.Compare)
	if !ok {
		return valueTest{}, apierr.Field(at, "needs bounds that are all numbers, or all times as in 2026-01-31T12:00:00Z")
	}
	// snipdb compares a date with any text by bytes, and every spelling of a time begins with its local date. That may
	// differ from the date in UTC, so the range is wider by some days. Without a bound it covers all texts that begin
	// with a digit, because ":" follows "9". The same goes for a bound whose year might not keep its four digits.
	between := []string{"0", ":"}
	if low != nil && low.Year() > 0 && low.Year() < 9999 {
		between[0] = low.UTC().AddDate(0, 0, -2).Format(time.DateOnly)
	}
	if high != nil && high.Year() > 0 && high.Year() < 9999 {
		between[1] = high.UTC().AddDate(0, 0, 3).Format(time.DateOnly)
	}
	return valueTest{passes: passes, operators: pushdown{"$between": between}}, nil
}

// within returns the test that a value meets all bounds, and a lower and an upper bound if there are any. ok is false
// if a bound isn't of the type.
func within[T any](b *bounds, parse func(jsontext.Value) (T, bool), compare func(T, T) int) (
	passes func(jsontext.Value) bool, low, high *T, ok bool,
) {
	ok = true
	bound := func(raw jsontext.Value) *T {
		if absent(raw) {
			return nil
		}
		x, parsed := parse(raw)
		ok = ok && parsed
		return &x
	}
	gt := bound(b.GT)
	gte := bound(b.GTE)
	lt := bound(b.LT)
	lte := bound(b.LTE)
	passes = func(v jsontext.Value) bool {
		x, parsed := parse(v)
		switch {
		case !parsed,
			gt != nil && compare(x, *gt) <= 0,
			gte != nil && compare(x, *gte) < 0,
			lt != nil && compare(x, *lt) >= 0,
			lte != nil && compare(x, *lte) > 0:
			return false
		}
		return true
	}
	return passes, cmp.Or(gt, gte), cmp.Or(lt, lte), ok
}

func parseNumber(v jsontext.Value) (float64, bool) {
	x, err := strconv.ParseFloat(string(v), 64)
	return x, err == nil
}

// timeLayouts are the spellings of a time that Qdrant reads, after parseTime has normalized them. The seconds may have
// a fraction.
var timeLayouts = []string{
	"2006-01-02T15:04:05Z07:00", "2006-01-02T15:04:05", time.DateOnly,
	"2006-01-02T15:04:05Z0700", "2006-01-02T15:04:05Z07", "2006-01-02T15:04",
}

// parseTime parses a time, which is in UTC unless it has an offset.
func parseTime(v jsontext.Value) (time.Time, bool) {
	text, _ := textOf(v)
	if len(text) < len(time.DateOnly) || len(text) > 64 || text[4] != '-' {
		return time.Time{}, false
	}
	text = strings.TrimSuffix(strings.ToUpper(text), " UTC")
	if date, clock, ok := strings.Cut(text, " "); ok && len(date) == len(time.DateOnly) {
		text = date + "T" + clock
	}
	text = strings.Replace(text, " ", "", 1) // before the offset
	for _, layout := range timeLayouts {
		if t, err := time.Parse(layout, text); err == nil {
			return t, true
		}
	}
	return time.Time{}, false
}
