package search

import (
	"github.com/snipdb/snipdb/storage/search/internal/language"
	"github.com/snipdb/snipdb/storage/search/rank"
	"github.com/snipdb/snipdb/storage/snippet"
)

// stopWordsDiscount lowers the relevance by text if the query has only stop words. A text that has all of them still
// says nothing about what was meant.
const stopWordsDiscount = 0.25

// inexactNameDiscount keeps the relevance by text below that of a good match if only a correction or a plural matches a
// name. Kirsten may not be a typo of Kristen, and then the query's other words match what is said about somebody else.
const inexactNameDiscount = 0.7

// matchRelevance returns the higher of a hit's relevances by text and by vector, as far as the mode uses them.
func (x *searcher) matchRelevance(number uint64) (relevance float64, err error) {
	relevance, err = x.textRelevance(number)
	if err != nil {
		return relevance, err
	}
	if x.q.Mode == snippet.ByText { // its vector, if it has one, only says how similar the hits are
		return relevance, nil
	}
	cosine, ok, err := x.cosine(number)
	if err != nil || !ok {
		return relevance, err
	}
	byVector := rank.CosineRelevance(x.q, cosine)
	if x.q.HasTwoVectors() {
		byVector, err = x.factRelevance(number, byVector)
	}
	return max(relevance, byVector), err
}

// textRelevance returns the relevance of a hit by text, or 0 if it has none of the words.
func (x *searcher) textRelevance(number uint64) (float64, error) {
	score, ok := x.textScores.of(number)
	if !ok {
		return 0, nil
	}
	snippets := int64(x.index.Snippets)
	// In a sharded search, the score comes from the statistics of all shards, so it is judged by these too.
	if x.index.Global != nil {
		snippets = int64(x.index.Global.Snippets)
	}
	relevance := rank.TextRelevance(score, x.index.Expected, snippets)
	// A hit from the day that the query names rarely has the words of that date, so its time of creation counts instead.
	if x.understanding.DateWords != "" {
		hit := rank.Scored{Number: number}
		traits, err := x.traitsOf(hit)
		if err != nil {
			return 0, err
		}
		d, err := x.documentOf(hit)
		if err != nil {
			return 0, err
		}
		namesDate := traits&rank.AboutDate != 0
		timeMs := d.CreatedMs
		if namesDate {
			timeMs = *x.understanding.Around.Since
		}
		// If the hit names the date, its text score already includes the date's words, so the date isn't counted again.
		// The exception is a relative date such as "yesterday", which the hit names in other words than the query.
		if !namesDate || language.IsRelativeDate(x.understanding.DateWords) {
			relevance = rank.DatedRelevance(score, x.index.Expected, x.index.ExpectedOfDate, snippets,
				x.understanding.Around, timeMs)
		}
	}
	if x.textQuery.OnlyStopWords() {
		relevance *= stopWordsDiscount
	}
	if x.index.InexactName {
		relevance *= inexactNameDiscount
	}
	return relevance, nil
}

// cosine returns the cosine of a snippet's vector and the query's, whatever the collection's metric; ok is false if the
// snippet has no vector.
func (x *searcher) cosine(number uint64) (cosine float64, ok bool, err error) {
	if x.query == nil || x.coll.Metric == snippet.Cosine {
		return x.similarity(number)
	}
	// With another metric the similarity isn't a cosine, so the stored vector is needed.
	v, err := x.vectorOf(number)
	if err != nil || v == nil {
		return 0, false, err
	}
	return x.q.Vector.Cosine(v), true, nil
}
