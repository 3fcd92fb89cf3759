package query

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/storage/snippet"
)

// A search doesn't return the former versions of facts. If they crowd the ranking, the rest of it comes from a second
// search, whose filter leaves them out. That filter changes hybrid scores a little. So the second search takes over at
// the same place for every page, or pages would repeat or skip hits.

// maxFormerHits is the number of former versions after which the search with the filter takes over.
const maxFormerHits = 32

// Versions know the former versions of the facts in a request's collection.
type Versions interface {
	// Former reports for each hit whether it is a former version. It returns nil, without a read, if none has a link.
	Former(ctx context.Context, c contract.Consistency, found *snippet.SearchResult) ([]bool, error)
	// CurrentFilters returns filters that leave out former versions. Each is for when the one before leaves too many.
	CurrentFilters() []json.RawMessage
}

// dropFormer removes the former versions from the hits. If it has dropped so many, it also removes all later hits.
func dropFormer(ctx context.Context, p prepared, found *snippet.SearchResult, most int) (dropped int, _ error) {
	if p.Versions == nil {
		return 0, nil
	}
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

// findPastFormer continues a crowded result of fill, up to the end of q's page.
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

// readFiltered is fill with the first filter that leaves few enough former versions.
func (s *Searcher) readFiltered(ctx context.Context, p prepared, q snippet.Search, n int) (result Result, _ error) {
	asked := q.Filter
	for _, source := range p.Versions.CurrentFilters() {
		filter, err := snippet.ParseFilter("filter", source)
		if err != nil {
			return Result{}, err
		}
		q.Filter = asked.And(filter)
		var crowded bool
		if result, crowded, err = s.fill(ctx, p, q, n, snippet.MaxHits); !crowded {
			return result, err
		}
	}
	return result, nil
}
