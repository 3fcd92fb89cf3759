package search

import (
	"cmp"
	"strings"

	"github.com/snipdb/snipdb/storage/search/rank"
	"github.com/snipdb/snipdb/storage/search/text"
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
	similarName := x.names().typed.MayBeMixedUpIn(content)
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
	if onlyName && !sharesDate && x.names().question.SharesOnlyName(d.Title+"\n"+content) {
		relevance = min(relevance, rank.CorrectedNameRelevance)
	}
	return relevance, nil
}

// queryNames is what the rules about names need of a query. It is derived once for all hits, because a query can be
// long.
type queryNames struct {
	// typed are the names in the query as it was typed, and corrected those after the correction of typos.
	typed, corrected text.Names
	// question is the corrected query without the white space around it, which must not count as its length.
	question text.NameQuery
}

// names returns the queryNames of the search.
func (x *searcher) names() *queryNames {
	if x.queryNames != nil {
		return x.queryNames
	}
	analyzer := string(x.coll.Analyzer)
	wanted := rank.Wanted(x.q, x.q.Text)
	corrected := rank.Wanted(x.q, cmp.Or(x.parsed, x.q.Text))
	typed := text.NamesIn(analyzer, wanted)
	x.queryNames = &queryNames{typed: typed, corrected: typed, question: text.NewNameQuery(strings.TrimSpace(corrected))}
	if corrected != wanted {
		x.queryNames.corrected = text.NamesIn(analyzer, corrected)
	}
	return x.queryNames
}

// capForSimilarName returns the upper limit for the relevance of a text. The limit is 1 unless the text may have a
// similar name in place of a name in the query, such as Kirsten for Kristen.
func (x *searcher) capForSimilarName(content string) float64 {
	if !x.names().typed.MayBeMixedUpIn(content) {
		return 1
	}
	mayBeForm := !x.names().typed.MixedUpIn(content)
	// If typo correction has turned the query's name into the hit's, the user may have meant this hit.
	corrected := !x.names().corrected.MixedUpIn(content)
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
	return x.names().question.MayShareOnlyName(content)
}
