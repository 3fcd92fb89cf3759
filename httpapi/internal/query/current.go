package query

import (
	"context"
	"encoding/json"
	"errors"
	"slices"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/httpapi/internal/budget"
	"github.com/snipdb/snipdb/storage/snippet"
)

// A search doesn't return the former versions of facts. Most collections have none, and mustn't pay for a filter. So
// they are dropped here, and the page is filled with later hits.
//
// If former versions crowd the ranking, the rest of it comes from a second search, whose filter leaves them out. That
// filter changes hybrid scores a little. So the second search takes over at the same place for every page, or pages
// would repeat or skip hits.

// maxFormerHits is the number of former versions after which the search with the filter takes over.
const maxFormerHits = 32

// Versions know the former versions of the facts in a request's collection.
type Versions interface {
	// Former reports for each hit whether it is a former version. It returns nil, without a read, if none has a link.
	Former(ctx context.Context, c contract.Consistency, found *snippet.SearchResult) ([]bool, error)
	// CurrentFilters returns filters that leave out former versions. Each is for when the one before leaves too many.
	CurrentFilters() []json.RawMessage
}

// findCurrent returns the page that q asks for, of a ranking without former versions. It reads that ranking from the
// first hit on, because an earlier page may have former versions too.
func (s *Searcher) findCurrent(ctx context.Context, p prepared, q *snippet.Search) (Result, error) {
	rows := budget.RowsOf(ctx)
	used := rows.Used()
	end := q.Offset + q.Limit
	result, crowded, err := s.readCurrent(ctx, p, *q, end, maxFormerHits)
	if crowded {
		result, err = s.findPastFormer(ctx, p, *q, result)
	}
	if field, ok := errors.AsType[*snippet.FieldError](err); ok && field.Field == "limit" && q.Offset > 0 {
		// The hits are too large to be read together with those of the earlier pages, so this page may be short.
		rows.Rewind(used)
		if result, err = s.findAny(ctx, p, q); err == nil && result.Found != nil {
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

// readCurrent returns at least the first n current hits of q, or all that there are. It gives up, and sets crowded, at
// snippet.MaxHits or when it has dropped maxDropped hits.
func (s *Searcher) readCurrent(
	ctx context.Context, p prepared, q snippet.Search, n, maxDropped int,
) (_ Result, crowded bool, _ error) {
	rows := budget.RowsOf(ctx)
	used := rows.Used()
	q.Offset = 0
	for spare := 0; ; spare = max(4*spare, maxFormerHits) {
		q.Limit = min(n+spare, snippet.MaxHits)
		result, err := s.findAny(ctx, p, &q)
		if err != nil || result.Found == nil {
			return result, false, err
		}
		isLast := len(result.Found.Hits) < q.Limit
		switch dropped, err := dropFormer(ctx, p, result.Found, maxDropped); {
		case err != nil, len(result.Found.Hits) >= n, isLast && dropped < maxDropped:
			return result, false, err
		case dropped == maxDropped, q.Limit == snippet.MaxHits:
			return result, true, nil
		}
		rows.Rewind(used)
	}
}

// dropFormer removes the former versions from the hits. If it has dropped so many, it also removes all later hits.
func dropFormer(ctx context.Context, p prepared, found *snippet.SearchResult, most int) (dropped int, _ error) {
	former, err := p.Versions.Former(ctx, p.Consistency, found)
	if err != nil || former == nil {
		return 0, err
	}
	kept := found.Hits[:0]
	for i := 0; i < len(former) && dropped < most; i++ {
		if former[i] {
			dropped++
		} else {
			kept = append(kept, found.Hits[i])
		}
	}
	found.Hits = kept
	return dropped, nil
}

// findPastFormer continues a crowded result of readCurrent, up to the end of q's page.
func (s *Searcher) findPastFormer(ctx context.Context, p prepared, q snippet.Search, result Result) (Result, error) {
	end := q.Offset + q.Limit
	found := result.Found
	q.Typos = len(found.Corrections) > 0 // a word that only former versions have is no typo
	rest, err := s.readFiltered(ctx, p, q, end)
	if err != nil || rest.Found == nil {
		return rest, err
	}
	first := found.Hits
	for _, hit := range rest.Found.Hits {
		isSame := func(h snippet.Hit) bool {
			return h.Document.Key() == hit.Document.Key() && (h.Index == hit.Index || q.OneADocument)
		}
		if slices.ContainsFunc(first, isSame) {
			continue
		}
		if len(first) > 0 && q.Diversity == 0 { // hits are ordered by score
			score := min(hit.Score, first[len(first)-1].Score)
			hit.Explanation.Boost(snippet.BoostFormerVersions, hit.Score, score)
			hit.Score = score
		}
		found.Hits = append(found.Hits, hit)
	}
	found.Exact = found.Exact && rest.Found.Exact
	return result, nil
}

// readFiltered is readCurrent with the first filter that leaves few enough former versions.
func (s *Searcher) readFiltered(ctx context.Context, p prepared, q snippet.Search, n int) (result Result, _ error) {
	asked := q.Filter
	for _, source := range p.Versions.CurrentFilters() {
		filter, err := snippet.ParseFilter("filter", source)
		if err != nil {
			return Result{}, err
		}
		q.Filter = asked.And(filter)
		var crowded bool
		if result, crowded, err = s.readCurrent(ctx, p, q, n, snippet.MaxHits); !crowded {
			return result, err
		}
	}
	return result, nil
}
