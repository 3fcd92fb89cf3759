package e2e

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
)

func Decode[T any](t *testing.T, text []byte) (out T) {
	t.Helper()
	if err := json.Unmarshal(text, &out); err != nil {
		t.Fatalf("%v: %.300s", err, text)
	}
	return out
}

// ComparableBody returns the body without the fields that differ between clusters.
func ComparableBody(a *proctest.Answer) any {
	var body any
	_ = json.Unmarshal(a.Body, &body)
	return Without(body, "revision", "created_at", "updated_at", "request_id", "current_revision", "took_ms",
		"next_cursor", "index")
}

func Without(v any, names ...string) any {
	switch v := v.(type) {
	case map[string]any:
		for _, name := range names {
			delete(v, name)
		}
		for key := range v {
			v[key] = Without(v[key], names...)
		}
	case []any:
		for i := range v {
			v[i] = Without(v[i], names...)
		}
	}
	return v
}

// WantText checks that the output contains each of the texts.
func WantText(t *testing.T, out string, wants ...string) {
	t.Helper()
	for _, want := range wants {
		if !strings.Contains(out, want) {
			t.Errorf("there is no %q in:\n%s", want, out)
		}
	}
}
