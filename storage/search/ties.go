package search

import (
	"cmp"
	"slices"

	"github.com/snipdb/snipdb/storage/rank"
	"github.com/snipdb/snipdb/storage/snippet"
)

// first returns the best want hits that the filter keeps.
func (x *searcher) first(top *rank.Top, want int) ([]rank.Scored, error) {
	hits, cut := top.WithTied()
	return x.firstOf(hits, cut, want)
}

// firstOf is first for a sorted list. cut says that the list doesn't have all hits with the score of the last.
func (x *searcher) firstOf(hits []rank.Scored, cut bool, want int) ([]rank.Scored, error) {
	return x.sorted(hits, cut, want, x.merged || x.q.Mode != snippet.Hybrid || x.q.Fusion == snippet.RRF)
}

// sorted is firstOf. Hits with equal scores are sorted by document id and index, unless there are more than
// rank.MaxTied, or cut says so of the last: these stay sorted by age. If their order doesn't matter, only those are
// sorted of which some are among the first want and some aren't.
func (x *searcher) sorted(hits []rank.Scored, cut bool, want int, order bool) ([]rank.Scored, error) {
	var first []rank.Scored
	for len(hits) > 0 && len(first) < want {
		tied := hits[:rank.Tied(hits)]
		hits = hits[len(tied):]
		matters := len(tied) > 1 && (order || len(first)+len(tied) > want)
		if matters && len(tied) <= rank.MaxTied && !(cut && len(hits) == 0) {
			if err := x.sortByID(tied); err != nil {
				return nil, err
			}
		}
		for _, hit := range tied {
			if len(first) == want {
				break
			}
			ok, err := x.keeps(hit.Number)
			if err != nil {
				return nil, err
			}
			if ok {
				first = append(first, hit)
			}
		}
	}
	return first, nil
}

// sortByID sorts hits by document id and index.
func (x *searcher) sortByID(hits []rank.Scored) error {
	type located struct {
		rank.Scored
		id    string
		index int
	}
	list := make([]located, len(hits))
	for i, hit := range hits {
		t, err := x.text(hit.Number)
		if err != nil {
			return err
		}
		list[i] = located{hit, string(t.DocumentID), t.Index}
	}
	slices.SortFunc(list, func(a, b located) int { return cmp.Compare(a.id, b.id) })
	// Snippets may have moved within their document, so their indexes are read if they matter.
	for i := range list {
		if (i == 0 || list[i-1].id != list[i].id) && (i+1 == len(list) || list[i+1].id != list[i].id) {
			continue
		}
		d, err := x.documentByID(list[i].id)
		if err != nil {
			return err
		}
		if list[i].index, err = x.place(d, list[i].Number, list[i].index); err != nil {
			return err
		}
	}
	slices.SortFunc(list, func(a, b located) int { return cmp.Or(cmp.Compare(a.id, b.id), cmp.Compare(a.index, b.index)) })
	for i := range list {
		hits[i] = list[i].Scored
	}
	return nil
}
