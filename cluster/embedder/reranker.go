package embedder

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/snipdb/snipdb/cluster/embedder/internal/callqueue"
)

const (
	// rerankTimeout is a backstop: the deadline of the search ends a call sooner.
	rerankTimeout = time.Minute
	// rerankBytes is where a query or a text is truncated for a rerank API.
	rerankBytes = 4 << 10
	// minRerankBytes is how far they are truncated for a server that refuses the call, as vLLM and llama.cpp do if one
	// text is too long. A token has at least one byte, so a pair then fits into 256 tokens, with the special ones.
	minRerankBytes = 120
	// rerankOverhead is the fixed cost of a call, as bytes of text that take as long.
	rerankOverhead = 8 << 10
)

// RerankerOptions configure the client of a rerank API. All but URL may be empty.
type RerankerOptions struct {
	URL, Model string
	// Key and KeyHeader are as in Options.
	Key, KeyHeader string
}

// RemoteReranker calls a rerank API in Cohere's form, which vLLM, llama.cpp, Jina and Voyage also serve, or in that of
// Text Embeddings Inference (TEI).
type RemoteReranker struct {
	endpoint endpoint
	model    string
	// breaker keeps searches from waiting for a server that has just failed.
	breaker *breaker
	// queue measures work in bytes.
	queue *callqueue.Queue
	// tei is set once the server has asked for TEI's form. A request can't have the fields of both forms, because
	// hosted APIs refuse fields that they don't know.
	tei   atomic.Bool
	scale scoreScale
}

// NewRemoteReranker returns the client of a rerank API.
func NewRemoteReranker(o RerankerOptions) *RemoteReranker {
	const idleConnections = 16
	return &RemoteReranker{
		endpoint: endpoint{newClient(idleConnections), o.URL, o.Key, o.KeyHeader}, model: o.Model,
		breaker: newBreaker(2),
		queue: callqueue.New(callqueue.Options{
			Slots: 4, MinSlots: 1, TargetLatency: 2 * time.Second, UnitTime: 10 * time.Microsecond,
		}),
	}
}

// Close closes the idle connections.
func (r *RemoteReranker) Close() { r.endpoint.client.CloseIdleConnections() }

type rerankRequest struct {
	Model     string   `json:"model,omitempty"`
	Query     string   `json:"query"`
	Documents []string `json:"documents"`
}

type teiRerankRequest struct {
	Query    string   `json:"query"`
	Texts    []string `json:"texts"`
	Truncate bool     `json:"truncate"`
}

type rerankResult struct {
	Index          *int     `json:"index"`
	RelevanceScore *float32 `json:"relevance_score"`
	Score          *float32 `json:"score"` // TEI
}

// Score returns a logit for each text. Calls wait for their turn, fairly among the owners of their contexts, and
// one that can't finish before its deadline isn't begun. The errors are meant to be shown to clients.
func (r *RemoteReranker) Score(ctx context.Context, query string, texts []string) (scores []float32, err error) {
	if err := r.breaker.openError(); err != nil {
		return nil, err
	}
	work := rerankOverhead
	for _, text := range texts {
		work += min(len(query), rerankBytes) + min(len(text), rerankBytes)
	}
	err = r.queue.Do(ctx, callqueue.Size{Slots: 1, Work: float64(work)}, func() (err error) {
		scores, err = r.scoreShortening(ctx, query, texts)
		if err != nil {
			return err
		}
		r.scale.toLogits(scores, func() ([]float32, error) {
			return r.call(ctx, scaleProbeQuery, scaleProbeTexts, rerankBytes)
		})
		return nil
	})
	return scores, err
}

// scoreShortening returns the server's scores. After a refusal it halves the length to which the query and the texts
// are cut, so that short ones stay whole. Any refusal counts, because servers have no common way of saying that a text
// is too long. The length isn't kept for later searches: one text with many tokens per byte would shorten everybody's.
func (r *RemoteReranker) scoreShortening(ctx context.Context, query string, texts []string) ([]float32, error) {
	length := len(query)
	for _, text := range texts {
		length = max(length, len(text))
	}
	length = min(length, rerankBytes)
	for {
		scores, err := r.call(ctx, query, texts, length)
		if !isRefused(err) || length <= minRerankBytes {
			return scores, err
		}
		length = max(length/2, minRerankBytes)
	}
}

// call returns the server's scores for a query and texts that are cut to length bytes each.
func (r *RemoteReranker) call(ctx context.Context, query string, texts []string, length int) ([]float32, error) {
	query = cut(query, length)
	texts = slices.Clone(texts)
	limit := 64 << 10 // bytes of the response
	for i, text := range texts {
		texts[i] = cmp.Or(cut(text, length), " ") // some servers refuse an empty text
		limit += 6*rerankBytes + 256              // some servers repeat the text, and JSON may escape each byte
	}
	var (
		content []byte
		err     error
	)
	tei := r.tei.Load()
	if !tei {
		content, err = r.post(ctx, rerankRequest{Model: r.model, Query: query, Documents: texts}, limit)
	}
	if tei || wantsTexts(err) {
		r.tei.Store(true)
		content, err = r.post(ctx, teiRerankRequest{Query: query, Texts: texts, Truncate: true}, limit)
	}
	if err != nil {
		return nil, err
	}
	return r.endpoint.parseScores(content, len(texts))
}

// post sends a request, and reports the outcome to the circuit breaker.
func (r *RemoteReranker) post(ctx context.Context, in any, limit int) ([]byte, error) {
	if err := r.breaker.openError(); err != nil {
		return nil, err // the circuit breaker tripped while the call waited
	}
	content, err := r.endpoint.post(ctx, rerankTimeout, in, limit)
	switch {
	case err == nil:
		r.breaker.succeeded()
	case ctx.Err() == nil && !isRefused(err): // a search with a short deadline says nothing about the server
		r.breaker.failed(err)
	}
	return content, err
}

// parseScores returns the scores in the order of the texts.
func (p endpoint) parseScores(content []byte, texts int) ([]float32, error) {
	var out struct {
		Results []rerankResult `json:"results"`
		Data    []rerankResult `json:"data"` // Voyage
	}
	var into any = &out
	if bytes.HasPrefix(bytes.TrimSpace(content), []byte("[")) { // TEI
		into = &out.Results
	}
	if err := json.Unmarshal(content, into); err != nil {
		return nil, p.unusable("its response is not the JSON of a rerank API", content)
	}
	results := append(out.Results, out.Data...)
	if len(results) != texts {
		return nil, p.unusable(fmt.Sprintf("it gave %d scores for %d texts", len(results), texts), content)
	}
	scores := make([]float32, texts)
	seen := make([]bool, texts)
	for _, r := range results {
		score := cmp.Or(r.RelevanceScore, r.Score)
		hasValidIndex := r.Index != nil && *r.Index >= 0 && *r.Index < texts
		if score == nil || !hasValidIndex || seen[*r.Index] {
			return nil, &callError{text: "its results don't have an index and a score for each text"}
		}
		scores[*r.Index] = *score
		seen[*r.Index] = true
	}
	return scores, nil
}

// CanRead is true for any text, because the vocabulary of a model server is unknown.
func (*RemoteReranker) CanRead(string) bool { return true }

// Readable returns the whole text.
func (*RemoteReranker) Readable(text string) string { return text }
