package ingest_test

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/exportfile"
	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
)

// exportOf writes an export with these settings, and returns its name.
func exportOf(t *testing.T, settings string, lines ...string) string {
	file := filepath.Join(t.TempDir(), "past.ndjson")
	texts := map[string]string{file: strings.Join(lines, "\n"), file + exportfile.SettingsSuffix: settings}
	for name, text := range texts {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return file
}

func exportLine(id, agent string, texts ...string) string {
	return `{"id":"` + id + `","owner":{"type":"agent","id":"` + agent + `"},"snippets":[{"content":"` +
		strings.Join(texts, `"},{"content":"`) + `"}]}`
}

// proxyTo returns the URL of a proxy that passes on the requests for which status returns 0.
func proxyTo(t *testing.T, base string, status func(*http.Request) int) string {
	target, _ := url.Parse(base)
	forward := httputil.NewSingleHostReverseProxy(target)
	forward.Transport = &http.Transport{DisableKeepAlives: true}
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if code := status(r); code != 0 {
			w.WriteHeader(code)
			return
		}
		forward.ServeHTTP(w, r)
	}))
	t.Cleanup(proxy.Close)
	return proxy.URL
}

func TestOnlyMissing(t *testing.T) {
	base := nodetest.Serve(t)
	collections := base + "/v1/collections/"

	t.Run("later writes stay", func(t *testing.T) {
		file := exportOf(t, `{"ids":"per_owner"}`,
			exportLine("chat", "a", "old"), exportLine("chat", "b", "lost"), exportLine("same", "a", "x"))
		f := newFolder(t, base, "later", file)
		f.Run("3 0 0 0", "--only-missing")
		nodetest.Request(t, http.MethodDelete, collections+"later/docs/chat?owner_type=agent&owner_id=b", "")
		nodetest.Request(t, http.MethodPut, collections+"later/docs/chat", exportLine("chat", "a", "new"))
		wantText(t, f.Run("1 1 0 0", "--only-missing", "--dry-run"),
			"would store: 2 chat of agent/b: lost", "differs in text: 1 chat of agent/a: old")
		nodetest.Holds(t, collections+"later", "", "chat@a=new same@a=x")
		f.Run("1 1 0 0", "--only-missing")
		nodetest.Holds(t, collections+"later", "", "chat@a=new chat@b=lost same@a=x")
	})

	t.Run("a write after the comparison stays", func(t *testing.T) {
		proxy := proxyTo(t, base, func(r *http.Request) int {
			if r.Method == http.MethodPut && strings.HasSuffix(r.URL.Path, "/docs/d") {
				nodetest.Send(t, http.MethodPut, collections+"race/docs/d", exportLine("d", "a", "new"))
			}
			return 0
		})
		f := newFolder(t, proxy, "race", exportOf(t, "{}", exportLine("d", "a", "old")))
		wantText(t, f.Run("0 0 0 0", "--only-missing"), "differs in text: 1 d")
		nodetest.Holds(t, collections+"race", "", "d@a=new")
	})

	t.Run("the cluster lacks the embedder", func(t *testing.T) {
		file := exportOf(t, `{"embedder":"gone","dimension":3,"analyzer":"german"}`, exportLine("d", "a", "x"))
		f := newFolder(t, base, "copy", file)
		wantText(t, f.Run("1 0 0 0", "--only-missing", "--dry-run"), `would lack the embedder "gone"`)
		wantText(t, f.Run("1 0 0 0"), `lacks the embedder "gone"`)
		wantText(t, f.Run("0 1 0 0", "--only-missing", "--dry-run"), `keeps its embedder ""`)
		wantText(t, string(nodetest.Request(t, http.MethodGet, collections+"copy", "")), "german")
	})

	t.Run("a token for one owner", func(t *testing.T) {
		token := nodetest.NewToken(t, base, nodetest.NewToken(t, base, "", "admin", ""), "write", "a")
		file := exportOf(t, "{}",
			exportLine("chat", "a", "old"), exportLine("lost", "a", "y"), exportLine("x", "b", "z"))
		newFolder(t, base, "later", file).Run("1 0 0 1", "--only-missing", "--token", token)
		nodetest.Holds(t, collections+"later", token, "chat@a=new lost@a=y same@a=x")
	})
}
