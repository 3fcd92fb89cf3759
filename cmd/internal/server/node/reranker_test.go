package node_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cluster/embedder/bert/berttest"
	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func keyFile(t *testing.T) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(name, []byte("sk-1\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}

func TestRerankers(t *testing.T) {
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if r.Header.Get("Authorization") != "Bearer sk-1" || !strings.Contains(string(body), `"model":"m"`) {
			t.Errorf("the request is %s", body)
		}
		_, _ = io.WriteString(w, `{"results":[{"index":0,"relevance_score":0.7}]}`)
	}))
	defer api.Close()
	for name, flags := range map[string][]string{
		"in the process": {"--reranker", berttest.CrossEncoder(1).Write(t)},
		"a rerank API":   {"--reranker", api.URL, "--reranker-model", "m", "--reranker-key-file", keyFile(t)},
	} {
		t.Run(name, func(t *testing.T) {
			base, _ := startWith(t, modelConfig(t, "n1", t.TempDir(), "", flags...))
			nodetest.Request(t, "PUT", base+notes+"/docs/a", `{"content":"a crane"}`)
			found := request[wire.SearchResult](t, "POST", base+notes+"/search", `{"text":"crane","rerank":true}`)
			if len(found.Hits) != 1 || found.Hits[0].RerankScore == nil || found.Warning != "" {
				t.Errorf("the search finds %+v", found)
			}
		})
	}
}

func TestKeysGoIntoTheHeaderThatTheSettingsName(t *testing.T) {
	t.Parallel()
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Api-Key") != "sk-1" || r.Header.Get("Authorization") != "" {
			t.Errorf("%s gets the headers %v", r.URL, r.Header)
		}
		if r.URL.Path == "/rerank" {
			_, _ = io.WriteString(w, `{"results":[{"index":0,"relevance_score":7}]}`)
		} else {
			_, _ = io.WriteString(w, `{"data":[{"embedding":[1,0]}]}`)
		}
	}))
	defer api.Close()
	key := keyFile(t)
	yaml := fmt.Sprintf("default-embedder: e\nembedders: {e: {url: '%s/embeddings?api-version=2024-10-21', model: m, "+
		"dimensions: 2, api_key_file: %q, api_key_header: api-key}}", api.URL, key)
	base, _ := startWith(t, modelConfig(t, "n1", t.TempDir(), yaml,
		"--reranker", api.URL+"/rerank", "--reranker-key-file", key, "--reranker-key-header", "api-key"))
	nodetest.Request(t, "PUT", base+notes+"/docs/a?wait=embedded", `{"content":"a crane"}`)
	found := request[wire.SearchResult](t, "POST", base+notes+"/search", `{"text":"crane","mode":"text","rerank":true}`)
	if len(found.Hits) != 1 || found.Hits[0].RerankScore == nil {
		t.Errorf("the search finds %+v", found)
	}
}

func TestWrongKeyHeaders(t *testing.T) {
	const embedder = "embedders: {e: {url: 'https://models.example', model: m, dimensions: 2, "
	const reranker = "{reranker: 'https://models.example', "
	key := keyFile(t)
	for yaml, want := range map[string]string{
		embedder + "api_key_header: api-key}}":                                             "needs api_key_env",
		embedder + "api_key_header: 'api-key: sk-1', api_key_file: " + key + "}}":          "only the name of a header",
		reranker + "reranker-key-header: api-key}":                                         "needs --reranker-key-file",
		reranker + "reranker-key-header: 'api-key: sk-1', reranker-key-file: " + key + "}": "only the name of a header",
	} {
		_, _, err := nodetest.LoadConfig(t, yaml, nil)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "sk-1") {
			t.Errorf("%s: %v, want %q", yaml, err, want)
		}
	}
}

func TestWrongSettingsOfTheReranker(t *testing.T) {
	for want, flags := range map[string][]string{
		"need --reranker with the URL": {"--reranker-model", "m"},
		"holds a password":             {"--reranker", "https://me:pw@models.example/v1/rerank"},
		"/v1/rerank":                   {"--reranker", "ftp://models.example"},
		"unencrypted":                  {"--reranker", "http://models.example/rerank", "--reranker-key-file", keyFile(t)},
		"no such file":                 {"--reranker", "https://models.example/rerank", "--reranker-key-file", "missing"},
	} {
		if _, _, err := nodetest.LoadConfig(t, "", nil, flags...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: %v, want %q", flags, err, want)
		}
	}
}
