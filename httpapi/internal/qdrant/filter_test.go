package qdrant

import (
	"encoding/json/jsontext"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/httpapi/internal/jsonbody"
	"github.com/snipdb/snipdb/storage/snippet"
)

// What filters mean is tested against Qdrant's client, in tests/. These tests are about how they are evaluated.

func decodeFilter(tb testing.TB, body string) *filter {
	tb.Helper()
	f := &filter{}
	if err := jsonbody.Decode(tb.Context(), []byte(body), f); err != nil {
		tb.Fatalf("%.200s: %v", body, err)
	}
	return f
}

func selectionOf(tb testing.TB, body string) selection {
	tb.Helper()
	s, err := decodeFilter(tb, body).selection(tb.Context(), true)
	if err != nil {
		tb.Fatalf("%.200s: %v", body, err)
	}
	return s
}

func pointWith(tb testing.TB, id int, payload string) *point {
	tb.Helper()
	metadata, err := checkPayload("payload", []byte(payload))
	if err != nil {
		tb.Fatal(err)
	}
	return &point{id: numberID(uint64(id)), payload: jsontext.Value(jsonbody.Metadata(metadata))}
}

// repeat joins n copies of a text, in which $i is the number of the copy and $j the next number.
func repeat(format string, n int) string {
	parts := make([]string, n)
	for i := range parts {
		parts[i] = strings.NewReplacer("$i", fmt.Sprint(i), "$j", fmt.Sprint(i+1)).Replace(format)
	}
	return strings.Join(parts, ",")
}

// generator makes random payloads and conditions from few names and values, so that they meet.
type generator struct{ *rand.Rand }

func (g generator) pick(list ...string) string { return list[g.IntN(len(list))] }

func (g generator) several(least, most int, one func() string) string {
	list := make([]string, least+g.IntN(most-least+1))
	for i := range list {
		list[i] = one()
	}
	return strings.Join(list, ",")
}

func (g generator) keyword() string {
	return g.pick(`1`, `2`, `3`, `true`, `"red"`, `"Red wine"`, `"a:b"`, `"東京の天気"`, `"天気"`, `"アイスコーヒー"`, g.time())
}

func (g generator) time() string {
	return g.pick(`"2024-03-01"`, `"2024-03-01T00:00:00Z"`, `"2024-03-01T01:00:00+01:00"`, `"2024-03-01T00:00:00.5Z"`)
}

func (g generator) value(depth int) string {
	switch n := g.IntN(8); {
	case n < 2:
		return g.pick("null", "[]", "1.0", "2.5", "{}")
	case n < 4 && depth < 3:
		return fmt.Sprintf(`{%q:%s,"c":%s}`, g.pick("a", "b", "b"), g.value(depth+1), g.value(depth+1))
	case n == 4 && depth < 3:
		return "[" + g.several(1, 3, func() string { return g.value(depth + 1) }) + "]"
	}
	return g.keyword()
}

// payload returns a payload that a point may have.
func (g generator) payload() string {
	member := func() string { return fmt.Sprintf("%q:%s", g.pick("a", "a", "b", "b", "a.b", "a.b.c"), g.value(0)) }
	for {
		payload := "{" + g.several(0, 4, member) + "}"
		if _, err := checkPayload("payload", []byte(payload)); err == nil {
			return payload
		}
	}
}

