package store

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
)

// overlaid returns the metadata of a document whose file has own, in an upload whose request has given.
func overlaid(t *testing.T, own, given string) string {
	t.Helper()
	var fields map[string]json.RawMessage
	if err := json.Unmarshal([]byte(given), &fields); err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(NewOverlay(fields).Apply([]byte(own))))
}

func TestTheRequestsMetadataReplacesEverySpellingOfItsPaths(t *testing.T) {
	for _, tt := range []struct{ own, given, want string }{
		{`{"a":{"b":1},"a.b":1,"ab":1}`, `{"a":2}`, `{"a":2,"ab":1}`},
		{`{"a":{"b":1,"b.c":1,"c":1},"a.b.c":1}`, `{"a.b":2}`, `{"a":{"c":1},"a.b":2}`},
		{`{"a":[{"b":1,"c":1},3],"x":4}`, `{"a.b":2,"x.y":2}`, `{"a":[{"c":1},3],"a.b":2,"x":4,"x.y":2}`},
		{`{"a.b":{"c":1,"d":1},"b":{"c":1}}`, `{"a.b.c":2}`, `{"a.b":{"d":1},"a.b.c":2,"b":{"c":1}}`},
		{`{"a":{"b":1,"c":1},"a.c":1}`, `{"a":2,"a.b":2}`, `{"a":2,"a.b":2}`},
		{`{"":{"":1,"a":1},"a":null}`, `{".":2,"a.b":2}`, `{"":{"a":1},".":2,"a":null,"a.b":2}`},
	} {
		if got := overlaid(t, tt.own, tt.given); got != tt.want {
			t.Errorf("%s with %s: got %s, want %s", tt.own, tt.given, got, tt.want)
		}
	}
}

// Allocations stand for work here, because every pass over an object decodes it.
func TestTheWorkForTheRequestsMetadataIsLinear(t *testing.T) {
	fields := func(format string, n int) string {
		var all []string
		for i := range n {
			all = append(all, fmt.Sprintf(format, i))
		}
		return "{" + strings.Join(all, ",") + "}"
	}
	allocations := func(own, given string) float64 {
		return testing.AllocsPerRun(1, func() { overlaid(t, own, given) })
	}
	wide := func(n int) float64 { return allocations(`{"a":`+fields(`"f%d":0`, n)+`}`, fields(`"a.m%d":0`, n)) }
	if small, large := wide(50), wide(500); large > 15*small {
		t.Errorf("ten times the fields take %g allocations instead of %g", large, small)
	}
	// Each level of nesting decodes all levels below it again, so the number of levels must be bounded.
	deep := func(n int) float64 {
		own := strings.Repeat(`{"a":`, n) + "0" + strings.Repeat("}", n)
		return allocations(own, `{"a`+strings.Repeat(".a", n)+`":0}`)
	}
	if small, large := deep(50), deep(500); large > 3*small {
		t.Errorf("ten times the levels take %g allocations instead of %g", large, small)
	}
}
