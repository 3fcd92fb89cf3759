package query

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"golang.org/x/text/unicode/norm"

	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

const (
	// RerankDepth is how many hits are reranked. It doesn't depend on limit and offset, so that pages fit together.
	RerankDepth = 20
	// rerankTimeout limits the wait for the reranker. It is enough for RerankDepth full snippets on one core.
	rerankTimeout = 8 * time.Second
	// firstStageWeight is the weight of the logarithm of a hit's first score, which is added to the reranker's logit.
	// A cross-encoder alone knows nothing of neighbouring snippets, rare words or time, and ranks worse than the mix.
	firstStageWeight = 2
	// minScoreRatio stands for any lower ratio of a first score to the best one, also for a negative similarity.
	minScoreRatio = 0.01

	noReranker = "this node has no reranker: start each node with --reranker cross-encoder/ms-marco-MiniLM-L6-v2"
)

// Reranker is a model that scores a query together with each of some texts.
type Reranker interface {
	// Score returns a finite logit for each text. The error is written for clients.
	Score(ctx context.Context, query string, texts []string) ([]float32, error)
	// CanRead is false for a text that is mostly unknown tokens.
	CanRead(text string) bool
	// Readable returns a text without the passages that the model can't read.
	Readable(text string) string
}

// wantsRerank reports whether a search is to be reranked. coll may be nil. The collection's setting applies only to
// searches that can be reranked. A search that asks for reranking itself gets an error if that is impossible.
func (s *Searcher) wantsRerank(q *snippet.Search, coll *snippet.Collection) (bool, error) {
	switch {
	case q.Rerank == nil:
		possible := q.Text != "" && q.Diversity == 0
		return possible && coll != nil && coll.Rerank, nil
	case !*q.Rerank:
		return false, nil
	case q.Text == "":
		return false, apierr.Field("rerank", "needs a text, which the reranker compares with the hits")
	case q.Diversity != 0:
		return false, apierr.Field("rerank", "can't be combined with diversity, whose order it would undo")
	case s.Reranker == nil:
		return false, apierr.Field("rerank", "is true, and %s", noReranker)
	}
	return true, nil
}

// firstStage returns the search whose hits rerank needs for the page that q asks for. That is q itself if the page
// begins after the reranked hits.
func firstStage(q *snippet.Search) *snippet.Search {
	if q.Offset >= RerankDepth {
		return q
	}
	first := *q
	first.Offset = 0
	first.Limit = max(RerankDepth, q.Offset+q.Limit)
	return &first
}

// rerank turns the result of firstStage(q) into that of q. If the reranker fails, the order stays, with a warning.
func (s *Searcher) rerank(ctx context.Context, r Request, q *snippet.Search, result *snippet.SearchResult) {
	if q.Offset >= RerankDepth {
		return
	}
	if err := s.reorder(ctx, r, cmp.Or(modelText(q), q.Text), result); err != nil {
		result.Warn(wire.WarningRerankFailed, "the hits were not reranked: "+err.Error())
	}
	result.Hits = result.Hits[min(q.Offset, len(result.Hits)):min(q.Offset+q.Limit, len(result.Hits))]
}

// reorder calls the reranker and sorts the best hits. After an error they are unchanged.
func (s *Searcher) reorder(ctx context.Context, r Request, query string, result *snippet.SearchResult) error {
	if s.Reranker == nil {
		return fmt.Errorf("the collection asks for it, and %s", noReranker)
	}
	query = norm.NFC.String(query) // as in textOf
	if !s.Reranker.CanRead(query) {
		return errors.New("the query is mostly unknown tokens for the reranker")
	}
	timeout := rerankTimeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline)*8/10) // the rest is for the response
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	hits := result.Hits[:min(RerankDepth, len(result.Hits))]
	previous, err := s.previousTurns(ctx, r, hits)
	if err != nil {
		result.Warn(wire.WarningRerankFailed,
			"the reranker got some turns without the one before, which could not be read")
	}
	var (
		ranks    []int
		readable []snippet.Hit
		texts    []string
	)
	for rank, h := range hits {
		// A hit that the reranker can't read keeps its rank. A multilingual embedder may have had reason to put it
		// there.
		if s.Reranker.CanRead(textOf(&h, "")) {
			ranks = append(ranks, rank)
			readable = append(readable, h)
			texts = append(texts, s.Reranker.Readable(textOf(&h, previous[rank])))
		}
	}
	if len(readable) == 0 {
		return nil
	}
	logits, err := s.Reranker.Score(ctx, s.Reranker.Readable(query), texts)
	switch {
	case err != nil && ctx.Err() != nil:
		return fmt.Errorf("the reranker took more than %v", timeout.Round(time.Millisecond))
	case err != nil:
		return fmt.Errorf("the reranker failed: %w", err)
	}
	for i, from := range mixedOrder(readable, logits) {
		// The first scores stay at their ranks, so that scores keep their scale, and still fall from page to page.
		hit := readable[from]
		hit.Explanation.Boost(snippet.BoostReranker, hit.Score, readable[i].Score)
		hit.Score = readable[i].Score
		hit.RerankScore = new(1 / (1 + math.Exp(-float64(logits[from])))) // the sigmoid maps the logit to 0..1
		hits[ranks[i]] = hit
	}
	return nil
}

// mixedOrder returns the indexes of sorted hits, in the order of a mix of their logits and their first scores.
func mixedOrder(hits []snippet.Hit, logits []float32) []int {
	mix := func(i int) float64 {
		ratio := 1.0
		if best := hits[0].Score; best > 0 {
			ratio = max(hits[i].Score/best, minScoreRatio)
		}
		// The conversion prevents a fused multiply-add, which rounds differently.
		return float64(logits[i]) + float64(firstStageWeight*math.Log(ratio))
	}
	order := make([]int, len(hits))
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(mix(b), mix(a)) })
	return order
}

// textOf returns a hit as a model reads it: after the title of its document and the previous turn, if it has these.
// It is in composed form, because many tokenizers read the decomposed form as another text.
func textOf(h *snippet.Hit, previous string) string {
	text := h.Content
	for _, before := range []string{previous, h.Document.Title} {
		if before != "" {
			text = before + "\n" + text
		}
	}
	return norm.NFC.String(text)
}