func (g generator) condition(depth int) string {
	key := g.pick("a", "a", "b", "b", "a.b", "a.c", "a[].b", "a[0].b", "a[]", "a.b.c", "a[].b.c", "a.b[].c")
	switch n := g.IntN(12); {
	case n == 0:
		return fmt.Sprintf(`{"has_id":[%d,%d]}`, g.IntN(60), g.IntN(60))
	case n < 3:
		return fmt.Sprintf(`{%q:{"key":%q}}`, g.pick("is_empty", "is_null"), key)
	case n == 3:
		return fmt.Sprintf(`{"key":%q,"range":{%q:%d}}`, key, g.pick("gt", "gte", "lt", "lte"), g.IntN(4))
	case n == 4:
		return fmt.Sprintf(`{"key":%q,"range":{"gte":%s,%q:%s}}`, key, g.time(), g.pick("lt", "lte"), g.time())
	case n == 5:
		text := g.pick("RED", "wine red", "天気", "東京天気", "気", "コーヒー", "")
		return fmt.Sprintf(`{"key":%q,"match":{%q:%q}}`, key, g.pick("text", "text_any"), text)
	case n < 9 && depth < 2:
		operands := g.several(1, 3, func() string { return g.condition(depth + 1) })
		return fmt.Sprintf(`{%q:[%s]}`, g.pick("must", "must", "should", "must_not"), operands)
	}
	return fmt.Sprintf(`{"key":%q,"match":{%q:[%s]}}`, key, g.pick("any", "any", "except"), g.several(0, 2, g.keyword))
}

// A list of conditions means what its conditions mean one by one, and no filter that is pushed down loses a point.
func TestListsOfConditionsAndTheirPushdowns(t *testing.T) {
	g := generator{rand.New(rand.NewPCG(1, 1))}
	var points []*point
	for id := range 60 {
		points = append(points, pointWith(t, id, g.payload()))
	}
	var matches int
	for round := range 300 {
		n := []int{1, 2, fewAlternatives + 1, 20}[round%4]
		wrapper := `%s`
		if round%150 == 0 { // too many to be pushed down as they are, and each matches few points
			n = maxPushedTests
			wrapper = `{"must":[%s,{"key":"a","match":{"value":"red"}},{"key":"b","range":{"gt":2}}]}`
		}
		var bodies []string
		holding := make([]int, len(points)) // how many of the conditions hold for each point
		for range n {
			body := fmt.Sprintf(wrapper, g.condition(0))
			bodies = append(bodies, body)
			one := selectionOf(t, body)
			for i, p := range points {
				if one.holds(p) {
					holding[i]++
				}
			}
		}
		for _, clause := range []string{"should", "must", "must_not"} {
			body := fmt.Sprintf(`{%q:[%s]}`, clause, strings.Join(bodies, ","))
			s, err := (&compiler{points: true, exact: round/4%2 == 1}).selection(t.Context(), decodeFilter(t, body))
			if err != nil {
				t.Fatal(err)
			}
			for i, p := range points {
				count := holding[i]
				want := map[string]bool{"should": count > 0, "must": count == n, "must_not": count == 0}[clause]
				if s.holds(p) != want {
					t.Fatalf("%s on %s must be %v", body, p.payload, want)
				}
				named := s.documents == nil || slices.Contains(s.documents, p.id.document)
				found := named && s.filter.Matches(p.payload)
				if want && !found {
					t.Fatalf("%s loses %s: it is pushed down as %s", body, p.payload, s.filter)
				}
				if sure, _ := s.subset.parse(t.Context()); sure != nil && !want && sure.Matches(p.payload) {
					t.Fatalf("%s would count %s: its subset is %s", body, p.payload, sure)
				}
				if want {
					matches++
				}
			}
		}
	}
	if matches < 5_000 {
		t.Errorf("only %d matches", matches)
	}
}

func TestRangesOfNumbersLieBetweenTheirPushdowns(t *testing.T) {
	numbers := strings.Fields(`0 -0.0 5e-324 1 1.0 1.0000000000000002 -7 9007199254740991 9007199254740992 9007199254740993
		9007199254740994 9007199254740995 -9007199254740993 -9007199254740992 1e30 1000000000000000000000000000001`)
	g := generator{rand.New(rand.NewPCG(3, 3))}
	for range 500 {
		var bounds []string
		for _, name := range []string{"gt", "gte", "lt", "lte"} {
			if g.IntN(2) == 0 {
				bounds = append(bounds, fmt.Sprintf("%q:%s", name, g.pick(numbers...)))
			}
		}
		body := `{"key":"n","range":{` + strings.Join(bounds, ",") + `}}`
		s := selectionOf(t, body)
		sure, _ := s.subset.parse(t.Context())
		for _, number := range numbers {
			p := pointWith(t, 0, `{"n":`+number+`}`)
			holds := s.holds(p)
			if holds && !s.filter.Matches(p.payload) || !holds && sure.Matches(p.payload) {
				t.Fatalf("%s is %v for %s, between %s and %s", body, holds, number, sure, s.filter)
			}
		}
	}
}

