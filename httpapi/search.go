package httpapi

import (
	"encoding/json"
	"net/http"
	"time"

	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/query"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// searchSnippets finds snippets by text, vector or both.
func searchSnippets(c *call) (*reply, error) {
	var in wire.SearchInput
	if err := c.decode(&in); err != nil {
		return nil, err
	}
	q, err := query.NewSearch(&in)
	if err != nil {
		return nil, err
	}
	result, took, err := c.search(q)
	if err != nil {
		return nil, err
	}
	if result == nil {
		return nil, apierr.New(wire.CodeNotFound, "", "there is no collection %q", c.collection)
	}
	form := vectorsAsNumbers
	if in.EmbeddingsBase64 {
		form = vectorsAsBase64
	}
	const typicalHitBytes = 512
	raw := appendSearchResult(make([]byte, 0, (1+len(result.Hits))*typicalHitBytes), renderSearch(result, took, form))
	return &reply{status: http.StatusOK, raw: raw, contentType: wire.TypeJSON}, nil
}

func renderSearch(r *snippet.SearchResult, took time.Duration, form vectorForm) *wire.SearchResult {
	out := &wire.SearchResult{
		Hits:       make([]wire.Hit, len(r.Hits)),
		Exact:      r.Exact,
		Unembedded: r.Unembedded,
		Warning:    r.Warning,
		TookMS:     float64(took.Microseconds()) / 1000,
	}
	for _, c := range r.Corrections {
		out.Corrections = append(out.Corrections, wire.Correction{From: c.From, To: c.To})
	}
	out.MissingShards = r.MissingShards
	for i := range r.Hits {
		h := &r.Hits[i]
		out.Hits[i] = wire.Hit{
			ID:           snippet.DocumentID(h.Document.ID),
			Index:        h.Index,
			Score:        h.Score,
			Similarity:   h.Similarity,
			TextScore:    h.TextScore,
			RerankScore:  h.RerankScore,
			TitleMatched: h.TitleMatched,
			Content:      h.Content,
			Highlights:   h.Highlights,
			Title:        h.Document.Title,
			Owner:        renderOwner(h.Document.Owner),
			Metadata:     json.RawMessage(metadataOf(h.Document.Metadata)),
			Revision:     h.Document.Revision,
		}
		if h.Relevance != nil {
			out.Hits[i].Relevance = *h.Relevance
		}
		out.Hits[i].Vector, out.Hits[i].VectorBase64 = renderVector(h.Vector, form)
	}
	return out
}

// search searches the collection of the request. The result is nil if there is none.
func (c *call) search(q *snippet.Search) (*snippet.SearchResult, time.Duration, error) {
	want, err := c.consistency()
	if err != nil {
		return nil, 0, err
	}
	r := query.Request{Collection: c.collection, Scope: c.scope, Consistency: want}
	result, err := c.s.searcher.Search(c.ctx(), r, q)
	c.index, c.term = result.Index, result.Term
	return result.Found, result.Took, err
}
