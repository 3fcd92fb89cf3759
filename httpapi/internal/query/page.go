package query

import (
	"context"
	"errors"

	"github.com/snipdb/snipdb/httpapi/internal/budget"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Storage returns two kinds of hits that a search must not show: the former versions of facts (current.go), and texts
// that the model can't read (unreadable.go). Most collections contain neither, and mustn't pay for a filter. So these
// hits are dropped here, and the page is filled with later hits.

// firstSpareHits is how many more hits the second search for a page asks for. Each further search asks for four times
// as many.
const firstSpareHits = 32

// findPage returns the hits of a search, before they are reranked. If hits may be dropped, it reads the ranking from
// the first hit on, because the hits that were dropped from earlier pages shift this page.
func (s *Searcher) findPage(ctx context.Context, p prepared) (Result, error) {
	q := p.query
	if p.reranked {
		q = firstStage(q)
	}
	if p.Versions == nil && !p.dropsUnreadable() {
		return s.find(ctx, p.Request, q)
	}
	rows := budget.RowsOf(ctx)
	used := rows.Used()
	end := q.Offset + q.Limit
	result, crowded, err := s.fill(ctx, p, *q, end, maxFormerHits)
	if crowded {
		result, err = s.findPastFormer(ctx, p, *q, result)
	}
	if field, ok := errors.AsType[*snippet.FieldError](err); ok && field.Field == "limit" && q.Offset > 0 {
		// The hits are too large to be read with those of the earlier pages, so this page may be short or repeat hits.
		rows.Rewind(used)
		result, err = s.find(ctx, p.Request, q)
		if err == nil && result.Found != nil {
			s.dropUnreadable(p, result.Found)
			_, err = dropFormer(ctx, p, result.Found, snippet.MaxHits)
		}
		return result, err
	}
	if err == nil && result.Found != nil {
		hits := result.Found.Hits
		result.Found.Hits = hits[min(q.Offset, len(hits)):min(end, len(hits))]
	}
	return result, err
}

// fill repeats a search with a growing limit, until n hits are left after the drops or the ranking ends. crowded means
// that former versions have kept it from getting n hits: it has dropped maxFormer of them, or has reached
// snippet.MaxHits.
func (s *Searcher) fill(
	ctx context.Context, p prepared, q snippet.Search, n, maxFormer int,
) (_ Result, crowded bool, _ error) {
	rows := budget.RowsOf(ctx)
	used := rows.Used()
	q.Offset = 0
	for spare := 0; ; spare = max(4*spare, firstSpareHits) {
		q.Limit = min(n+spare, snippet.MaxHits)
		result, err := s.find(ctx, p.Request, &q)
		if err != nil || result.Found == nil {
			return result, false, err
		}
		isLast := len(result.Found.Hits) < q.Limit
		s.dropUnreadable(p, result.Found)
		former, err := dropFormer(ctx, p, result.Found, maxFormer)
		switch {
		case err != nil, len(result.Found.Hits) >= n, isLast && former < maxFormer:
			return result, false, err
		case former == maxFormer, q.Limit == snippet.MaxHits:
			return result, former > 0, nil
		}
		rows.Rewind(used)
	}
}