// Otherwise a search has to read the points that the indexes can't exclude.
func TestEmptyAndNullArePushedDownExactly(t *testing.T) {
	for key, payload := range map[string]string{"u": `{%s}`, "m.u": `{"m":{%s}}`, "m.n.u": `{"m":{"n":{%s}}}`} {
		for _, condition := range []string{"is_empty", "is_null"} {
			for _, position := range []string{
				`{"must":%s}`, `{"must_not":%s}`, `{"should":[{"key":"o","match":{"value":"x"}},%s]}`,
				`{"must_not":{"should":[{"key":"o","match":{"value":"x"}},%s]}}`, `{"must_not":{"must_not":%s}}`,
			} {
				body := fmt.Sprintf(position, fmt.Sprintf(`{%q:{"key":%q}}`, condition, key))
				s := selectionOf(t, body)
				for _, member := range []string{``, `"u":null`, `"u":[]`, `"u":"ana"`, `"u":7`, `"u":["ana"]`} {
					p := pointWith(t, 0, fmt.Sprintf(payload, member))
					if s.filter.Matches(p.payload) != s.holds(p) {
						t.Errorf("%s is pushed down as %q, which is wrong about %s", body, s.filter, p.payload)
					}
				}
			}
		}
	}
}

// longLists are the kinds of long filters. The condition $i matches the payload $i, and no other.
var longLists = []struct {
	name, condition, payload string
	pushed                   bool
}{
	{"values", `{"key":"page","match":{"value":"p$i"}}`, `{"page":"p$i"}`, true},
	{"lists", `{"key":"m.page","match":{"any":[$i]}}`, `{"m":{"page":[$i]}}`, true},
	{"paths", `{"must":[{"key":"p.0","match":{"value":"src"}},{"key":"p.1","match":{"value":"f$i"}}]}`,
		`{"p":{"0":"src","1":"f$i"}}`, true},
	{"ids", `{"has_id":[$i]}`, `{}`, true},
	{"keys", `{"key":"acl.u$i","match":{"value":true}}`, `{"acl":{"u$i":true}}`, false},
	{"ranges", `{"key":"n","range":{"gte":$i,"lt":$j}}`, `{"n":$i.5}`, false},
	{"bounds", `{"must":[{"key":"n","range":{"gte":$i}},{"key":"n","range":{"lt":$j}}]}`, `{"n":$i.5}`, false},
	{"texts", `{"key":"text","match":{"text":"chapter $i"}}`, `{"text":"Chapter $i begins"}`, false},
}

func TestAPointIsTestedAgainstFewOfManyAlternatives(t *testing.T) {
	const n = 1_000
	for _, list := range longLists {
		body := `{"should":[` + repeat(list.condition, n) + `]}`
		c := &compiler{points: true}
		alternatives, err := c.compileEach(t.Context(), "should", decodeFilter(t, body).Should, 0)
		if err != nil {
			t.Fatal(err)
		}
		var tests int
		for i, one := range alternatives {
			alternatives[i].holds = func(p *point) bool {
				tests++
				return one.holds(p)
			}
		}
		either := c.anyOf(alternatives)
		s := selectionOf(t, body)
		for _, i := range []int{0, n / 2, n - 1, n} {
			p := pointWith(t, i, strings.ReplaceAll(list.payload, "$i", fmt.Sprint(i)))
			c.fields.load(p.payload)
			tests = 0
			if holds := either.holds(p); holds != (i < n) || tests > 1 {
				t.Errorf("%s: %v for %s, after %d tests", list.name, holds, p.payload, tests)
			}
			named := s.documents == nil || slices.Contains(s.documents, p.id.document)
			if found := named && s.filter.Matches(p.payload); list.pushed && found != (i < n) {
				t.Errorf("%s: the indexes say %v for %s", list.name, found, p.payload)
			}
		}
	}
}

