package httpapi

import (
	"fmt"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestSearchByTimeAndRelevance(t *testing.T) {
	n := startNode(t, nil)
	for id, year := range map[string]int{"a": 2020, "b": 2022, "c": 2024} {
		n.want(t, 201, nil, "PUT", "/v1/collections/notes/docs/"+id,
			fmt.Sprintf(`{"content":"Ann has moved","created_at":"%d-03-01T00:00:00Z"}`, year))
	}
	for body, want := range map[string]string{
		`{"text":"moved"}`:                   "abc",
		`{"text":"moved","recency":"30d"}`:   "cba",
		`{"text":"moved","recency":"0.5d"}`:  "cba",
		`{"text":"moved","recency":"1h30m"}`: "cba",
		`{"text":"moved","around":{"from":"2022-02-01T00:00:00Z","to":"2022-02-02T00:00:00Z"}}`: "bac",
		`{"text":"moved","around":{"from":"2023-01-01T00:00:00Z"}}`:                             "cba",
		`{"text":"moved","min_relevance":0.7}`:                                                  "abc",
		`{"text":"zxqv moved","min_relevance":0.3}`:                                             "",
	} {
		var result wire.SearchResult
		n.want(t, 200, &result, "POST", "/v1/collections/notes/search", body)
		got := ""
		for _, hit := range result.Hits {
			if got += hit.ID; hit.Relevance < 0.7 || hit.Relevance > 1 {
				t.Errorf("%s: %s has the relevance %v", body, hit.ID, hit.Relevance)
			}
		}
		if got != want {
			t.Errorf("%s finds %q, want %q", body, got, want)
		}
	}
}

func TestAReplacedFactIsNewAlsoAfterAnExportAndImport(t *testing.T) {
	n := startNode(t, nil)
	n.want(t, 201, nil, "PUT", notes+"/docs/home",
		`{"content":"Ana lives in Lisbon","created_at":"2001-01-01T00:00:00Z"}`)
	n.want(t, 201, nil, "PUT", notes+"/docs/chat",
		`{"content":"Ana lives in Porto","created_at":"2003-01-01T00:00:00Z"}`)
	n.want(t, 200, nil, "PUT", notes+"/docs/home", `{"content":"Ana lives in Madrid"}`)
	const copied = "/v1/collections/copy"
	for line := range strings.Lines(string(n.do(t, "GET", notes+"/export", "").body)) {
		n.want(t, 201, nil, "POST", copied+"/docs", line)
	}
	for _, collection := range []string{notes, copied} {
		var result wire.SearchResult
		var home wire.Document
		n.want(t, 200, &result, "POST", collection+"/search", `{"text":"Ana","recency":"30d"}`)
		n.want(t, 200, &home, "GET", collection+"/docs/home", "")
		if result.Hits[0].ID != "home" || home.CreatedAt.Year() != 2001 {
			t.Errorf("%s: the first hit is %s, and the fact was created at %v",
				collection, result.Hits[0].ID, home.CreatedAt)
		}
	}
}

func TestAHitHasTheTimesOfItsDocument(t *testing.T) {
	n := startNode(t, nil)
	var doc wire.Document
	n.want(t, 201, &doc, "PUT", notes+"/docs/chat",
		`{"content":"Yes, last week","created_at":"2001-01-01T00:00:00Z","expires_at":"2200-01-01T00:00:00Z"}`)
	var result wire.SearchResult
	n.want(t, 200, &result, "POST", notes+"/search", `{"text":"week"}`)
	hit := result.Hits[0]
	got := fmt.Sprint(hit.CreatedAt, hit.UpdatedAt, hit.ExpiresAt)
	if want := fmt.Sprint(doc.CreatedAt, doc.UpdatedAt, doc.ExpiresAt); got != want {
		t.Errorf("the hit has the times %s, want %s", got, want)
	}
}
