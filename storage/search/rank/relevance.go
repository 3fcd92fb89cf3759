package rank

import (
	"math"

	"github.com/snipdb/snipdb/storage/search/internal/portable"
	"github.com/snipdb/snipdb/storage/search/text"
	"github.com/snipdb/snipdb/storage/snippet"
)

// A hit's score only orders the hits of one search. Its relevance says how well it matches the query, from 0 to 1, and
// doesn't depend on the other hits. The text and the vector each give a relevance on the same scale, where 0.5 is a
// doubtful match, and a hybrid search takes the higher of the two.

// halfRelevantCosine is the cosine that has the relevance 0.5. Most sentence embedding models give unrelated texts a
// cosine of up to about 0.3, and a question and its answer one of 0.5 or more. The baseline rescales other models.
const halfRelevantCosine = 0.4

// VectorRelevance returns the relevance of a hit from the cosine of its vector and the query's. It is an S-curve from 0
// at the baseline (snippet.Search.BaselineCosine) to 1 for parallel vectors.
func VectorRelevance(cosine, baseline float64) float64 {
	return sCurve(cosine, baseline, halfRelevantCosine)
}

// halfRelevantWithoutNames is halfRelevantCosine for a query that was embedded without the speakers' names. Its answer
// still has a name, which lowers the cosine.
const halfRelevantWithoutNames = 0.35

// CosineRelevance is VectorRelevance for the vector of a search.
func CosineRelevance(q *snippet.Search, cosine float64) float64 {
	if q.VectorWithoutNames {
		return sCurve(cosine, q.BaselineCosine, halfRelevantWithoutNames)
	}
	return VectorRelevance(cosine, q.BaselineCosine)
}

// sCurve rescales a cosine so that the baseline is 0, and maps it to 0 to 1, with the value 0.5 at half.
func sCurve(cosine, baseline, half float64) float64 {
	cosine = min(max((cosine-baseline)/(1-baseline), 0), 1)
	near := cosine / half
	far := (1 - cosine) / (1 - half)
	return near * near / (float64(near*near) + float64(far*far))
}

// The highest relevance of a hit that a name makes seem more relevant than it may be.
const (
	// MixUpRelevance caps the relevance of a hit that has a similar name in place of a name in the query, such as
	// Kirsten for Kristen. The cap is low enough for the hit to count as weak.
	MixUpRelevance = 0.45
	// CorrectedNameRelevance is for a hit that may be related, but is no good match. The query's name was corrected to
	// the hit's, or may be another form of it; or a name is all that the two share.
	CorrectedNameRelevance = 0.6
)

// shortQueryWords is the length of a query, in rare words, that a good hit is expected to contain in full.
const shortQueryWords = 3

// TextRelevance returns the relevance of a hit from its BM25 score. highest is the upper bound of BM25 for the query,
// and snippets is the number of searched snippets.
//
// It is an S-curve of the share of the query that the hit contains, with each word weighted by its IDF: 0.5 for half of
// the query, and 0.89 for all of it. No text has all words of a long query, so beyond shortQueryWords the expected
// score grows only with the square root of the query's weight.
func TextRelevance(score, highest float64, snippets int64) float64 {
	if score <= 0 || highest <= 0 {
		return 0
	}
	whole := highest / text.Saturation // the score of a text of average length that has each word once
	expected := min(whole, math.Sqrt(whole*shortQueryWords*highestIDF(snippets)))
	x := 2 * score / expected
	odds := float64(x * x * x)
	return odds / (1 + odds)
}

// DatedRelevance is TextRelevance for a query with a date. ofDate is the part of highest that the date's words account
// for. They are replaced by one rare word, which a hit matches in full if it was created in that period, and in part
// if it was created near it.
func DatedRelevance(score, highest, ofDate float64, snippets int64, period snippet.Period, createdMs int64) float64 {
	word := highestIDF(snippets)
	score += float64(word * nearness(period, createdMs))
	return TextRelevance(score, highest-ofDate+float64(word*text.Saturation), snippets)
}

