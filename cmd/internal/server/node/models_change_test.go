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
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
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
		if status != 422 || !strings.Contains(string(text), cause) || !strings.Contains(string(text), "not_applied") {
			t.Fatalf("got %d %s, want a refusal with %q", status, text, cause)
		}
		wantSameVector(t, base+notes, "ship")
	}
	next.extraDimensions.Store(1)
	for status, cause := range map[int32]string{0: "3 dimensions", 401: "check the key", 404: "own words"} {
		next.status.Store(status)
		wantRefusal(`{"embedder":"next"}`, cause)
	}
	old.status.Store(401)
	wantRefusal(`{}`, "check the key")

	// A collection without vectors has nothing to lose.
	nodetest.Request(t, "PUT", base+"/v1/collections/bare/docs/a", `{"content":"crane"}`)
	nodetest.Request(t, "POST", base+"/v1/collections/bare/reembed", `{}`)
}

func TestDroppingFirstWaitsForAServerThatIsAwayAndCanBeCancelled(t *testing.T) {
	t.Parallel()
	base, _, next := startWithTwoModels(t, "n1")
	nodetest.Request(t, "PUT", base+notes+"/docs/own?wait=embedded", `{"content":"crane"}`)
	nodetest.Request(t, "PUT", base+notes+"/docs/own", `{"snippets":[{"content":"ship","vector":[0,1]}]}`)
	next.status.Store(503)
	nodetest.Request(t, "POST", base+notes+"/reembed", `{"embedder":"next","drop_first":true}`)
	wantNoVector(t, base, "own words")
	wantVector := func(unembedded uint64) {
		t.Helper()
		found := request[wire.SearchResult](t, "POST", base+notes+"/search", `{"vector":[0,1],"min_similarity":0.9}`)
		if len(found.Hits) != 1 || found.Unembedded != unembedded {
			t.Errorf("found %+v", found)
		}
	}
	wantVector(1)
	const similar = `{"text":"ship","mode":"vector","min_similarity":0.9}`
	if status, text := nodetest.Send(t, "POST", base+notes+"/search", similar); status != 503 {
		t.Errorf("words have passed for a similarity: %d %s", status, text)
	}
	nodetest.Request(t, "PUT", base+notes, `{"embedder":""}`)
	nodetest.Request(t, "PUT", base+notes, `{"embedder":"old"}`)
	nodetest.Request(t, "PUT", base+notes+"/docs/later?wait=embedded", `{"content":"crane"}`)
	wantVector(0)
}

func TestAShardKeepsItsOldVectorsUnsearchedUntilItsLeaderHasANewOne(t *testing.T) {
	t.Parallel()
	first, _, _ := startWithTwoModels(t, "n1")
	second, _, next := startWithTwoModels(t, "n2", "--shard", "b", "--bootstrap-expect", "1", "--join", first)
	waitForTwoShards(t, first)
	_, inSecond := idsByShard("notes")
	nodetest.Request(t, "PUT", second+notes+"/docs/"+inSecond+"?wait=embedded", `{"content":"crane"}`)
	next.status.Store(401)
	nodetest.Request(t, "POST", first+notes+"/reembed", `{"embedder":"next","drop_first":true}`)
	const linearizable = "?consistency=linearizable"
	request[wire.Collection](t, "GET", second+notes+linearizable, "") // waits until the shard has the change
	wantNoVector(t, second, "check the key")
	for _, base := range []string{first, second} {
		c := request[wire.Collection](t, "GET", base+notes+linearizable, "")
		if c.Embedded != 1 || c.Embedding.Pending != 1 {
			t.Errorf("%d vectors are left, and %+v", c.Embedded, c.Embedding)
		}
		for _, mode := range []string{"hybrid", "vector"} {
			body := fmt.Sprintf(`{"text":"crane","mode":%q}`, mode)
			found := request[wire.SearchResult](t, "POST", base+notes+"/search"+linearizable, body)
			if len(found.Hits) != 1 || found.Hits[0].Similarity != nil || !strings.Contains(found.Warning, "replaced") {
				t.Errorf("mode %s finds %+v", mode, found)
			}
		}
		recalled := request[wire.RecallResult](t, "POST", base+notes+"/recall", `{"text":"crane"}`)
		if len(recalled.Facts) != 1 || !strings.Contains(recalled.Warning, "replaced") {
			t.Errorf("recall finds %+v", recalled)
		}
		found := request[wire.SearchResult](t, "POST", base+notes+"/search", `{"vector":[1,0]}`)
		if len(found.Hits) != 1 || found.Unembedded != 1 {
			t.Errorf("a client's vector finds %+v", found)
		}
	}
	next.status.Store(0)
	proctest.Eventually(t, "the new vector is searched", func() error {
		found := request[searchResult](t, "POST", first+notes+"/search", `{"text":"ship"}`)
		if len(found.Hits) != 1 || found.Hits[0].Similarity < 0.99 || found.Warning != "" {
			return fmt.Errorf("%+v", found)
		}
		return nil
	})
}

func TestTheReportNoticesOtherWeightsUnderTheSameName(t *testing.T) {
	t.Parallel()
	base, model, _ := startWithTwoModels(t, "n1")
	wantFinding := func(when string, want bool) {
		t.Helper()
		finding := ""
		for _, o := range request[wire.Report](t, "GET", base+"/v1/cluster/report", "").Observations {
			if o.Name == "stored vectors" {
				finding += o.Error
			}
		}
		if (finding != "") != want || strings.Contains(finding, "notes") != want {
			t.Errorf("%s, the finding is %q", when, finding)
		}
	}
	nodetest.Request(t, "PUT", base+notes+"/docs/a?wait=embedded", `{"content":"crane"}`)
	nodetest.Request(t, "PUT", base+notes+"/docs/own", `{"snippets":[{"content":"ship","vector":[0,1]}]}`)
	wantFinding("with a client's vector", false)
	nodetest.Request(t, "DELETE", base+notes+"/docs/own", "")
	wantSameVector(t, base+notes, "a cached query")
	model.status.Store(404)
	wantFinding("while the model fails", false)
	model.status.Store(0)
	model.axis.Store(1)
	wantFinding("with other weights", true)
	reembed(t, base+notes)
	wantFinding("with new vectors", false)
	wantSameVector(t, base+notes, "a cached query")
}

func TestCancellingWarnsIfTheOldModelCannotServe(t *testing.T) {
	t.Parallel()
	base, old, next := startWithTwoModels(t, "n1")
	putNote(t, base, "a", "crane")
	next.status.Store(503)
	for _, c := range []struct {
		status, axis int32
		want         string
	}{{}, {axis: 1, want: "no longer makes the stored vectors"}, {status: 404, want: "own words"}} {
		nodetest.Request(t, "POST", base+notes+"/reembed", `{"embedder":"next"}`)
		old.status.Store(c.status)
		old.axis.Store(c.axis)
		response, err := http.Post(base+notes+"/reembed", "application/json", strings.NewReader(`{"cancel":true}`))
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
		warning := response.Header.Get(wire.HeaderWarning)
		if response.StatusCode != 202 || !strings.Contains(warning, c.want) || c.want == "" && warning != "" {
			t.Errorf("got %s with the warning %q, want %q", response.Status, warning, c.want)
		}
	}
}