// BenchmarkLongFilters compiles a filter and tests as many points as it has conditions. The time for each condition
// should not depend on their number.
func BenchmarkLongFilters(b *testing.B) {
	for _, list := range longLists {
		for _, n := range []int{300, 3_000, 30_000} {
			b.Run(fmt.Sprint(list.name, "/", n), func(b *testing.B) {
				body := `{"should":[` + repeat(list.condition, n) + `]}`
				points := make([]*point, n)
				for i := range points {
					points[i] = pointWith(b, 2*i, strings.ReplaceAll(list.payload, "$i", fmt.Sprint(2*i)))
				}
				for b.Loop() {
					s := selectionOf(b, body)
					for _, p := range points {
						s.holds(p)
					}
				}
				b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*n), "ns/condition")
			})
		}
	}
}

func TestWordsOfScriptsWithoutSpaces(t *testing.T) {
	texts := []string{
		0: "退款将在五个工作日内到账。",
		1: "我们的办公室在上海。",
		2: "请使用Python脚本导入2024年的数据。",
		3: "東京の天気は晴れです。アイスコーヒーを飲みました。",
		4: "コートとヒーターを買う。海の上。",
		5: "The cat chose a category.",
		6: "ฉันชอบกินข้าวผัด",
	}
	for _, c := range []struct {
		query    string
		all, any []int
	}{
		{"退款", []int{0}, []int{0}},
		{"工作日", []int{0}, []int{0}},
		{"账", []int{0}, []int{0}},
		{"上海", []int{1}, []int{1}},
		{"海上", nil, nil},
		{"北京", nil, nil},
		{"退款到账", []int{0}, []int{0}}, // two words that are apart in the text
		{"上海，办公室？", []int{1}, []int{1}},
		{"退款政策", nil, []int{0}},
		{"退款 上海", nil, []int{0, 1}},
		{"PYTHON脚本 2024", []int{2}, []int{2}},
		{"pyth", nil, nil},
		{"天気", []int{3}, []int{3}},
		{"晴れ", []int{3}, []int{3}},
		{"コーヒー", []int{3}, []int{3}},
		{"cat", []int{5}, []int{5}},
		{"cate", nil, nil},
		{"ข้าว", []int{6}, []int{6}},
		{"。", nil, nil},
	} {
		for name, want := range map[string][]int{"text": c.all, "text_any": c.any} {
			s := selectionOf(t, fmt.Sprintf(`{"must":{"key":"t","match":{%q:"%s"}}}`, name, c.query))
			var found []int
			for i, content := range texts {
				if p := pointWith(t, i, `{"t":"`+content+`"}`); s.filter.Matches(p.payload) && s.holds(p) {
					found = append(found, i)
				}
			}
			if !slices.Equal(found, want) {
				t.Errorf("%s %q finds %v, want %v", name, c.query, found, want)
			}
		}
	}
}

func TestMergePatchesGiveTheWantedPayload(t *testing.T) {
	g := generator{rand.New(rand.NewPCG(2, 2))}
	var expressed int
	for range 1_000 {
		from := pointWith(t, 0, g.payload()).payload
		to := pointWith(t, 0, g.payload()).payload
		patch, expressible := appendMergePatch(nil, from, to)
		if !expressible {
			continue
		}
		expressed++
		merged, err := snippet.MergeMetadata(from, patch)
		if err != nil || string(jsonbody.Metadata(merged)) != string(to) {
			t.Fatalf("%s with %s gives %s, want %s: %v", from, patch, merged, to, err)
		}
	}
	if expressed < 500 {
		t.Errorf("only %d changes are patches", expressed)
	}
}
