package search

import (
	"slices"

	"github.com/snipdb/snipdb/storage/rank"
	"github.com/snipdb/snipdb/storage/snippet"
)

// ranked is a searcher as package rank sees it.
type ranked struct{ x *searcher }

func (r ranked) Near(want int) (best []rank.Scored, all bool, err error) { return r.x.nearest(want) }

func (r ranked) Match(want int, near []rank.Scored) (best []rank.Scored, all bool, err error) {
	best, all, err = r.x.matching(want, near)
	if err == nil && r.x.q.Mode == snippet.Hybrid && (r.x.q.Fusion != snippet.RRF || r.x.q.MinSimilarity != nil) {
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
	facts := rank.Facts{Snippets: r.x.counts.Snippets, Embedded: r.x.counts.Embedded, Highest: r.x.index.Highest}
	if r.x.query != nil { // else there are no vectors
		facts.Perfect = r.x.query.Perfect()
	}
	return facts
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
	row, err := r.x.view.Vector(r.x.coll.ID, d.Owner, hit.Number)
	return slices.Clone(row), err
}
