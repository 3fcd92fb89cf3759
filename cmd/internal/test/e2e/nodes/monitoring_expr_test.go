package nodes

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
)

// selector is one metric of a PromQL expression with its label matchers.
type selector struct {
	metric   string
	matchers [][3]string // label, operator, value
}

// expression has the names in a PromQL expression. TestAlertsWithPromtool checks the syntax.
type expression struct {
	selectors []selector
	labels    []string // in by, without, on, ignoring
}

var (
	promMetric   = regexp.MustCompile(`\b((?:snipdb|process|go)_\w+|up\b)(\{[^}]*\})?`)
	promMatcher  = regexp.MustCompile(`(\w+)\s*(=~|!~|!=|=)\s*"([^"]*)"`)
	promGrouping = regexp.MustCompile(`\b(?:by|without|on|ignoring)\s*\(([^)]*)\)`)
)

func parseExpression(text string) (expression, error) {
	var e expression
	for _, m := range promMetric.FindAllStringSubmatch(text, -1) {
		s := selector{metric: m[1]}
		for _, matcher := range promMatcher.FindAllStringSubmatch(m[2], -1) {
			s.matchers = append(s.matchers, [3]string(matcher[1:]))
		}
		e.selectors = append(e.selectors, s)
	}
	for _, m := range promGrouping.FindAllStringSubmatch(text, -1) {
		e.labels = append(e.labels, strings.FieldsFunc(m[1], func(r rune) bool { return r == ',' || r == ' ' })...)
	}
	if len(e.selectors) == 0 {
		return e, fmt.Errorf("it names no metric")
	}
	return e, nil
}

func TestParseExpression(t *testing.T) {
	e, err := parseExpression(
		`sum by (a, b) (rate(snipdb_x_total{l="v",m=~"p|q"}[5m])) / on (c) group_right () go_y > 0.5 or up{} - 2`,
	)
	if err != nil {
		t.Fatal(err)
	}
	want := `{[{snipdb_x_total [[l = v] [m =~ p|q]]} {go_y []} {up []}] [a b c]}`
	if got := fmt.Sprint(e); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
