package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// Both hits have a link to a successor, but only the one that the node confirms is marked as a former version.
func TestSearchMarksFormerVersions(t *testing.T) {
	link := json.RawMessage(`{"_snipdb_replaced_by":"new"}`)
	hits := []wire.Hit{{ID: "old", Content: "MySQL", Metadata: link}, {ID: "edited", Content: "Redis", Metadata: link}}
	mux := http.NewServeMux()
	for route, body := range map[string]any{
		"search": wire.SearchResult{Hits: hits},
		"recall": wire.RecallResult{Facts: []wire.Fact{{ID: "old", ReplacedBy: "new"}, {ID: "edited"}}},
	} {
		mux.HandleFunc("POST /v1/collections/c/"+route, func(w http.ResponseWriter, _ *http.Request) {
			_ = json.NewEncoder(w).Encode(body)
		})
	}
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	var page strings.Builder
	if err := (hitPage{former: successors{remote.DocumentKey("old", nil): "new"}}).render(&page, hits); err != nil {
		t.Fatal(err)
	}
	for _, out := range []string{snipctl(t, server.URL, "", "search", "c", "database").out, page.String()} {
		before, _, _ := strings.Cut(out, "MySQL")
		if !strings.Contains(before, "former (replaced by new):") || strings.Count(out, "former") != 1 {
			t.Errorf("only the first hit should be marked:\n%s", out)
		}
	}
}
