package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

const modelKey = "sk-never-to-be-seen"

// modelServer speaks OpenAI's embeddings protocol. A vector counts the words of
// its text, so texts with common words are near each other.
type modelServer struct {
	*httptest.Server
	t *testing.T
	// What a request must have; sent is 0 where the configuration has no send_dimensions.
	model, key string
	sent       int
	dimensions int // of the vectors

	mu sync.Mutex // guards what follows
	// embedded is how often each text was answered with a vector.
	embedded map[string]int
	calls    int
	// fault may answer a call in its own way, and then returns true.
	fault func(call int, texts []string, w http.ResponseWriter) bool
}

func newModelServer(t *testing.T) *modelServer {
	return newModelServerAt(t, "127.0.0.1:0")
}

func newModelServerAt(t *testing.T, addr string) *modelServer {
	listener, err := net.Listen("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	m := &modelServer{t: t, model: "words", key: modelKey, sent: 32, dimensions: 32, embedded: map[string]int{}}
	m.Server = &httptest.Server{Listener: listener, Config: &http.Server{Handler: m}}
	m.Start()
	t.Cleanup(m.Close)
	return m
}

func (m *modelServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var in struct {
		Model      string
		Input      []string
		Dimensions int
	}
	err := json.NewDecoder(r.Body).Decode(&in)
	if err != nil || in.Model != m.model || len(in.Input) == 0 || in.Dimensions != m.sent {
		m.t.Errorf("the model was asked for %q, %d texts, %d dimensions: %v", in.Model, len(in.Input), in.Dimensions, err)
	}
	if got := r.Header.Get("Authorization"); strings.TrimPrefix(got, "Bearer ") != m.key {
		m.t.Errorf("the model got the authorization %q", got)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.calls++
	if m.fault != nil && m.fault(m.calls, in.Input, w) {
		return
	}
	type embedding struct {
		Index     int       `json:"index"`
		Embedding []float32 `json:"embedding"`
	}
	var out struct {
		Data []embedding `json:"data"`
	}
	for i, text := range in.Input {
		m.embedded[text]++
		v := make([]float32, m.dimensions)
		for word := range strings.FieldsSeq(text) {
			h := fnv.New32a()
			_, _ = h.Write([]byte(word))
			v[h.Sum32()%uint32(m.dimensions)]++
		}
		out.Data = append(out.Data, embedding{i, v})
	}
	_ = json.NewEncoder(w).Encode(out)
}

func (m *modelServer) set(fault func(call int, texts []string, w http.ResponseWriter) bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.fault = fault
}

// forMakeRun returns the PATH with which deploy/run.sh takes this server for its own model:
// with a node that does nothing, and an npm that installs nothing.
func (m *modelServer) forMakeRun() string {
	m.model = "use-lite"
	m.key = ""
	m.sent = 0
	m.dimensions = 512
	folder := m.t.TempDir()
	for name, script := range map[string]string{
		"npm":  "exit 0",
		"node": "echo embeddings at a port from use-lite, dimensions 512; exec sleep 600",
	} {
		if err := os.WriteFile(filepath.Join(folder, name), []byte("#!/bin/sh\n"+script+"\n"), 0o700); err != nil {
			m.t.Fatal(err)
		}
	}
	return "PATH=" + folder + ":" + os.Getenv("PATH")
}

// times returns how often texts were embedded, and how many were more than once.
func (m *modelServer) times() (texts, again int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, n := range m.embedded {
		if n > 1 {
			again++
		}
	}
	return len(m.embedded), again
}

// config is a configuration file that names the server as an embedder.
func (m *modelServer) config(name string) string { return "embedders:\n" + m.embedder(name) }

func (m *modelServer) embedder(name string) string {
	return fmt.Sprintf(`
  %s:
    url: %s/v1/embeddings
    model: words
    dimensions: %d
    send_dimensions: true
    api_key_env: MODEL_KEY
    batch: 16
    max_bytes: 1000
    timeout: 5s
`, name, m.URL, m.dimensions)
}

// cluster returns options for nodes that have the server as an embedder, and other flags.
func (m *modelServer) cluster(name string, flags ...string) proctest.Options {
	file := filepath.Join(m.t.TempDir(), "snipdb.yaml")
	if err := os.WriteFile(file, []byte(m.config(name)), 0o600); err != nil {
		m.t.Fatal(err)
	}
	return proctest.Options{
		Args:    append([]string{"--config", file}, flags...),
		NodeEnv: func(*proctest.Node) []string { return []string{"MODEL_KEY=" + modelKey} },
	}
}

// lockedBuffer is a log that a test reads while a node writes.
type lockedBuffer struct {
	mu sync.Mutex
	bytes.Buffer
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.Buffer.Write(p)
}

// runningWith starts a node in this process with a configuration file.
func runningWith(t *testing.T, yaml, dir string, log io.Writer) (base string, stop func()) {
	t.Helper()
	config, flags, err := nodetest.LoadConfig(t, yaml, []string{"MODEL_KEY=" + modelKey}, "--node-id", "n1", "--data-dir", dir,
		"--http-addr", "127.0.0.1:0", "--raft-addr", "127.0.0.1:0", "--profile", "small",
		"--disk-low-bytes", "1MiB", "--log-level", "debug")
	if err != nil {
		t.Fatal(err)
	}
	if err := config.Print(log, flags); err != nil {
		t.Fatal(err)
	}
	base, end := nodetest.Start(t, config, log)
	return base, func() {
		if err := end(); err != nil {
			t.Errorf("stop: %v", err)
		}
	}
}

func decode[T any](t *testing.T, text []byte) (out T) {
	t.Helper()
	if err := json.Unmarshal(text, &out); err != nil {
		t.Fatalf("%v: %.300s", err, text)
	}
	return out
}

// waitEmbedded waits until only so many snippets of the collection have no vector.
func waitEmbedded(t *testing.T, base string, left uint64) wire.Collection {
	t.Helper()
	var c wire.Collection
	proctest.Eventually(t, "the snippets are embedded", func() error {
		c = decode[wire.Collection](t, nodetest.Request(t, "GET", base, ""))
		if c.Embedding == nil || c.Embedding.Pending != left {
			return fmt.Errorf("%d of %d snippets have a vector; %+v", c.Embedded, c.Snippets, c.Embedding)
		}
		return nil
	})
	return c
}

// TestEmbedder has a node embed what a model with every kind of fault lets it.
func TestEmbedder(t *testing.T) {
	m, dir, log := newModelServer(t), t.TempDir(), &lockedBuffer{}
	base, stop := runningWith(t, m.config("words"), dir, log)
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
	m.set(func(call int, texts []string, w http.ResponseWriter) bool {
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
	created := decode[wire.Collection](t, nodetest.Request(t, "PUT", coll, `{"embedder":"words"}`))
	if created.Embedder != "words" || created.Dimension != m.dimensions {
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
		if c = waitEmbedded(t, coll, 2); c.Embedding.Refused != 2 {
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
	if texts, again := m.times(); again != 1 || texts < int(c.Embedded) {
		t.Errorf("%d texts were embedded, %d of them more than once", texts, again)
	}

	// A text alone is searched by its vector too; without the model by its words.
	m.set(refusePoison)
	find := func(body string) wire.SearchResult {
		return decode[wire.SearchResult](t, nodetest.Request(t, "POST", coll+"/search", body))
	}
	r := find(`{"text":"gamma beta 11 unheard"}`)
	if len(r.Hits) == 0 || r.Hits[0].ID != "d11" || r.Hits[0].Similarity == nil || r.Warning != "" {
		t.Errorf("the search found %+v", r)
	}
	m.set(func(_ int, _ []string, w http.ResponseWriter) bool { w.WriteHeader(http.StatusBadGateway); return true })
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
	m.set(nil)
	texts, _ := m.times()
	longer := newModelServer(t)
	longer.sent = 48
	longer.dimensions = 48
	base, stop = runningWith(t, m.config("words")+longer.embedder("longer"), dir, log)
	defer stop()
	coll = base + "/v1/collections/c"
	nodetest.Request(t, "PUT", coll+"/docs/new", `{"content":"written later"}`)
	waitEmbedded(t, coll, 1)
	if now, again := m.times(); now != texts+2 || again != 1 { // the new one, and the poison that the model takes now
		t.Errorf("%d texts were embedded after the restart, %d more than once", now-texts, again)
	}

	// A model with longer vectors takes over while the old one is down.
	status, text = nodetest.Send(t, "PUT", coll, `{"embedder":"longer"}`)
	if status != 409 || !strings.Contains(string(text), "reembed") {
		t.Errorf("an embedder of another dimension: %d %s", status, text)
	}
	m.set(func(_ int, _ []string, w http.ResponseWriter) bool { w.WriteHeader(http.StatusBadGateway); return true })
	nodetest.Request(t, "PUT", coll+"/docs/down", `{"content":"written while the model is down"}`)
	nodetest.Request(t, "POST", coll+"/reembed", `{"embedder":"longer"}`)
	c = waitEmbedded(t, coll, 1) // all but the text without words
	longer.mu.Lock()
	if probes := longer.embedded["text"]; probes != 1 {
		t.Errorf("the model was tried %d times, want once for the request", probes)
	}
	delete(longer.embedded, "text")
	longer.mu.Unlock()
	if texts, again := longer.times(); c.Dimension != longer.dimensions || texts != int(c.Embedded) || again != 0 {
		t.Errorf("%d texts were embedded again, %d more than once: %+v", texts, again, c)
	}
	if r := find(`{"text":"gamma beta 11 unheard"}`); r.Hits[0].ID != "d11" || r.Hits[0].Similarity == nil {
		t.Errorf("with new vectors the search found %+v", r)
	}
	m.set(nil)

	// Julep's call makes vectors by the embedder of its collection.
	status, text = nodetest.Send(t, "POST", base+"/julep/embed", `{"text":"beta"}`)
	if status != 501 || !strings.Contains(string(text), "no_embedder") {
		t.Errorf("/julep/embed without an embedder: %d %s", status, text)
	}
	nodetest.Request(t, "PUT", base+"/v1/collections/julep", `{"embedder":"words"}`)
	made := decode[struct{ Vectors [][]float32 }](t,
		nodetest.Request(t, "POST", base+"/julep/embed", `{"text":["beta","gamma"]}`))
	if len(made.Vectors) != 2 || len(made.Vectors[1]) != m.dimensions {
		t.Errorf("/julep/embed made %v", made)
	}
	log.mu.Lock()
	defer log.mu.Unlock()
	for what, text := range map[string][]byte{
		"log or --print-config": log.Bytes(), "metrics": metrics, "answer": nodetest.Request(t, "GET", coll, ""),
	} {
		if bytes.Contains(text, []byte(modelKey)) {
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
	skipIfShort(t)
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
		wait := startWorkflows(t, c, append(append(flags, "--collection", name), more...)...)
		waitDocuments(t, c.Nodes[0], name, 200)
		leader := c.Leader()
		leader.Kill()
		c.Leader()
		leader.Start()
		leader.WaitReady()
		r := wait()
		checkWorkflows(t, c, r)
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
