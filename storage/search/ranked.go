package search

import (
	"math"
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
		best, err = r.x.compareMatches(best)
	}
	return best, all, err
}

func (r ranked) TextScore(number uint64) (float64, bool) { return r.x.textScores.of(number) }

func (r ranked) Similarity(number uint64) (float64, bool) {
	score, ok := r.x.similarities[number]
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

// compareMatches finds out how similar the hits of the text are, as far as their rank depends on it, and drops those
// that are not similar enough. Hits without a vector stay.
func (x *searcher) compareMatches(hits []rank.Scored) ([]rank.Scored, error) {
	kept := hits[:0]
	for _, hit := range hits {
		similarity, ok, err := x.matchSimilarity(hit.Number)
		if err != nil {
			return nil, err
		}
		if !ok || x.similarEnough(similarity) {
			kept = append(kept, hit)
		}
	}
	return kept, nil
}

// matchSimilarity is similarity for a hit of the text, as far as ranks depend on it. If the hit isn't among the
// nearest, the relative fusion needs to know only whether it has a vector: the similarity is farther then.
func (x *searcher) matchSimilarity(number uint64) (score float64, ok bool, err error) {
	if score, ok := x.similarities[number]; ok || x.query == nil {
		return score, ok, nil
	}
	if x.q.MinSimilarity != nil || x.q.Fusion == snippet.DBSF || x.approximated {
		return x.similarity(number)
	}
	if x.counts.Embedded < x.counts.Snippets {
		d, err := x.document(number)
		if err != nil || d == nil {
			return 0, false, err
		}
		if d.EmbeddedCount < d.SnippetCount {
			return x.similarity(number)
		}
	}
	x.similarities[number] = farther
	return farther, true, nil
}

// farther is less than any similarity.
var farther = math.Inf(-1)
