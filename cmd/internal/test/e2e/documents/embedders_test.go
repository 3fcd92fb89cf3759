package documents

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// TestEmbedder has a node embed what a model with every kind of fault lets it.
func TestEmbedder(t *testing.T) {
	m, dir, log := NewModelServer(t), t.TempDir(), &LockedBuffer{}
	base, stop := RunningWith(t, m.Config("words"), dir, log)
	coll := base + "/v1/collections/c"
	long := strings.Repeat("long ", 300)
	nodetest.Request(t, "PUT", coll+"/docs/old", `{"content":["was here before","is poison","`+long+`"," "]}`)
	status, text := nodetest.Send(t, "PUT", coll, `{"embedder":"other"}`)
	if status != 422 || !strings.Contains(string(text), "knows only words") {
		t.Errorf("an unknown embedder: %d %s", status, text)
	}
	var refused time.Time // with Retry-After
	early := 0
	refusePoison := func(_ int, texts []string, w http.ResponseWriter) bool {
		for _, text := range texts {
			if strings.Contains(text, "poison") {
				http.Error(w, `{"error":{"message":"no poison here"}}`, http.StatusBadRequest)
				return true
			}
		}
		return false
	}
	m.Set(func(call int, texts []string, w http.ResponseWriter) bool {
		// In the first half second the node may not have read the refusal yet.
		if since := time.Since(refused); since > 500*time.Millisecond && since < 900*time.Millisecond {
			early++
		}
		switch {
		case refusePoison(call, texts, w):
		case call == 3:
			refused = time.Now()
			w.Header().Set("Retry-After", "1")
			w.WriteHeader(http.StatusTooManyRequests)
		case call == 4:
			_, _ = io.WriteString(w, `{"data":[{"index":0,"embedding":[1,2]}]}`)
		case call%5 == 0:
			http.Error(w, "out of order", http.StatusInternalServerError)
		default:
			return false
		}
		return true
	})
	created := Decode[wire.Collection](t, nodetest.Request(t, "PUT", coll, `{"embedder":"words"}`))
	if created.Embedder != "words" || created.Dimension != m.Dimensions {
		t.Errorf("the collection is %+v", created)
	}
	for i := range 60 {
		text := fmt.Sprintf(`{"content":["alpha %d","beta gamma %d"]}`, i, i)
		nodetest.Request(t, "PUT", fmt.Sprintf("%s/docs/d%d", coll, i), text)
	}
	nodetest.Request(t, "DELETE", coll+"/docs/d7", "")
	nodetest.Request(t, "PUT", coll+"/docs/d8", `{"content":["changed text"]}`)
	var c wire.Collection
	proctest.Eventually(t, "the model has refused two texts", func() error {
		if c = WaitEmbedded(t, coll, 2); c.Embedding.Refused != 2 {
			return fmt.Errorf("%+v", c.Embedding)
		}
		return nil
	})
	if c.Embedding.Cut != 1 || !strings.Contains(c.Embedding.Error, "no poison here") {
		t.Errorf("the progress is %+v", c.Embedding)
	}
	if early > 0 {
		t.Errorf("the model was called %d times before the end of Retry-After", early)
	}
	// The one that is embedded more than once is the harmless text that tells who is to blame.
	if texts, again := m.Times(); again != 1 || texts < int(c.Embedded) {
		t.Errorf("%d texts were embedded, %d of them more than once", texts, again)
	}

	// A text alone is searched by its vector too; without the model by its words.
	m.Set(refusePoison)
	find := func(body string) wire.SearchResult {
		return Decode[wire.SearchResult](t, nodetest.Request(t, "POST", coll+"/search", body))
	}
	r := find(`{"text":"gamma beta 11 unheard"}`)
	if len(r.Hits) == 0 || r.Hits[0].ID != "d11" || r.Hits[0].Similarity == nil || r.Warning != "" {
		t.Errorf("the search found %+v", r)
	}
	m.Set(func(_ int, _ []string, w http.ResponseWriter) bool { w.WriteHeader(http.StatusBadGateway); return true })
	if r := find(`{"text":"gamma beta 11 unheard"}`); r.Hits[0].Similarity == nil {
		t.Errorf("the vector of the question was forgotten: %+v", r)
	}
	r = find(`{"text":"changed"}`)
	if len(r.Hits) != 1 || r.Hits[0].Similarity != nil || !strings.Contains(r.Warning, "status 502") {
		t.Errorf("without the model the search found %+v", r)
	}
	status, text = nodetest.Send(t, "POST", coll+"/search", `{"text":"changed","mode":"vector"}`)
	if status != 503 || !strings.Contains(string(text), "embedder_failed") {
		t.Errorf("a vector search without the model: %d %s", status, text)
	}
	metrics := nodetest.Request(t, "GET", base+"/metrics", "")
	stop()

	// After a restart nothing is left to do but what is refused.
	m.Set(nil)
	texts, _ := m.Times()
	longer := NewModelServer(t)
	longer.Sent = 48
	longer.Dimensions = 48
	base, stop = RunningWith(t, m.Config("words")+longer.Embedder("longer"), dir, log)
	defer stop()
	coll = base + "/v1/collections/c"
	nodetest.Request(t, "PUT", coll+"/docs/new", `{"content":"written later"}`)
	WaitEmbedded(t, coll, 1)
	if now, again := m.Times(); now != texts+2 || again != 1 { // the new one, and the poison that the model takes now
		t.Errorf("%d texts were embedded after the restart, %d more than once", now-texts, again)
	}

	// A model with longer vectors takes over while the old one is down.
	status, text = nodetest.Send(t, "PUT", coll, `{"embedder":"longer"}`)
	if status != 409 || !strings.Contains(string(text), "reembed") {
		t.Errorf("an embedder of another dimension: %d %s", status, text)
	}
	m.Set(func(_ int, _ []string, w http.ResponseWriter) bool { w.WriteHeader(http.StatusBadGateway); return true })
	nodetest.Request(t, "PUT", coll+"/docs/down", `{"content":"written while the model is down"}`)
	nodetest.Request(t, "POST", coll+"/reembed", `{"embedder":"longer"}`)
	c = WaitEmbedded(t, coll, 1) // all but the text without words
	longer.Mu.Lock()
	if probes := longer.Embedded["text"]; probes != 1 {
		t.Errorf("the model was tried %d times, want once for the request", probes)
	}
	delete(longer.Embedded, "text")
	longer.Mu.Unlock()
	if texts, again := longer.Times(); c.Dimension != longer.Dimensions || texts != int(c.Embedded) || again != 0 {
		t.Errorf("%d texts were embedded again, %d more than once: %+v", texts, again, c)
	}
	if r := find(`{"text":"gamma beta 11 unheard"}`); r.Hits[0].ID != "d11" || r.Hits[0].Similarity == nil {
		t.Errorf("with new vectors the search found %+v", r)
	}
	m.Set(nil)

	// Julep's call makes vectors by the embedder of its collection.
	status, text = nodetest.Send(t, "POST", base+"/julep/embed", `{"text":"beta"}`)
	if status != 501 || !strings.Contains(string(text), "no_embedder") {
		t.Errorf("/julep/embed without an embedder: %d %s", status, text)
	}
	nodetest.Request(t, "PUT", base+"/v1/collections/julep", `{"embedder":"words"}`)
	made := Decode[struct{ Vectors [][]float32 }](t,
		nodetest.Request(t, "POST", base+"/julep/embed", `{"text":["beta","gamma"]}`))
	if len(made.Vectors) != 2 || len(made.Vectors[1]) != m.Dimensions {
		t.Errorf("/julep/embed made %v", made)
	}
	log.Mu.Lock()
	defer log.Mu.Unlock()
	for what, text := range map[string][]byte{
		"log or --print-config": log.Bytes(), "metrics": metrics, "answer": nodetest.Request(t, "GET", coll, ""),
	} {
		if bytes.Contains(text, []byte(ModelKey)) {
			t.Errorf("the key is in the %s", what)
		}
	}
	if !strings.Contains(log.String(), "api_key_env: MODEL_KEY") {
		t.Error("--print-config does not show the embedder")
	}
}

