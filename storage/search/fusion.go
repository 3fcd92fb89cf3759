package search

import (
	"math"

	"github.com/snipdb/snipdb/storage/internal/vector"
	"github.com/snipdb/snipdb/storage/rank"
	"github.com/snipdb/snipdb/storage/snippet"
)

// A hybrid search fuses the best 100 vectors with the best 100 texts, and returns few of them. Reading all their stored
// vectors would take half of its time. So it fuses on quantized scores (vector.Match.Score), and reads the stored
// vectors only of the hits that it returns. A quantized score is a pure function of the query and the stored vector, so
// every node gets the same result, with or without a cache. min_similarity still applies to the exact score.
//
// That is done for the metric cosine, from minQuantizedDimension on: there the error is far below the differences that
// the fusion depends on. Other searches rank by exact scores.
const minQuantizedDimension = 64

// fusedHits is about how many hits a hybrid search fuses.
const fusedHits = 200

// noScore is less than any similarity. It is the score of a vector that is below min_similarity, and of one whose score
// is too low to matter.
var noScore = math.Inf(-1)

// rankingScore returns the score by which a vector is ranked, from its quantized and its exact score. A quantized score
// is raised to min_similarity, so that the coordinator of several shards can apply that limit to it.
func (x *searcher) rankingScore(quantized, exact float64) float64 {
	switch {
	case exact < x.minSimilarity():
		return noScore
	case x.quantized:
		return max(quantized, x.minSimilarity())
	}
	return exact
}

// scoreStored returns the ranking score and the exact score of a stored vector.
func (x *searcher) scoreStored(v snippet.Vector) (score, exact float64) {
	if exact = x.query.Similarity(v); x.quantized {
		score, _ = x.query.Quantized(v)
	}
	return x.rankingScore(score, exact), exact
}

func (x *searcher) remember(number uint64, score, exact float64) {
	if x.similarities[number] = exact; x.fusionScores != nil {
		x.fusionScores[number] = score
	}
}

// scoreMatch returns the ranking score of a cached vector. It reads the stored vector if the search ranks by exact
// scores, or if the bounds don't tell whether the vector reaches min_similarity.
func (x *searcher) scoreMatch(m vector.Match) (float64, error) {
	exact := 2*m.Score - m.Bound // the lower bound, which is as good if it reaches min_similarity
	if undecided := exact < x.minSimilarity() && m.Bound >= x.minSimilarity(); undecided || !x.quantized {
		var ok bool
		var err error
		if exact, ok, err = x.similarity(m.Number); err != nil || !ok {
			return noScore, err
		}
	}
	score := x.rankingScore(m.Score, exact)
	if x.fusionScores != nil {
		x.fusionScores[m.Number] = score
	}
	return score, nil
}

// scoreTextHits gives the hits of the text their fusion scores, and drops those whose vector is below min_similarity.
// Hits without a vector stay.
func (x *searcher) scoreTextHits(hits []rank.Scored) ([]rank.Scored, error) {
	if x.cached != nil && x.quantized && x.needsAllScores() { // one gather is quicker than one for each hit
		numbers := make([]uint64, len(hits))
		for i, hit := range hits {
			numbers[i] = hit.Number
		}
		if err := x.scoreCached(numbers...); err != nil && !x.cacheFailed(err) {
			return nil, err
		}
	}
	kept := hits[:0]
	for _, hit := range hits {
		score, ok, err := x.fusionScore(hit.Number)
		if err != nil {
			return nil, err
		}
		if !ok || score >= x.minSimilarity() {
			kept = append(kept, hit)
		}
	}
	return kept, nil
}

// needsAllScores reports whether the fusion depends on the score of a vector that isn't among the nearest. Otherwise it
// only matters whether a snippet has a vector.
func (x *searcher) needsAllScores() bool {
	return x.q.MinSimilarity != nil || x.q.Fusion == snippet.DBSF || x.q.PrefersTime() || x.approximated
}

// scoreCached sets the fusion scores of those of some snippets that have a vector.
func (x *searcher) scoreCached(numbers ...uint64) error {
	matches, err := x.cached.Matches(x.ctx, numbers)
	for i := 0; err == nil && i < len(matches); i++ {
		_, err = x.scoreMatch(matches[i])
	}
	return err
}

// fusionScore returns the score by vector that a hybrid search fuses for a hit; ok is false if the hit has no vector.
// In other searches it is the exact score, if that is known.
func (x *searcher) fusionScore(number uint64) (score float64, ok bool, err error) {
	if x.fusionScores == nil {
		score, ok = x.similarities[number]
		return score, ok, nil
	}
	if score, ok := x.fusionScores[number]; ok {
		return score, true, nil
	}
	switch {
	case x.needsAllScores() && x.cached != nil:
		if err = x.scoreCached(number); x.cacheFailed(err) {
			return x.fusionScore(number)
		}
	case x.needsAllScores():
		var v snippet.Vector
		if v, err = x.vectorOf(number); v != nil {
			score, exact := x.scoreStored(v)
			x.remember(number, score, exact)
		}
	default:
		if ok, err = x.hasVector(number); ok {
			x.fusionScores[number] = noScore
		}
	}
	score, ok = x.fusionScores[number]
	return score, ok, err
}

// hasVector reports whether a snippet of the view has a vector.
func (x *searcher) hasVector(number uint64) (bool, error) {
	if x.counts.Embedded >= x.counts.Snippets {
		return true, nil
	}
	if x.cached != nil {
		_, ok := x.cached.Owner(number)
		return ok, nil
	}
	d, err := x.document(number)
	if err != nil || d == nil || d.EmbeddedCount == d.SnippetCount {
		return d != nil, err
	}
	v, err := x.vectorOf(number)
	return v != nil, err
}
