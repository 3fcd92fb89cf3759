package httpapi

import (
	"fmt"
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
