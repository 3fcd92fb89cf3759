package main

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// embeddingNode takes imports into the collection c, whose embedder makes one vector each time that c is read.
func embeddingNode(t *testing.T, snippets int64) (endpoint string, pending *atomic.Int64) {
	t.Helper()
	imports, _ := importServer(t, func(string) int { return http.StatusCreated })
	target, _ := url.Parse(imports)
	pending = &atomic.Int64{}
	pending.Store(snippets)
	collection, _ := url.Parse(fakeNode(t, "n1", func(http.ResponseWriter, *http.Request) any {
		left := uint64(max(pending.Add(-1), 0))
		return wire.Collection{Name: "c", Snippets: uint64(snippets), Embedder: "e",
			Embedding: &wire.Embedding{Pending: left}}
	}))
	mux := http.NewServeMux()
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		_ = http.NewResponseController(w).EnableFullDuplex() // an import responds while it reads
		httputil.NewSingleHostReverseProxy(target).ServeHTTP(w, r)
	})
	mux.Handle("GET /v1/collections/c", httputil.NewSingleHostReverseProxy(collection))
	s := httptest.NewServer(mux)
	t.Cleanup(s.Close)
	return s.URL, pending
}

const oneDocument = `{"id":"a","content":"x"}`

func TestImportInAScriptSaysWhatIsNotEmbedded(t *testing.T) {
	node, pending := embeddingNode(t, 5)
	got := snipctl(t, node, oneDocument, "import", "c", "-")
	if got.code != exitOK || !strings.Contains(got.errOut, "2 of 5 snippets have no vector yet") ||
		!strings.Contains(got.errOut, "snipctl wait c\n") {
		t.Errorf("import: %+v", got)
	}
	if got = snipctl(t, node, "", "wait", "c"); got.code != exitOK || pending.Load() > 0 {
		t.Errorf("wait: %+v, with %d snippets left", got, pending.Load())
	}
}

// make run imports some fifty folders.
func TestAQuietImportDoesNotReportTheBacklog(t *testing.T) {
	node, _ := embeddingNode(t, 4)
	if got := snipctl(t, node, oneDocument, "import", "c", "-", "--quiet"); got.code != exitOK || got.errOut != "" {
		t.Errorf("%+v", got)
	}
}

func TestImportAtATerminalWaitsForVectors(t *testing.T) {
	_, device := openTerminal(t)
	for flag, waits := range map[string]bool{"--quiet=false": true, "--wait=false": false} {
		node, pending := embeddingNode(t, 4)
		code := run([]string{"--endpoints", node, "import", "c", "-", flag},
			strings.NewReader(oneDocument), device, device)
		if code != exitOK || waits != (pending.Load() <= 0) {
			t.Errorf("%s: code %d, with %d snippets left", flag, code, pending.Load())
		}
	}
}

func TestWaitForVectorsThatDoNotCome(t *testing.T) {
	for _, c := range []struct {
		name       string
		collection wire.Collection
		timeout    string
		code       int
		text       string
	}{
		{"no embedder", wire.Collection{Snippets: 2}, "1m", exitFailed, "snipctl collection update c --embedder local"},
		{"the client's own vectors", wire.Collection{Snippets: 2, Embedded: 2}, "1m", exitOK, ""},
		{"refused texts",
			wire.Collection{Embedder: "e", Embedding: &wire.Embedding{Pending: 2, Refused: 2, Error: "bad"}},
			"1m", exitOK, "2 snippets get no vector, so only their words are found: bad"},
		{"no progress", wire.Collection{Embedder: "e", Embedding: &wire.Embedding{Pending: 2}},
			"300ms", exitUnavailable, ""},
	} {
		node, _ := server(t, http.StatusOK, c.collection)
		got := snipctl(t, node, "", "wait", "c", "--timeout", c.timeout)
		if got.code != c.code || !strings.Contains(got.errOut, c.text) {
			t.Errorf("%s: %+v", c.name, got)
		}
	}
}
