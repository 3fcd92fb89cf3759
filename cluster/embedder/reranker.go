package embedder

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/snipdb/snipdb/cluster/embedder/internal/callqueue"
)

const (
	// rerankTimeout is a backstop: the deadline of the search ends a call sooner.
	rerankTimeout = time.Minute
	// rerankBytes is where a query or a text is truncated for a rerank API. Some servers refuse a whole call because of
	// one text that is too long for their model.
	rerankBytes = 4 << 10
	// rerankOverhead is the fixed cost of a call, as bytes of text that take as long.
	rerankOverhead = 8 << 10
)

// RemoteReranker calls a rerank API in Cohere's form, which vLLM, llama.cpp, Jina and Voyage also serve.
type RemoteReranker struct {
	endpoint endpoint
	model    string
	// gate keeps searches from waiting for a server that has just failed.
	gate *gate
	// queue measures work in bytes.
	queue *callqueue.Queue
}

// NewRemoteReranker returns the client of the API at a URL. model and key may be empty.
func NewRemoteReranker(url, model, key string) *RemoteReranker {
	const idleConnections = 16
	return &RemoteReranker{
		endpoint: endpoint{newClient(idleConnections), url, key}, model: model, gate: newGate(2),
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

type rerankResult struct {
	Index *int     `json:"index"`
	Score *float32 `json:"relevance_score"`
}

// Score returns a logit for each text. Calls wait for their turn, fairly among the owners of their contexts, and
// one that can't finish before its deadline isn't begun. The errors are meant to be shown to clients.
func (r *RemoteReranker) Score(ctx context.Context, query string, texts []string) ([]float32, error) {
	if err := r.gate.closed(); err != nil {
		return nil, err
	}
	in := rerankRequest{Model: r.model, Query: cut(query, rerankBytes)}
	limit, work := 64<<10, rerankOverhead
	for _, text := range texts {
		text = cmp.Or(cut(text, rerankBytes), " ") // some servers refuse an empty text
		in.Documents = append(in.Documents, text)
		limit += 6*rerankBytes + 256 // some servers repeat the text, and JSON may escape each byte
		work += len(in.Query) + len(text)
	}
	var content []byte
	err := r.queue.Do(ctx, callqueue.Size{Slots: 1, Work: float64(work)}, func() (err error) {
		content, err = r.call(ctx, in, limit)
		return err
	})
	if err != nil {
		return nil, err
	}
	return parseScores(content, len(texts))
}

// call sends a request, and reports the outcome to the circuit breaker.
func (r *RemoteReranker) call(ctx context.Context, in rerankRequest, limit int) ([]byte, error) {
	if err := r.gate.closed(); err != nil {
		return nil, err // it has tripped while the call waited
	}
	content, err := r.endpoint.post(ctx, rerankTimeout, in, limit)
	switch {
	case err == nil:
		r.gate.succeeded()
	case ctx.Err() == nil && !isRefused(err): // a search with a short deadline says nothing about the server
		r.gate.failed(err)
	}
	return content, err
}

// parseScores returns the scores in the order of the texts, as logits.
func parseScores(content []byte, texts int) ([]float32, error) {
	var out struct {
		Results []rerankResult `json:"results"`
		Data    []rerankResult `json:"data"` // Voyage
	}
	if err := json.Unmarshal(content, &out); err != nil {
		return nil, &callError{text: "its response is not the JSON of a rerank API"}
	}
	results := append(out.Results, out.Data...)
	if len(results) != texts {
		return nil, &callError{text: fmt.Sprintf("it gave %d scores for %d texts", len(results), texts)}
	}
	scores, seen := make([]float32, texts), make([]bool, texts)
	for _, r := range results {
		if r.Index == nil || r.Score == nil || *r.Index < 0 || *r.Index >= texts || seen[*r.Index] {
			return nil, &callError{text: "its results don't have an index and a relevance_score for each text"}
		}
		scores[*r.Index], seen[*r.Index] = *r.Score, true
	}
	// Most servers return probabilities, but llama.cpp returns logits.
	if slices.Min(scores) >= 0 && slices.Max(scores) <= 1 {
		const margin = 1e-7 // keeps the logits of 0 and 1 finite
		for i, score := range scores {
			p := min(max(float64(score), margin), 1-margin)
			scores[i] = float32(math.Log(p / (1 - p)))
		}
	}
	return scores, nil
}
