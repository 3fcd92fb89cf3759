package query

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// rankedNode finds the same ranking for every search. A hit's text says whether it is "former" or "unreadable".
type rankedNode struct {
	countingNode
	ranking []string
	// maxLimit is the number of hits that fit into the node's memory.
	maxLimit int
}

func (n *rankedNode) Search(_ context.Context, _ contract.Consistency, _ string, q *snippet.Search) (
	*snippet.SearchResult, uint64, uint64, error,
) {
	n.searched++
	if q.Limit > n.maxLimit {
		return nil, 0, 0, &snippet.FieldError{Field: "limit", Reason: "is too high"}
	}
	found := &snippet.SearchResult{}
	for _, text := range n.ranking[min(q.Offset, len(n.ranking)):min(q.Offset+q.Limit, len(n.ranking))] {
		found.Hits = append(found.Hits, snippet.Hit{Content: text, Relevance: new(0.9)})
	}
	return found, 7, 1, nil
}

func (*rankedNode) CanRead(_, text string) bool       { return text != "unreadable" }
func (*rankedNode) CurrentFilters() []json.RawMessage { return nil }

func (*rankedNode) Former(_ context.Context, _ contract.Consistency, found *snippet.SearchResult) ([]bool, error) {
	var former []bool
	for _, hit := range found.Hits {
		former = append(former, hit.Content == "former")
	}
	return former, nil
}

func TestPagesAreFilledPastDroppedHits(t *testing.T) {
	const mixed = "unreadable former a unreadable former b c former d e"
	for name, c := range map[string]struct {
		ranking          string
		offset, maxLimit int
		want             string
		searches         int
	}{
		"nothing to drop":          {"a b c", 0, snippet.MaxHits, "a b", 1},
		"the first page":           {mixed, 0, snippet.MaxHits, "a b", 2},
		"the second page":          {mixed, 2, snippet.MaxHits, "c d", 2},
		"the last page":            {mixed, 4, snippet.MaxHits, "e", 2},
		"many unreadable texts":    {strings.Repeat("unreadable ", 100) + mixed, 0, snippet.MaxHits, "a b", 3},
		"only unreadable texts":    {strings.Repeat("unreadable ", 2*snippet.MaxHits), 0, snippet.MaxHits, "", 5},
		"earlier pages do not fit": {mixed, 2, 2, "a", 2},
	} {
		n := &rankedNode{ranking: strings.Fields(c.ranking), maxLimit: c.maxLimit}
		n.coll.Embedder = "e"
		s := &Searcher{Backend: n, Embedders: n, Now: time.Now, Observe: func(snippet.Mode, time.Duration) {}}
		q := &snippet.Search{Text: "word", Mode: snippet.ByVector, Offset: c.offset, Limit: 2}
		result, err := s.Search(t.Context(), Request{Collection: "c", Versions: n}, q)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		var texts []string
		for _, hit := range result.Found.Hits {
			texts = append(texts, hit.Content)
		}
		if got := strings.Join(texts, " "); got != c.want || n.searched != c.searches {
			t.Errorf("%s: got %q in %d searches, want %q in %d", name, got, n.searched, c.want, c.searches)
		}
		warns := slices.Contains(result.Found.WarningCodes, wire.WarningUnreadableText)
		if warns != strings.Contains(c.ranking, "unreadable") {
			t.Errorf("%s: the warning is %q", name, result.Found.Warning)
		}
	}
}