// highestIDF is about the IDF of a word that no snippet has, given the number of snippets.
func highestIDF(snippets int64) float64 { return portable.Log(1 + 2*float64(max(snippets, 1))) }

// distance returns a function that converts a similarity by the collection's metric to a distance from the query's
// vector. If all vectors have the same length, that is the cosine distance with each metric.
func (r *Ranking) distance() func(similarity float64) float64 {
	if r.Metric == snippet.Cosine {
		return func(cosine float64) float64 { return 1 - cosine }
	}
	var square float64
	for i := range r.Search.Vector.Dimension() {
		x := float64(r.Search.Vector.At(i))
		square += float64(x * x)
	}
	if r.Metric == snippet.Euclidean {
		return func(similarity float64) float64 { return similarity * similarity / (2 * square) }
	}
	return func(product float64) float64 { return 1 - product/square }
}

// relevant returns those hits of a list that reach the search's MinRelevance. It may stop when it has want of them, but
// never between two hits with equal scores; then all is false.
func (r *Ranking) relevant(hits []Scored, want int) (kept []Scored, all bool, err error) {
	if r.Search.MinRelevance == 0 {
		return hits, true, nil
	}
	for i, hit := range hits {
		if len(kept) >= want && i > 0 && hit.Score != hits[i-1].Score {
			return kept, false, nil
		}
		relevant, err := r.isRelevant(hit)
		if err != nil {
			return nil, false, err
		}
		if relevant {
			kept = append(kept, hit)
		}
	}
	return kept, true, nil
}

// isRelevant reports whether a hit reaches the search's MinRelevance.
func (r *Ranking) isRelevant(hit Scored) (bool, error) {
	if r.Search.MinRelevance == 0 {
		return true, nil
	}
	if verdict, known := r.verdicts[hit.Number]; known {
		return verdict, nil
	}
	relevance, err := r.Relevance(hit)
	if err != nil {
		return false, err
	}
	if r.verdicts == nil {
		r.verdicts = map[uint64]bool{}
	}
	verdict := relevance >= r.Search.MinRelevance
	r.verdicts[hit.Number] = verdict
	return verdict, nil
}

// exhausted reports whether a longer list of one side would add no hit that reaches MinRelevance: the list has all
// hits, or its last hit is below that limit.
func (r *Ranking) exhausted(list []Scored, all bool) (bool, error) {
	if all || r.Search.MinRelevance == 0 || len(list) == 0 {
		return all, nil
	}
	relevance, err := r.Relevance(list[len(list)-1])
	if err != nil {
		return false, err
	}
	// A hit that is capped for its name says nothing about those after it.
	capped := relevance == MixUpRelevance || relevance == CorrectedNameRelevance
	return relevance < r.Search.MinRelevance && !capped, nil
}

// exhaustedInPeriod is exhausted for the hits by text from the period of the query's dates, which reach MinRelevance
// with a lower score than others (DatedRelevance). found and all are the results of Source.Within for depth.
func (r *Ranking) exhaustedInPeriod(found []Scored, all bool, depth int) (bool, error) {
	if all || len(found) < depth {
		return true, nil
	}
	anyRelevant := false
	// The hits by text come last. If some of these are by vector, there are no more by text anyway.
	for i := len(found) - depth; i < len(found); i++ {
		below, err := r.exhausted(found[:i+1], false)
		if err != nil {
			return false, err
		}
		if !below {
			anyRelevant = true
			continue
		}
		// This hit is below the limit even with the full credit for the date, so all later ones are too.
		if dated, err := r.isDatedByCreation(found[i]); err != nil || dated {
			return true, err
		}
	}
	return !anyRelevant, nil
}

// isDatedByCreation reports whether the relevance of a hit counts the query's date in full. It doesn't if the hit was
// only renewed in that period, or if it names the date, whose words then count instead.
func (r *Ranking) isDatedByCreation(hit Scored) (bool, error) {
	traits, err := r.Traits(hit)
	if err != nil {
		return false, err
	}
	createdMs, err := r.Created(hit)
	return traits&AboutDate == 0 && r.Search.Around.Has(createdMs), err
}
