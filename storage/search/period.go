package search

import (
	"github.com/snipdb/snipdb/storage/search/internal/unixms"
	"github.com/snipdb/snipdb/storage/search/rank"
	"github.com/snipdb/snipdb/storage/snippet"
)

// within calls fn with a searcher that finds only the documents created in a period, and in a search with RecencyMs
// also those renewed in it. It has the same view and the same statistics as x, and shares the scores and documents
// that either of them finds.
func (x *searcher) within(created snippet.Period, fn func(w *searcher) error) error {
	if !created.Bounded() {
		return fn(x)
	}
	narrowed := *x
	q := *x.q
	narrowed.q = &q
	if q.RecencyMs > 0 {
		// Recency also counts renewals, which the query's own bounds on the time of creation can't express.
		narrowed.written = created
	} else {
		// Intersect the period with the query's own.
		q.CreatedSince = unixms.Later(q.CreatedSince, created.Since)
		q.CreatedBefore = unixms.Earlier(q.CreatedBefore, created.Before)
	}
	// The filter is narrower, so what x knows about its own doesn't apply.
	narrowed.selected = nil
	narrowed.slowFilter = false
	narrowed.verdicts = nil

	// The narrowed searcher will set its selection on the vector search and on the text index, and x must not see that.
	// The vector search is copied. The text index is shared, so its filter is put back afterwards.
	if x.cached != nil {
		narrowed.cached = new(*x.cached)
	}
	if x.index != nil {
		only := x.index.Only
		filter := x.index.Filter
		defer func() {
			x.index.Only = only
			x.index.Filter = filter
		}()
	}
	err := fn(&narrowed)
	x.approximated = x.approximated || narrowed.approximated
	return err
}

// newest returns when the newest document of the searched owners was written, or nil if they have none. Documents
// that are dated in the future don't count.
func (x *searcher) newest() (newestMs *int64, err error) {
	owners := x.q.Owners
	if len(owners) == 0 {
		owners = []snippet.Owner{{}} // the zero owner stands for the whole collection
	}
	for _, owner := range owners {
		ms, ok, err := x.view.NewestAt(x.ctx, x.coll.ID, owner, x.q.NowMs)
		if err != nil {
			return nil, err
		}
		if ok {
			newestMs = unixms.Later(newestMs, &ms)
		}
	}
	return newestMs, nil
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
