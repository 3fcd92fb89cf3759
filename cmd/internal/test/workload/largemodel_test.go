package workload

import (
	"slices"
	"testing"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestSeeLargeFindsAMixture(t *testing.T) {
	snippetsOf := func(v LargeVersion) (snippets []wire.Snippet) {
		for _, in := range v.Input().Snippets {
			snippets = append(snippets, wire.Snippet{Content: in.Content})
		}
		return snippets
	}
	short, long := NewLargeVersion("a", 0), NewLargeVersion("b", 1)
	a, b := snippetsOf(short), snippetsOf(long)
	if len(a)*len(a[0].Content) <= command.MaxEntryBytes {
		t.Errorf("%v fits into a log entry", short)
	}
	if got, err := SeeLarge(&wire.Document{Title: short.String(), Snippets: a}); got != short || err != nil {
		t.Errorf("a whole document is %v: %v", got, err)
	}
	for name, snippets := range map[string][]wire.Snippet{
		"only the beginning":        a[:3],
		"a chunk of another":        slices.Concat(a[:3], b[3:6], a[6:]),
		"the end of a longer one":   slices.Concat(a, b[len(a):]),
		"chunks in the wrong order": slices.Concat(a[3:6], a[:3], a[6:]),
	} {
		if _, err := SeeLarge(&wire.Document{Title: short.String(), Snippets: snippets}); err == nil {
			t.Errorf("%s passes as a whole version", name)
		}
	}
}

func TestCheckLarge(t *testing.T) {
	version := func(name string) LargeVersion { return NewLargeVersion(name, 0) }
	writes := []*largeWrite{
		{version: version("a"), outcome: OK, call: 10, acknowledged: 20},
		{version: version("b"), outcome: OK, call: 30, acknowledged: 50},
		{version: version("c"), outcome: OK, call: 40, acknowledged: 60},
		{version: version("refused"), outcome: Failed, call: 70},
		{version: version("unknown"), outcome: Unknown, call: 70},
		{outcome: OK, call: 100, acknowledged: 110},
	}
	fresh := func(v LargeVersion, call int64) largeRead {
		return largeRead{version: v, linearizable: true, call: call, returned: call + 1}
	}
	for _, c := range []struct {
		name    string
		read    largeRead
		checker string
	}{
		{"absent during the first write", fresh(LargeVersion{}, 15), ""},
		{"absent after it", fresh(LargeVersion{}, 25), "large_lost"},
		{"absent after a deletion", fresh(LargeVersion{}, 120), ""},
		{"the old version during a write", fresh(version("a"), 45), ""},
		{"the old version after it", fresh(version("a"), 55), "large_lost"},
		{"the old version in a local read", largeRead{version: version("a"), call: 55}, ""},
		{"either of two concurrent writes", fresh(version("b"), 65), ""},
		{"a write of unknown outcome", fresh(version("unknown"), 120), ""},
		{"a refused write", largeRead{version: version("refused")}, "large_refused"},
		{"a version that nobody wrote", largeRead{version: version("z")}, "large_whole"},
		{"a second revision", largeRead{version: version("a"), revision: 8}, "large_once"},
	} {
		var got string
		for _, v := range checkLarge(writes, []largeRead{{version: version("a"), revision: 7}, c.read}) {
			got += v.Checker
		}
		if got != c.checker {
			t.Errorf("%s: violations %q, want %q", c.name, got, c.checker)
		}
	}
}