// TestEmbedWorkflows has many clients create documents while the model fails and goes away and
// the leader is killed. The database embeds every text, and none twice but those that the old
// leader had under way. With SNIPDB_EMBED_WORKFLOWS=1 it is large, and is repeated with clients
// that call the model themselves.
func TestEmbedWorkflows(t *testing.T) {
	BuildPrograms(t)
	flags := []string{"--dim", "256", "--docs", "600", "--model-fail-every", "5", "--model-away", "1s"}
	batch, concurrency := 32, 4
	large := os.Getenv("SNIPDB_EMBED_WORKFLOWS") != ""
	if large {
		batch, concurrency = 64, 16
		flags = []string{"--dim", "1024", "--docs", "3000", "--model-fail-every", "5", "--model-away", "10s",
			"--workers", "1000", "--think", "200ms"}
	}
	model := freeModelAddr(t)
	config := filepath.Join(t.TempDir(), "snipdb.yaml")
	text := `
embedders:
  bench: {url: http://%s/v1/embeddings, model: bench, dimensions: %s, batch: %d, concurrency: %d}
`
	if err := os.WriteFile(config, fmt.Appendf(nil, text, model, flags[1], batch, concurrency), 0o600); err != nil {
		t.Fatal(err)
	}
	c := proctest.Start(t, proctest.Options{Args: []string{"--config", config}})
	run := func(name string, more ...string) {
		wait := StartWorkflows(t, c, append(append(flags, "--collection", name), more...)...)
		WaitDocuments(t, c.Nodes[0], name, 200)
		leader := c.Leader()
		leader.Kill()
		c.Leader()
		leader.Start()
		leader.WaitReady()
		r := wait()
		CheckWorkflows(t, c, r)
		t.Logf("%s: all vectors were there after %.1f s, the model: %+v", name, r.EmbeddedSeconds, r.Calls)
		// After failures the leader may send a text of its own, to learn whether the model works.
		want := int(r.Jobs) * r.Snippets
		if got := r.Calls.Texts; got != want && got != want+1 || r.Calls.Failed == 0 {
			t.Errorf("the model has embedded %d texts, want %d, and failed %d times", got, want, r.Calls.Failed)
		}
	}
	run("by-the-database", "--embedder", "bench", "--model-addr", model, "--may-repeat", fmt.Sprint(batch*concurrency))
	if large {
		run("by-the-workers")
	}
}

// freeModelAddr is a port on an address of its own: on 127.0.0.1 an outgoing connection may
// take it before the model listens.
func freeModelAddr(t *testing.T) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.2:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	return l.Addr().String()
}
