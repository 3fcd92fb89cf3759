package search

import (
	"cmp"

	"github.com/snipdb/snipdb/storage/rank"
	"github.com/snipdb/snipdb/storage/text"
)

// relevance returns the relevance of a hit. That is how well it matches, but capped where a name misleads: a model
// hardly tells similar names apart, and finds any two short texts with the same name alike.
func (x *searcher) relevance(number uint64) (float64, error) {
	relevance, err := x.matchRelevance(number)
	if err != nil || relevance <= rank.MixUpRelevance || x.q.Text == "" {
		return relevance, err // no cap would lower it, so the text needn't be read
	}
	content, err := x.content(number)
	if err != nil {
		return 0, err
	}
	similarName := x.names().MayBeMixedUpIn(content)
	onlyName := relevance > rank.CorrectedNameRelevance && x.mayShareOnlyName(content)
	if !similarName && !onlyName {
		return relevance, nil
	}
	// The title may have the query's name, or more of the query. It costs another read, so it is checked second.
	d, err := x.documentOf(rank.Scored{Number: number})
	if err != nil {
		return 0, err
	}
	if similarName {
		relevance = min(relevance, x.capForSimilarName(d.Title+"\n"+content))
	}
	sharesDate := x.understanding.Around.Bounded() && x.understanding.Around.Has(d.CreatedMs)
	if onlyName && !sharesDate && text.SharesOnlyName(cmp.Or(x.parsed, x.q.Text), d.Title+"\n"+content) {
		relevance = min(relevance, rank.CorrectedNameRelevance)
	}
	return relevance, nil
}

// names returns the names in the query as it was typed.
func (x *searcher) names() text.Names {
	if x.queryNames == nil {
		x.queryNames = new(text.NamesIn(string(x.coll.Analyzer), x.q.Text))
	}
	return *x.queryNames
}

// correctedNames returns the names in the query after the correction of typos.
func (x *searcher) correctedNames() text.Names {
	if x.parsedNames == nil {
		x.parsedNames = new(text.NamesIn(string(x.coll.Analyzer), x.parsed))
	}
	return *x.parsedNames
}

// capForSimilarName returns the upper limit for the relevance of a text. The limit is 1 unless the text may have a
// similar name in place of a name in the query, such as Kirsten for Kristen.
func (x *searcher) capForSimilarName(content string) float64 {
	if !x.names().MayBeMixedUpIn(content) {
		return 1
	}
	mayBeForm := !x.names().MixedUpIn(content)
	// If typo correction has turned the query's name into the hit's, the user may have meant this hit.
	corrected := x.parsed != "" && !x.correctedNames().MixedUpIn(content)
	if mayBeForm || corrected {
		return rank.CorrectedNameRelevance
	}
	return rank.MixUpRelevance
}

// mayShareOnlyName reports whether a name may be all that a snippet has of the query, and what makes it relevant.
func (x *searcher) mayShareOnlyName(content string) bool {
	// A turn is compared with the vector of the query without names, so a name can't inflate its similarity.
	if x.q.VectorWithoutNames && text.IsTurn(content) {
		return false
	}
	return text.MayShareOnlyName(cmp.Or(x.parsed, x.q.Text), content)
}
