package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// In one request or in parts, a large document's vectors are reported. In parts, stored vectors keep their embedded_by.
func TestImportOfALargeDocumentReportsItsVectors(t *testing.T) {
	stored := wire.SnippetInput{
		Content: "last", Model: "m", VectorBase64: "AACAPw==", EmbeddedBy: wire.EmbeddedByEmbedder,
	}
	for _, inParts := range []bool{false, true} {
		var sentBack atomic.Bool
		mux := http.NewServeMux()
		answer := func(pattern string, body any) {
			mux.HandleFunc(pattern, func(w http.ResponseWriter, _ *http.Request) {
				_ = json.NewEncoder(w).Encode(body)
			})
		}
		answer("GET /v1/collections/c", wire.Collection{Name: "c"})
		answer("POST /v1/collections/c/import", wire.ImportResult{Done: true})
		answer("GET /v1/collections/c/docs", wire.DocumentList{Items: []wire.Document{{ID: "a", Revision: 2}}})
		answer("GET /v1/collections/c/export", wire.DocumentInput{ID: "a", Snippets: []wire.SnippetInput{stored}})
		mux.HandleFunc("PUT /v1/collections/c/docs/a", func(w http.ResponseWriter, r *http.Request) {
			var doc wire.DocumentInput
			_ = json.NewDecoder(r.Body).Decode(&doc)
			if inParts && len(doc.Snippets) > 1000 {
				w.WriteHeader(http.StatusRequestEntityTooLarge) // as a proxy does, without a problem
				return
			}
			w.Header().Set(wire.HeaderReembedded, "3")
		})
		mux.HandleFunc("POST /v1/collections/c/batch", func(w http.ResponseWriter, r *http.Request) {
			var in wire.BatchInput
			_ = json.NewDecoder(r.Body).Decode(&in)
			last := in.Operations[len(in.Operations)-1].Snippet
			sentBack.Store(last.VectorBase64 == stored.VectorBase64 && last.EmbeddedBy == stored.EmbeddedBy)
			w.Header().Set(wire.HeaderReembedded, "1")
		})
		server := httptest.NewServer(mux)
		t.Cleanup(server.Close)
		file := `{"id":"a","snippets":[` + strings.Repeat(`{"content":"x"},`, 1500) + `{"content":"last"}]}` + "\n"
		want := map[bool]string{false: "embeds 3 texts again", true: "embeds 4 texts again"}[inParts]
		got := snipctl(t, server.URL, file, "import", "c", "-")
		if got.code != exitOK || !strings.Contains(got.errOut, want) || sentBack.Load() != inParts {
			t.Errorf("in parts: %v; the stored vector was sent: %v; %+v", inParts, sentBack.Load(), got)
		}
	}
}
