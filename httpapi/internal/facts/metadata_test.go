package facts

import (
	"encoding/json"
	"fmt"
	"strconv"
	"testing"
	"time"
)

func TestMetadataIsMergedUnlessItConflicts(t *testing.T) {
	for _, c := range []struct{ stored, given, want string }{
		{`{"a":1}`, `{"b":2}`, `{"a":1,"b":2} []`},
		{`{"a":1}`, `{"a":1.0}`, `{"a":1} []`},
		{`{"a":1}`, `{"a":null}`, `{"a":1} []`},
		{`{"a":1}`, `{"a":"1"}`, `{"a":1} [a]`},
		{`{"a":9007199254740992}`, `{"a":9007199254740993}`, `{"a":9007199254740992} [a]`},
		{`{"a":["Ana"]}`, `{"a":["Ben"]}`, `{"a":["Ana"]} [a]`},
		{`{"a":{"x":1}}`, `{"a":{"y":2}}`, `{"a":{"x":1,"y":2}} []`},
		{`{"a":{"x":1}}`, `{"a":{"x":2}}`, `{"a":{"x":1}} [a]`},
		{`{"a":{"tags":["x"]}}`, `{"a":{"tags":["y"]}}`, `{"a":{"tags":["x"]}} [a]`},
		{`{"tags":["x","y"]}`, `{"tags":["y","z"]}`, `{"tags":["x","y","z"]} []`},
		{`{"tags":"x"}`, `{"tags":[7]}`, `{"tags":["x",7]} []`},
		{`null`, `{"tags":"x"}`, `{"tags":"x"} []`},
	} {
		merged, conflicts := decodeFields([]byte(c.stored)).merge(decodeFields([]byte(c.given)))
		encoded, err := json.Marshal(merged)
		if got := fmt.Sprint(string(encoded), " ", conflicts); err != nil || got != c.want {
			t.Errorf("%s and %s: got %s, %v, want %s", c.stored, c.given, got, err, c.want)
		}
	}
}

// If the time were quadratic, this would take minutes.
func TestMergingIsLinear(t *testing.T) {
	const size = 100_000
	f := fields{}
	var tags []any
	for i := range size {
		f[strconv.Itoa(i)] = true
		tags = append(tags, json.Number(strconv.Itoa(i)))
	}
	start := time.Now()
	rest := f.without(f.names()[1:]...)
	merged := asList(mergeTags(tags[1:], append(tags, json.Number("1.0"))))
	if took := time.Since(start); len(rest) != 1 || len(merged) != size || took > 15*time.Second {
		t.Errorf("%d fields and %d tags after %v", len(rest), len(merged), took)
	}
}
