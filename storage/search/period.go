package search

import (
	"github.com/snipdb/snipdb/storage/snippet"
)

// within calls fn with a searcher that finds only the documents created in a period. It has the same view and the same
// statistics as x, and shares the scores and documents that either of them finds.
func (x *searcher) within(created snippet.Period, fn func(w *searcher) error) error {
	if !created.Bounded() {
		return fn(x)
	}
	w, q := *x, *x.q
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

// newest returns when the newest document of the searched owners was created, or nil if they have none.
func (x *searcher) newest() (newestMs *int64, err error) {
	owners := x.q.Owners
	if len(owners) == 0 {
		owners = []snippet.Owner{{}}
	}
	for _, owner := range owners {
		ms, ok, err := x.view.Newest(x.ctx, x.coll.ID, owner)
		if err != nil {
			return nil, err
		}
		if ok && (newestMs == nil || ms > *newestMs) {
			newestMs = &ms
		}
	}
	return newestMs, nil
}
