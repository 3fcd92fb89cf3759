package search

import (
	"github.com/snipdb/snipdb/storage/rank"
	"github.com/snipdb/snipdb/storage/snippet"
)

// within calls fn with a searcher that finds only the documents created in a period, and in a search with RecencyMs
// also those renewed in it. It has the same view and the same statistics as x, and shares the scores and documents
// that either of them finds.
func (x *searcher) within(created snippet.Period, fn func(w *searcher) error) error {
	if !created.Bounded() {
		return fn(x)
	}
	w, q := *x, *x.q
	if q.RecencyMs > 0 {
		w.written, created = created, snippet.Period{}
	}
	if created.Since != nil && (q.CreatedSince == nil || *created.Since > *q.CreatedSince) {
		q.CreatedSince = created.Since
	}
	if created.Before != nil && (q.CreatedBefore == nil || *created.Before < *q.CreatedBefore) {
		q.CreatedBefore = created.Before
	}
	w.q, w.selected, w.verdicts = &q, nil, nil
	if x.cached != nil {
		w.cached = new(*x.cached)
	}
	if x.index != nil {
		only, filter := x.index.Only, x.index.Filter
		defer func() { x.index.Only, x.index.Filter = only, filter }()
	}
	err := fn(&w)
	x.approximated = x.approximated || w.approximated
	return err
}

// newest returns when the newest document of the searched owners was written, or nil if they have none. Documents
// that are dated in the future don't count.
func (x *searcher) newest() (newestMs *int64, err error) {
	owners := x.q.Owners
	if len(owners) == 0 {
		owners = []snippet.Owner{{}}
	}
	for _, owner := range owners {
		ms, ok, err := x.newestOf(owner)
		if err != nil {
			return nil, err
		}
		if ok && (newestMs == nil || ms > *newestMs) {
			newestMs = &ms
		}
	}
	return newestMs, nil
}

func (x *searcher) newestOf(owner snippet.Owner) (ms int64, ok bool, err error) {
	if dated, ok := x.view.(DatedView); ok {
		return dated.NewestAt(x.ctx, x.coll.ID, owner, x.q.NowMs)
	}
	return x.view.Newest(x.ctx, x.coll.ID, owner)
}

// Written returns the time from which recency counts the age of a hit's document, or rank.Future. A time up to the
// document's last write has passed, even if this node's clock is behind the leader's.
func (r ranked) Written(hit rank.Scored) (int64, error) {
	d, err := r.x.documentOf(hit)
	if err != nil {
		return 0, err
	}
	if now := r.x.q.NowMs; now != 0 && d.WrittenMs() > max(now, d.UpdatedMs) {
		return rank.Future, nil
	}
	return d.WrittenMs(), nil
}
