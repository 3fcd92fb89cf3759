package search

import (
	"slices"

	"github.com/snipdb/snipdb/storage/search/rank"
	"github.com/snipdb/snipdb/storage/snippet"
)

// ranked adapts a searcher to rank.Source, which documents the methods.
type ranked struct{ x *searcher }

func (r ranked) Near(want int) (best []rank.Scored, all bool, err error) { return r.x.nearest(want) }

func (r ranked) Match(want int, near []rank.Scored) (best []rank.Scored, all bool, err error) {
	best, all, err = r.x.matching(want, near)
	if err != nil || r.x.q.Mode != snippet.Hybrid {
		return best, all, err
	}
	// Reciprocal rank fusion uses only the ranks in the two lists, so by itself it needs no vector scores of text hits.
	if r.x.q.Fusion != snippet.RRF || r.x.needsAllScores() {
		best, err = r.x.scoreTextHits(best)
	}
	return best, all, err
}

func (r ranked) TextScore(number uint64) (float64, bool) { return r.x.textScores.of(number) }

func (r ranked) Similarity(number uint64) (float64, bool) {
	score, ok := r.x.fusionScores[number]
	return score, ok
}

func (r ranked) Facts() rank.Facts {
	return rank.Facts{Snippets: r.x.counts.Snippets, Embedded: r.x.counts.Embedded, Highest: r.x.index.Highest}
}

func (r ranked) First(hits []rank.Scored, want int) ([]rank.Scored, error) {
	return r.x.sorted(hits, false, want, true)
}

func (r ranked) Document(hit rank.Scored) (string, error) {
	d, err := r.x.documentOf(hit)
	if err != nil {
		return "", err
	}
	return d.ID, nil
}

func (r ranked) Vector(hit rank.Scored) (snippet.Vector, error) {
	d, err := r.x.documentOf(hit)
	if err != nil {
		return nil, err
	}
	row, err := r.x.view.Vector(r.x.coll.VectorSpace(), d.Owner, hit.Number)
	if err == nil {
		err = r.x.meter.Charge(r.x.ctx, len(row))
	}
	return slices.Clone(row), err // the row is valid until the next one is read
}

func (r ranked) Relevance(hit rank.Scored) (float64, error) { return r.x.relevance(hit.Number) }

func (r ranked) Created(hit rank.Scored) (int64, error) {
	d, err := r.x.documentOf(hit)
	if err != nil {
		return 0, err
	}
	return d.CreatedMs, nil
}

func (r ranked) Newest() (*int64, error) { return r.x.newest() }

func (r ranked) Within(created snippet.Period, want int) (hits []rank.Scored, all bool, err error) {
	all = true // if the period has no documents
	err = r.x.within(created, func(w *searcher) error {
		found, err := w.mayFind()
		if found && err == nil {
			hits, all, err = rank.BothSides(ranked{w}, w.q.Mode, want)
		}
		return err
	})
	return hits, all, err
}
