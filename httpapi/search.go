package httpapi

import (
	"encoding/json"
	"net/http"
	"strings"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// searchSnippets finds snippets by text, vector or both.
func searchSnippets(c *call) (*reply, error) {
	var in wire.SearchInput
	if err := c.decode(&in); err != nil {
		return nil, err
	}
	q, err := newSearch(&in)
	if err != nil {
		return nil, err
	}
	result, took, err := c.search(q)
	if err != nil {
		return nil, err
	}
	if result == nil {
		return nil, badRequest(wire.CodeNotFound, "", "there is no collection %q", c.collection)
	}
	form := vectorsAsNumbers
	if in.EmbeddingsBase64 {
		form = vectorsAsBase64
	}
	const typicalHitBytes = 512
	raw := appendSearchResult(make([]byte, 0, (1+len(result.Hits))*typicalHitBytes), renderSearch(result, took, form))
	return &reply{status: http.StatusOK, raw: raw, contentType: wire.TypeJSON}, nil
}

// search searches the collection of the request. The result is nil if there is none.
func (c *call) search(q *snippet.Search) (*snippet.SearchResult, time.Duration, error) {
	start := time.Now()
	want, err := c.consistency()
	if err != nil {
		return nil, 0, err
	}
	coll, err := c.searchSettings(want, q)
	if err != nil {
		return nil, 0, err
	}
	reranked, err := c.wantsRerank(q, coll)
	if err != nil {
		return nil, 0, err
	}
	warning, err := c.embedText(coll, q)
	if err != nil {
		return nil, 0, err
	}
	for _, owner := range q.Owners {
		if err := c.allowOwner(owner); err != nil {
			return nil, 0, err
		}
	}
	if !c.scope.IsZero() {
		q.Owners = []snippet.Owner{c.scope}
	}
	q.NowMs = c.nowMs()
	if err := q.Normalize(); err != nil {
		return nil, 0, err
	}
	first := q
	if reranked {
		first = firstStage(q)
	}
	result, index, term, err := c.s.backend.Search(c.ctx(), want, c.collection, first)
	if err != nil {
		return nil, 0, waited(want, err)
	}
	c.index, c.term = index, term
	if result == nil {
		return nil, 0, nil
	}
	result.Warn(warning)
	if reranked {
		c.rerank(q, result)
	}
	took := time.Since(start)
	c.s.metrics.search.WithLabelValues(string(q.Mode)).Observe(took.Seconds())
	return result, took, nil
}

// searchSettings returns the collection of a search, and gives the search the collection's alpha unless it has its own,
// and the baseline of its model. The result is nil if there is no such collection, or if no setting can apply.
func (c *call) searchSettings(want contract.Consistency, q *snippet.Search) (*snippet.Collection, error) {
	if q.Text == "" && len(c.s.opts.BaselineCosines) == 0 {
		return nil, nil
	}
	v, _, err := c.s.backend.View(c.ctx(), want)
	if err != nil {
		return nil, waited(want, err)
	}
	defer v.Close()
	coll, err := v.Collection(c.collection)
	if coll != nil && coll.Alpha != 0 && q.Alpha == nil {
		q.Alpha = new(coll.Alpha)
	}
	if coll != nil {
		q.BaselineCosine = c.s.opts.BaselineCosines[coll.Embedder]
	}
	return coll, err
}

// embedText adds the vector of the text to a search without one, if the collection
// has an embedder. If the embedder fails, only the text is searched, and the
// warning says why.
func (c *call) embedText(coll *snippet.Collection, q *snippet.Search) (warning string, err error) {
	embedders := c.s.opts.Embedders
	if coll == nil || coll.Embedder == "" || q.Text == "" ||
		len(q.Text) > snippet.MaxSearchText || len(q.Vector) > 0 || q.Mode == snippet.ByText {
		return "", nil
	}
	if coll.Analyzer == snippet.AnalyzerNone && q.Mode == "" {
		q.Mode = snippet.ByVector // its text is not indexed
	}
	if embedders == nil {
		err = missingEmbedder(coll.Embedder)
	} else {
		q.Vector, err = embedders.Query(c.ctx(), coll, q.Text)
	}
	if err == nil {
		return "", nil
	}
	if q.Mode == snippet.ByVector {
		return "", &requestError{code: wire.CodeEmbedderFailed, detail: err.Error()}
	}
	q.Mode = snippet.ByText
	return "only the text was searched: " + err.Error(), nil
}

// newSearch converts the body of a search. Normalize checks most of it.
func newSearch(in *wire.SearchInput) (*snippet.Search, error) {
	q := &snippet.Search{
		Mode:           snippet.Mode(in.Mode),
		Text:           in.Text,
		Syntax:         snippet.Syntax(in.Syntax),
		Typos:          in.Typos == nil || *in.Typos,
		Offset:         in.Offset,
		Fusion:         snippet.Fusion(in.Fusion),
		Alpha:          in.Alpha,
		MinSimilarity:  in.MinSimilarity,
		MinRelevance:   in.MinRelevance,
		Diversity:      in.Diversity,
		Rerank:         in.Rerank,
		Approximate:    in.Approximate,
		Exact:          in.Exact,
		WithEmbeddings: in.WithEmbeddings || in.EmbeddingsBase64,
		Highlight:      in.Highlight,
		Partial:        in.Partial,
	}
	var err error
	if q.Vector, err = searchVector(in); err != nil {
		return nil, err
	}
	for _, o := range in.Owners {
		q.Owners = append(q.Owners, snippet.Owner{Type: o.Type, ID: o.ID})
	}
	if in.Owners != nil && len(in.Owners) == 0 {
		return nil, wrongField("owners", "is empty: leave it out to search everybody's snippets")
	}
	if in.IDs != nil && len(in.IDs) == 0 {
		return nil, wrongField("ids", "is empty: leave it out to search all documents")
	}
	q.IDs = in.IDs
	q.UpdatedSince, q.UpdatedBefore = timeBound(in.UpdatedSince), timeBound(in.UpdatedBefore)
	q.CreatedSince, q.CreatedBefore = timeBound(in.CreatedSince), timeBound(in.CreatedBefore)
	if q.RecencyMs, err = halfLifeMs(in.Recency); err != nil {
		return nil, err
	}
	if in.Around != nil {
		q.Around = snippet.Period{Since: timeBound(in.Around.From), Before: timeBound(in.Around.To)}
		if !q.Around.Bounded() {
			return nil, wrongField("around", `needs "from", "to" or both`)
		}
	}
	if in.Limit != nil {
		q.Limit = *in.Limit
		if q.Limit == 0 { // to Normalize, 0 is the default
			return nil, wrongField("limit", "must be 1 to %d, it is 0", snippet.MaxHits)
		}
	}
	if in.GroupBy != "" && in.GroupBy != "document" {
		return nil, wrongField("group_by", `must be "document" or absent, it is %q`, in.GroupBy)
	}
	q.OneADocument = in.GroupBy == "document"
	if q.Filter, err = snippet.ParseFilter("filter", in.Filter); err != nil {
		return nil, err
	}
	return q, nil
}

// halfLifeMs parses the field recency: a duration in Go's syntax, or a number of days. It returns 0 if that is absent.
func halfLifeMs(text string) (int64, error) {
	if text == "" {
		return 0, nil
	}
	duration, factor := text, int64(1)
	if days, ok := strings.CutSuffix(text, "d"); ok && strings.Trim(days, "0123456789.") == "" {
		duration, factor = days+"h", 24
	}
	d, err := time.ParseDuration(duration)
	if err != nil || d < time.Millisecond {
		return 0, wrongField("recency", `must be a half-life above zero, such as "30d", "12h" or "90m"; it is %.40q`, text)
	}
	return d.Milliseconds() * factor, nil
}

// timeBound converts an optional bound on the times of documents.
func timeBound(t *wire.Time) *int64 {
	if t == nil {
		return nil
	}
	return new(documentTime(t.Time))
}

// searchVector returns the vector of either form, or nil.
func searchVector(in *wire.SearchInput) (snippet.Vector, error) {
	if in.Vector == nil && in.VectorBase64 == "" {
		return nil, nil
	}
	if in.Vector != nil && in.VectorBase64 != "" {
		return nil, wrongField("vector_base64", "is another form of vector; send one of the two")
	}
	field, v := "vector", snippet.VectorOf(in.Vector)
	var err error
	if in.VectorBase64 != "" {
		field = "vector_base64"
		v, err = wire.DecodeBase64(in.VectorBase64)
	}
	if err == nil {
		err = v.Validate()
	}
	if err != nil {
		return nil, badRequest(wire.CodeInvalidVector, field, "%s can't be used: %v", field, err)
	}
	return v, nil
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
