package query

import (
	"context"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// countingNode is a node with one collection, and its embedder. It finds nothing.
type countingNode struct {
	coll               snippet.Collection
	embedded, searched int
}

type collectionView struct {
	View
	coll *snippet.Collection
}

func (v collectionView) Collection(string) (*snippet.Collection, error) { return v.coll, nil }
func (collectionView) AppliedPosition() (index, term uint64)            { return 7, 1 }
func (collectionView) Close()                                           {}

func (n *countingNode) View(context.Context, contract.Consistency) (View, error) {
	return collectionView{coll: &n.coll}, nil
}

func (n *countingNode) Search(context.Context, contract.Consistency, string, *snippet.Search) (
	*snippet.SearchResult, uint64, uint64, error,
) {
	n.searched++
	return &snippet.SearchResult{}, 7, 1, nil
}

func (n *countingNode) Query(context.Context, *snippet.Collection, string) (snippet.Vector, error) {
	n.embedded++
	return snippet.VectorOf([]float32{1, 0}), nil
}

func (*countingNode) CanRead(string, string) bool                         { return true }
func (*countingNode) Warning(context.Context, *snippet.Collection) string { return "" }
func (*countingNode) WithStandIn(_ context.Context, c *snippet.Collection) *snippet.Collection {
	return c
}

// A call of the embedder may cost money.
func TestARefusedSearchDoesNotCallTheEmbedder(t *testing.T) {
	ann, bob := snippet.Owner{Type: "user", ID: "ann"}, snippet.Owner{Type: "user", ID: "bob"}
	for name, c := range map[string]struct {
		q        snippet.Search
		scope    snippet.Owner
		analyzer snippet.Analyzer
		want     wire.Code // empty: the search is valid
	}{
		"no mode":            {},
		"mode vector":        {q: snippet.Search{Mode: snippet.ByVector}},
		"mode hybrid":        {q: snippet.Search{Mode: snippet.Hybrid}},
		"the token's owner":  {q: snippet.Search{Owners: []snippet.Owner{ann}}, scope: ann},
		"no text index":      {analyzer: snippet.AnalyzerNone},
		"limit":              {q: snippet.Search{Limit: 5000}, want: wire.CodeInvalidField},
		"limit with vectors": {q: snippet.Search{Mode: snippet.ByVector, Limit: 5000}, want: wire.CodeInvalidField},
		"unknown mode":       {q: snippet.Search{Mode: "fuzzy"}, want: wire.CodeInvalidField},
		"alpha":              {q: snippet.Search{Alpha: new(2.0)}, want: wire.CodeInvalidField},
		"empty id":           {q: snippet.Search{IDs: []string{""}}, want: wire.CodeInvalidField},
		"no reranker":        {q: snippet.Search{Rerank: new(true)}, want: wire.CodeInvalidField},
		"another owner":      {q: snippet.Search{Owners: []snippet.Owner{bob}}, scope: ann, want: wire.CodeForbidden},
		"hybrid without a text index": {
			q: snippet.Search{Mode: snippet.Hybrid}, analyzer: snippet.AnalyzerNone, want: wire.CodeInvalidField,
		},
	} {
		n := &countingNode{coll: snippet.Collection{Embedder: "e", Analyzer: c.analyzer}}
		s := &Searcher{Backend: n, Embedders: n, Now: time.Now, Observe: func(snippet.Mode, time.Duration) {}}
		c.q.Text = "word"
		_, err := s.Search(t.Context(), Request{Collection: "c", Scope: c.scope}, &c.q)
		if c.want == "" && (err != nil || n.embedded != 1 || n.searched != 1) ||
			c.want != "" && (apierr.Translate(err).Code != c.want || n.embedded != 0) {
			t.Errorf("%s: %v, after %d calls of the embedder and %d searches", name, err, n.embedded, n.searched)
		}
	}
}
