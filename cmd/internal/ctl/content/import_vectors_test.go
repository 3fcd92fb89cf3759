package content

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
	"github.com/snipdb/snipdb/cmd/internal/test/ctltest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// embeddingNode takes imports into the collection c, whose embedder makes one vector each time that c is read.
func embeddingNode(t *testing.T, snippets int64) (endpoint string, pending *atomic.Int64) {
	t.Helper()
	imports, _ := importServer(t, func(string) int { return http.StatusCreated })
	target, _ := url.Parse(imports)
	pending = &atomic.Int64{}
	pending.Store(snippets)
	collection, _ := url.Parse(ctltest.FakeNode(t, "n1", func(http.ResponseWriter, *http.Request) any {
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
	if got.Code != cli.ExitOK || !strings.Contains(got.ErrOut, "2 of 5 snippets have no vector yet") ||
		!strings.Contains(got.ErrOut, "snipctl wait c\n") {
		t.Errorf("import: %+v", got)
	}
	if got = snipctl(t, node, "", "wait", "c"); got.Code != cli.ExitOK || pending.Load() > 0 {
		t.Errorf("wait: %+v, with %d snippets left", got, pending.Load())
	}
}

// make run imports several folders.
func TestAQuietImportDoesNotReportTheBacklog(t *testing.T) {
	node, _ := embeddingNode(t, 4)
	if got := snipctl(t, node, oneDocument, "import", "c", "-", "--quiet"); got.Code != cli.ExitOK || got.ErrOut != "" {
		t.Errorf("%+v", got)
	}
}

func TestImportAtATerminalWaitsForVectors(t *testing.T) {
	_, device := openTerminal(t)
	for flag, waits := range map[string]bool{"--quiet=false": true, "--wait=false": false} {
		node, pending := embeddingNode(t, 4)
		code := program.Run(t.Context(), []string{"--endpoints", node, "import", "c", "-", flag},
			strings.NewReader(oneDocument), device, device)
		if code != cli.ExitOK || waits != (pending.Load() <= 0) {
			t.Errorf("%s: code %d, with %d snippets left", flag, code, pending.Load())
		}
	}
}
