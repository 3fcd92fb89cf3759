package search

import (
	"cmp"
	"slices"

	"github.com/snipdb/snipdb/storage/search/rank"
	"github.com/snipdb/snipdb/storage/snippet"
)

// first returns the best want hits that the filter keeps.
func (x *searcher) first(top *rank.Top, want int) ([]rank.Scored, error) {
	hits, cut := top.WithTied()
	return x.firstOf(hits, cut, want)
}

// firstOf is like first, but takes a sorted list. cut means that the list was truncated within a tie: it lacks some
// hits that have the same score as its last hit.
func (x *searcher) firstOf(hits []rank.Scored, cut bool, want int) ([]rank.Scored, error) {
	// Ordering ties costs a read for each. A fusion by scores gives the same result in any order, but reciprocal rank
	// fusion doesn't, and a coordinator needs sorted lists to merge them.
	fusedByScores := x.q.Mode == snippet.Hybrid && x.q.Fusion != snippet.RRF
	return x.sorted(hits, cut, want, x.merged || !fusedByScores)
}

// sorted implements firstOf. It sorts each run of hits with equal scores by document id and index, which unlike snippet
// numbers don't depend on the shard. A run of more than rank.MaxTied hits stays sorted by age; cut says that the last
// run is that long. Without orderAll, only the run that straddles want is sorted, because that decides which hits stay.
func (x *searcher) sorted(hits []rank.Scored, cut bool, want int, orderAll bool) ([]rank.Scored, error) {
	first := make([]rank.Scored, 0, min(len(hits), want))
	for len(hits) > 0 && len(first) < want {
		tied := hits[:rank.Tied(hits)]
		hits = hits[len(tied):]
		straddles := len(first)+len(tied) > want
		orderMatters := len(tied) > 1 && (orderAll || straddles)
		incomplete := cut && len(hits) == 0
		tooLong := len(tied) > rank.MaxTied || incomplete
		if orderMatters && !tooLong {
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
	// Snippets may have moved within their document. Finding out costs a read, so it is done only for a document with
	// several of the hits, which the sort has made adjacent.
	for i := range list {
		sameAsPrevious := i > 0 && list[i-1].id == list[i].id
		sameAsNext := i+1 < len(list) && list[i+1].id == list[i].id
		if !sameAsPrevious && !sameAsNext {
			continue
		}
		d, err := x.documentByID(list[i].id)
		if err != nil {
			return err
		}
		if list[i].index, err = x.currentIndex(d, list[i].Number, list[i].index); err != nil {
			return err
		}
	}
	slices.SortFunc(list, func(a, b located) int {
		return cmp.Or(cmp.Compare(a.id, b.id), cmp.Compare(a.index, b.index))
	})
	for i := range list {
		hits[i] = list[i].Scored
	}
	return nil
}
