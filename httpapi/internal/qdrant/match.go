package qdrant

import (
	"cmp"
	"context"
	"encoding/json/jsontext"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/storage/snippet"
)

// match has one of its fields.
type match struct {
	Value   jsontext.Value   `json:"value"`
	Any     []jsontext.Value `json:"any"`
	Except  []jsontext.Value `json:"except"`
	Text    *string          `json:"text"`
	TextAny *string          `json:"text_any"`
	Rest    others           `json:",embed"`
}

func (c *compiler) compileMatch(ctx context.Context, at string, m *match, f *field) (condition, error) {
	if err := m.Rest.refuse(at + "."); err != nil {
		return condition{}, err
	}
	if query := cmp.Or(m.Text, m.TextAny); query != nil {
		c.queryBytes += len(*query)
		if c.queryBytes > maxQueryBytes {
			return condition{}, apierr.Field("filter", "may have at most %d bytes in text and text_any", maxQueryBytes)
		}
	}
	switch {
	case !absent(m.Value):
		return c.oneOf(ctx, at+".value", f, []jsontext.Value{m.Value})
	case m.Any != nil:
		return c.oneOf(ctx, at+".any", f, m.Any)
	case m.Except != nil:
		return noneOf(ctx, at+".except", f, m.Except)
	case m.Text != nil:
		return allWords(ctx, at+".text", f, *m.Text)
	case m.TextAny != nil:
		return anyWord(ctx, at+".text_any", f, *m.TextAny)
	}
	return condition{}, apierr.Field(at, "needs one of value, any, except, text and text_any")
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

// parseKeywords returns the keywords of a list in its order, without duplicates, and the test that a keyword is one of
// them.
func parseKeywords(
	ctx context.Context, at string, values []jsontext.Value,
) (keywords []any, listed func(any) bool, err error) {
	set := map[any]bool{}
	for _, v := range values {
		k := keyword(v)
		if k == nil {
			return nil, nil, apierr.Field(at, "has %.80s, which is no string, integer or boolean; use range", v)
		}
		if set[k] {
			continue
		}
		const boxedBytes = 32 // the keyword as an interface value, in keywords
		if err := charge(ctx, at, entryBytes+boxedBytes+len(v)); err != nil {
			return nil, nil, err
		}
		set[k] = true
		keywords = append(keywords, k)
	}
	if len(keywords) <= fewAlternatives { // no map for a short list, because a filter may have 100,000 lists
		few := keywords
		return keywords, func(k any) bool { return slices.Contains(few, k) }, nil
	}
	return keywords, func(k any) bool { return set[k] }, nil
}

// oneOf is the condition that a value equals one of some keywords.
func (c *compiler) oneOf(ctx context.Context, at string, f *field, values []jsontext.Value) (condition, error) {
	keywords, listed, err := parseKeywords(ctx, at, values)
	if err != nil {
		return condition{}, err
	}
	out := condition{
		holds:    f.anyValue(func(v *value) bool { return listed(v.keyword) }),
		superset: pushKeywords(f.target.field, keywords),
		requires: requireAny(len(keywords), func(i int) term { return term{f, keywords[i]} }),
	}
	switch {
	case !slices.ContainsFunc(keywords, hasOtherSpellings):
		out.subset = c.subsetAt(f.target, out.superset)
	case c.exact && out.superset != nil:
		out.subset = c.subsetAt(f.target,
			pushTest(f.target.field, "$exactly", "["+out.superset.list+"]", len(keywords)))
	}
	return out, nil
}

// hasOtherSpellings reports whether snipdb's filters may take another value for equal to a keyword: 1.0 for 1, or the
// same time in another zone.
func hasOtherSpellings(k any) bool {
	if text, isText := k.(string); isText {
		return len(text) > len(time.DateOnly) && text[4] == '-' && strings.Contains(text, ":")
	}
	_, isInteger := k.(int64)
	return isInteger
}

// noneOf is the condition that a value other than null is none of some keywords.
func noneOf(ctx context.Context, at string, f *field, values []jsontext.Value) (condition, error) {
	_, listed, err := parseKeywords(ctx, at, values)
	return condition{
		holds:    f.anyValue(func(v *value) bool { return !absent(v.raw) && !listed(v.keyword) }),
		requires: []requirement{requireTerm(f, nil)},
	}, err
}

// bounds is a range of numbers, of times, or of counts.
type bounds struct {
	GT   jsontext.Value `json:"gt"`
	GTE  jsontext.Value `json:"gte"`
	LT   jsontext.Value `json:"lt"`
	LTE  jsontext.Value `json:"lte"`
	Rest others         `json:",embed"`
}

func (c *compiler) compileRange(at string, b *bounds, f *field) (condition, error) {
	if err := b.Rest.refuse(at + "."); err != nil {
		return condition{}, err
	}
	span := interval{field: f, low: math.Inf(-1), high: math.Inf(1)}
	if passes, low, high, ok := within(b, parseNumber, cmp.Compare[float64]); ok {
		if low != nil {
			span.low = *low
		}
		if high != nil {
			span.high = *high
		}
		outer := b.between(1)
		out := span.condition(passes, outer)
		test := out.superset
		if inner := b.between(-1); inner != outer {
			test = pushTest(f.target.field, "$between", inner, 1)
		}
		out.subset = c.subsetAt(f.target, test)
		return out, nil
	}
	passes, low, high, ok := within(b, parseTime, time.Time.Compare)
	if !ok {
		return condition{}, apierr.Field(at,
			"needs bounds that are all numbers, or all times as in 2026-01-31T12:00:00Z")
	}
	span.times = true
	if low != nil {
		span.low = float64(low.Unix())
	}
	if high != nil {
		span.high = float64(high.Unix())
	}
	// snipdb compares a date with any text by bytes, and every spelling of a time begins with its local date. That may
	// differ from the date in UTC, so the range is wider by some days. Without a bound it covers all texts that begin
	// with a digit, because ":" follows "9". The same goes for a bound whose year might not keep its four digits.
	from := "0"
	to := ":"
	if low != nil && low.Year() > 0 && low.Year() < 9999 {
		from = low.UTC().AddDate(0, 0, -2).Format(time.DateOnly)
	}
	if high != nil && high.Year() > 0 && high.Year() < 9999 {
		to = high.UTC().AddDate(0, 0, 3).Format(time.DateOnly)
	}
	out := span.condition(passes, fmt.Sprintf("[%q,%q]", from, to))
	if c.exact {
		out.superset = pushTest(f.target.field, "$during", b.during(), 1)
		out.subset = c.subsetAt(f.target, out.superset)
	}
	return out, nil
}

// during returns a range of times as the operand of $during, which includes both ends.
func (b *bounds) during() string {
	var from, to int64 = math.MinInt64, math.MaxInt64
	if t, ok := parseTime(b.GTE); ok {
		from = t.UnixMicro()
	}
	if t, ok := parseTime(b.GT); ok {
		from = max(from, t.UnixMicro()+1)
	}
	if t, ok := parseTime(b.LTE); ok {
		to = t.UnixMicro()
	}
	if t, ok := parseTime(b.LT); ok {
		to = min(to, t.UnixMicro()-1)
	}
	return fmt.Sprintf("[%d,%d]", from, to)
}

// between returns a range of numbers as the operand of $between, which includes both ends. Qdrant rounds large integers
// to float64 and snipdb doesn't, so a large end moves by one step: outwards if widen is 1, and inwards if it is -1.
func (b *bounds) between(widen float64) string {
	// Negating the upper end turns it into a lower one.
	lowest := func(sign float64, inclusive, exclusive jsontext.Value) float64 {
		end := -math.MaxFloat64
		if x, ok := parseNumber(inclusive); ok {
			end = sign * x
		}
		if x, ok := parseNumber(exclusive); ok {
			end = max(end, math.Nextafter(sign*x, math.Inf(1)))
		}
		if math.Abs(end) >= 1<<53 && end != -math.MaxFloat64 {
			end = math.Nextafter(end, -widen*math.MaxFloat64)
		}
		return sign * end
	}
	return fmt.Sprintf("[%g,%g]", lowest(1, b.GTE, b.GT), lowest(-1, b.LTE, b.LT))
}

// compileCount compiles values_count, which holds if one of the field's counts is within the bounds. A missing field
// has the count 0. No index has counts, so nothing is pushed down.
func (b *bounds) compileCount(at string, f *field) (condition, error) {
	if err := b.Rest.refuse(at + "."); err != nil {
		return condition{}, err
	}
	passes, _, _, ok := within(b, parseNumber, cmp.Compare[float64])
	if !ok {
		return condition{}, apierr.Field(at, "needs bounds that are numbers")
	}
	isWithin := func(count int) bool { return passes(strconv.AppendInt(nil, int64(count), 10)) }
	f.needsCounts = true
	return condition{holds: func(*point) bool {
		if !f.present {
			return isWithin(0)
		}
		return slices.ContainsFunc(f.counts, isWithin)
	}}, nil
}

// condition returns the condition of a range. between is the operand of the $between that is pushed down.
func (in interval) condition(passes func(jsontext.Value) bool, between string) condition {
	return condition{
		holds:    in.field.anyValue(func(v *value) bool { return passes(v.raw) }),
		superset: pushTest(in.field.target.field, "$between", between, 1),
		requires: []requirement{{intervals: []interval{in}}},
	}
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
	if v.Kind() != '0' { // the error of ParseFloat would copy the value
		return 0, false
	}
	x, err := strconv.ParseFloat(string(v), 64)
	return x, err == nil
}

func parseTime(v jsontext.Value) (time.Time, bool) {
	text, _ := textOf(v)
	return snippet.ParseAnyTime(text)
}
