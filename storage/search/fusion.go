package search

import (
	"math"

	"github.com/snipdb/snipdb/storage/search/rank"
	"github.com/snipdb/snipdb/storage/search/vector"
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

// rankingScore returns the score by which a vector is ranked. The exact score alone decides whether the vector passes
// min_similarity. A search on quantized scores then ranks the vector by its quantized score, but by at least
// min_similarity. Otherwise the coordinator of several shards, which applies that limit again, would drop the hit.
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
	exact = x.query.Similarity(v)
	if x.quantized {
		// Quantize as the cache does, so that the order is the same with and without it.
		score, _ = x.query.Quantized(v)
	}
	return x.rankingScore(score, exact), exact
}

// remember keeps the scores of a stored vector, so that it needn't be read again for the fusion or for its hit.
func (x *searcher) remember(number uint64, score, exact float64) {
	x.similarities[number] = exact
	if x.fusionScores != nil {
		x.fusionScores[number] = score
	}
}

// scoreMatch returns the ranking score of a cached vector. It reads the stored vector if the search ranks by exact
// scores, or if the bounds don't tell whether the vector reaches min_similarity.
func (x *searcher) scoreMatch(m vector.Match) (float64, error) {
	// A search that ranks by quantized scores only compares the exact score with min_similarity. The lower bound can
	// stand in for it, unless that limit lies between the two bounds.
	exact := 2*m.Score - m.Bound
	undecided := exact < x.minSimilarity() && m.Bound >= x.minSimilarity()
	if undecided || !x.quantized {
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
	return x.q.MinSimilarity != nil || // a text hit is dropped if its vector is below the limit
		x.q.Fusion == snippet.DBSF || // it normalizes any score, not only those of the list
		x.q.PrefersTime() || // the boost applies to a hit's closeness by vector
		x.approximated // a text hit may be among the nearest vectors, and missing from their list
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
		err = x.scoreCached(number)
		if x.cacheFailed(err) {
			return x.fusionScore(number) // x.cached is nil by now, so this reads the stored vector
		}
	case x.needsAllScores():
		var v snippet.Vector
		v, err = x.vectorOf(number)
		if v != nil {
			score, exact := x.scoreStored(v)
			x.remember(number, score, exact)
		}
	default:
		// The snippet isn't among the nearest, so its share by vector is 0 whatever its score. But one without a vector
		// gets its share by text instead, so the two must be told apart.
		ok, err = x.hasVector(number)
		if ok {
			x.fusionScores[number] = noScore
		}
	}
	score, ok = x.fusionScores[number]
	return score, ok, err
}

// hasVector reports whether a snippet of the view has a vector.
func (x *searcher) hasVector(number uint64) (bool, error) {
	// Reading the vector is the last resort. The counts, the cache or the document nearly always know.
	countsHold := !x.coll.CountsLag()
	if countsHold && x.counts.Embedded >= x.counts.Snippets {
		return true, nil
	}
	if x.cached != nil {
		_, ok := x.cached.Owner(number)
		return ok, nil
	}
	d, err := x.document(number)
	if err != nil || d == nil {
		return false, err
	}
	if countsHold && d.EmbeddedCount == d.SnippetCount {
		return true, nil
	}
	v, err := x.vectorOf(number)
	return v != nil, err
}
