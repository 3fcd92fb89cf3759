package e2e

import (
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

	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

const ModelKey = "sk-never-to-be-seen"

// ModelServer speaks OpenAI's embeddings protocol. A vector counts the words of
// its text, so texts with common words are near each other.
type ModelServer struct {
	*httptest.Server
	t *testing.T
	// What a request must have; sent is 0 where the configuration has no send_dimensions.
	Model, key string
	Sent       int
	Dimensions int // of the vectors

	Mu sync.Mutex // guards what follows
	// embedded is how often each text was answered with a vector.
	Embedded map[string]int
	calls    int
	// fault may answer a call in its own way, and then returns true.
	fault func(call int, texts []string, w http.ResponseWriter) bool
}

func NewModelServer(t *testing.T) *ModelServer {
	return NewModelServerAt(t, "127.0.0.1:0")
}

func NewModelServerAt(t *testing.T, addr string) *ModelServer {
	listener, err := net.Listen("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	m := &ModelServer{t: t, Model: "words", key: ModelKey, Sent: 32, Dimensions: 32, Embedded: map[string]int{}}
	m.Server = &httptest.Server{Listener: listener, Config: &http.Server{Handler: m}}
	m.Start()
	t.Cleanup(m.Close)
	return m
}

func (m *ModelServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var in struct {
		Model      string
		Input      []string
		Dimensions int
	}
	err := json.NewDecoder(r.Body).Decode(&in)
	if err != nil || in.Model != m.Model || len(in.Input) == 0 || in.Dimensions != m.Sent {
		m.t.Errorf("the model was asked for %q, %d texts, %d dimensions: %v", in.Model, len(in.Input), in.Dimensions, err)
	}
	if got := r.Header.Get("Authorization"); strings.TrimPrefix(got, "Bearer ") != m.key {
		m.t.Errorf("the model got the authorization %q", got)
	}
	m.Mu.Lock()
	defer m.Mu.Unlock()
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
		m.Embedded[text]++
		v := make([]float32, m.Dimensions)
		for word := range strings.FieldsSeq(text) {
			h := fnv.New32a()
			_, _ = h.Write([]byte(word))
			v[h.Sum32()%uint32(m.Dimensions)]++
		}
		out.Data = append(out.Data, embedding{i, v})
	}
	_ = json.NewEncoder(w).Encode(out)
}

func (m *ModelServer) Set(fault func(call int, texts []string, w http.ResponseWriter) bool) {
	m.Mu.Lock()
	defer m.Mu.Unlock()
	m.fault = fault
}

// ForMakeRun returns the PATH with which deploy/run.sh takes this server for its own model:
// with a node that does nothing, and an npm that installs nothing.
func (m *ModelServer) ForMakeRun() string {
	m.Model = "use-lite"
	m.key = ""
	m.Sent = 0
	m.Dimensions = 512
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

// Times returns how often texts were embedded, and how many were more than once.
func (m *ModelServer) Times() (texts, again int) {
	m.Mu.Lock()
	defer m.Mu.Unlock()
	for _, n := range m.Embedded {
		if n > 1 {
			again++
		}
	}
	return len(m.Embedded), again
}

// Config is a configuration file that names the server as an embedder.
func (m *ModelServer) Config(name string) string { return "embedders:\n" + m.Embedder(name) }

func (m *ModelServer) Embedder(name string) string {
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
`, name, m.URL, m.Dimensions)
}

// Cluster returns options for nodes that have the server as an embedder, and other flags.
func (m *ModelServer) Cluster(name string, flags ...string) proctest.Options {
	file := filepath.Join(m.t.TempDir(), "snipdb.yaml")
	if err := os.WriteFile(file, []byte(m.Config(name)), 0o600); err != nil {
		m.t.Fatal(err)
	}
	return proctest.Options{
		Args:    append([]string{"--config", file}, flags...),
		NodeEnv: func(*proctest.Node) []string { return []string{"MODEL_KEY=" + ModelKey} },
	}
}

// RunningWith starts a node in this process with a configuration file.
func RunningWith(t *testing.T, yaml, dir string, log io.Writer) (base string, stop func()) {
	t.Helper()
	config, flags, err := nodetest.LoadConfig(t, yaml, []string{"MODEL_KEY=" + ModelKey}, "--node-id", "n1", "--data-dir", dir,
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

// WaitEmbedded waits until only so many snippets of the collection have no vector.
func WaitEmbedded(t *testing.T, base string, left uint64) wire.Collection {
	t.Helper()
	var c wire.Collection
	proctest.Eventually(t, "the snippets are embedded", func() error {
		c = Decode[wire.Collection](t, nodetest.Request(t, "GET", base, ""))
		if c.Embedding == nil || c.Embedding.Pending != left {
			return fmt.Errorf("%d of %d snippets have a vector; %+v", c.Embedded, c.Snippets, c.Embedding)
		}
		return nil
	})
	return c
}
