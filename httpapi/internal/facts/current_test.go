package facts

import (
	"slices"
	"testing"

	"github.com/snipdb/snipdb/storage/snippet"
)

// The store is nil, because the successor of the suspended fact may be in the shard that is unavailable.
func TestAPartialSearchIsJudgedWithoutReads(t *testing.T) {
	home := &document{hash: hashesOf("Lyon").composed}
	metadata := encode(fields{
		hashField: home.hash, replacedByField: "trip", replacedTextField: suspendedText("trip", home),
	})
	found := &snippet.SearchResult{MissingShards: []string{"b"}, Hits: []snippet.Hit{
		{Content: "Lyon", Document: snippet.Document{ID: "suspended", SnippetCount: 1, Metadata: metadata}},
		{Content: "Graz", Document: snippet.Document{ID: "edited", SnippetCount: 1, Metadata: metadata}},
		{Content: "Lyon", Document: snippet.Document{ID: "long", SnippetCount: 2, Metadata: metadata}},
		{Content: "Rome", Document: snippet.Document{ID: "unlinked", SnippetCount: 2}},
	}}
	former, err := Former(t.Context(), nil, found)
	if want := []bool{true, false, true, false}; err != nil || !slices.Equal(former, want) {
		t.Errorf("got %v and %v, want %v", former, err, want)
	}
}
