package node_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
)

// axisModel is a model server that gives all texts the unit vector along one axis. If status is set, it fails.
type axisModel struct{ axis, status, extraDimensions atomic.Int32 }

func (m *axisModel) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if status := m.status.Load(); status != 0 {
		w.Header().Set("Retry-After", map[int32]string{http.StatusTooManyRequests: "60"}[status])
		http.Error(w, "the model's own words", int(status))
		return
	}
	var in struct{ Input []string }
	_ = json.NewDecoder(r.Body).Decode(&in)
	vector := make([]int, 2+m.extraDimensions.Load())
	vector[m.axis.Load()] = 1
	var data []any
	for range in.Input {
		data = append(data, map[string]any{"embedding": vector})
	}
	_ = json.NewEncoder(w).Encode(map[string]any{"data": data})
}

// startWithTwoModels starts a node with the embedders "old", which is the default, and "next".
func startWithTwoModels(t *testing.T, id string, args ...string) (base string, old, next *axisModel) {
	t.Helper()
	old = &axisModel{}
	next = &axisModel{}
	next.axis.Store(1)
	yaml := "default-embedder: old\nembedders:\n"
	for name, model := range map[string]*axisModel{"old": old, "next": next} {
		server := httptest.NewServer(model)
		t.Cleanup(server.Close)
		yaml += fmt.Sprintf("  %s: {url: %q, model: %[1]s, dimensions: 2}\n", name, server.URL+"/v1/embeddings")
	}
	base, _ = startWith(t, modelConfig(t, id, t.TempDir(), yaml, args...))
	return base, old, next
}

func TestReembedIsRefusedIfTheModelMakesNoVector(t *testing.T) {
	t.Parallel()
	base, old, next := startWithTwoModels(t, "n1")
	nodetest.Request(t, "PUT", base+notes+"/docs/a?wait=embedded", `{"content":"crane"}`)
	wantRefusal := func(body, cause string) {
		t.Helper()
		status, text := nodetest.Send(t, "POST", base+notes+"/reembed", body)
		if status != 503 || !strings.Contains(string(text), cause) || !strings.Contains(string(text), "not_applied") {
			t.Fatalf("got %d %s, want a refusal with %q", status, text, cause)
		}
		wantSameVector(t, base+notes, "ship")
	}
	next.extraDimensions.Store(1)
	for status, cause := range map[int32]string{0: "3 dimensions", 401: "check the key", 404: "own words", 429: "429"} {
		next.status.Store(status)
		wantRefusal(`{"embedder":"next"}`, cause)
	}
	old.status.Store(401)
	wantRefusal(`{}`, "check the key")

	// A collection without vectors has nothing to lose.
	nodetest.Request(t, "PUT", base+"/v1/collections/bare/docs/a", `{"content":"crane"}`)
	nodetest.Request(t, "POST", base+"/v1/collections/bare/reembed", `{}`)
}
