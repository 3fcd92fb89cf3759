package search

import (
	"github.com/snipdb/snipdb/storage/rank"
	"github.com/snipdb/snipdb/storage/text"
)

// relevance returns the relevance of a hit: how well it matches, but no more than rank.MixUpRelevance if it has a
// similar name in place of one of the query's that wasn't corrected to it.
func (x *searcher) relevance(number uint64) (float64, error) {
	relevance, err := x.matchRelevance(number)
	if err != nil || relevance <= rank.MixUpRelevance {
		return relevance, err
	}
	if x.queryNames == nil {
		x.queryNames = new(text.NamesIn(string(x.coll.Analyzer), x.q.Text))
	}
	if len(*x.queryNames) == 0 {
		return relevance, nil
	}
	content, err := x.content(number)
	if err != nil || !x.queryNames.MixedUpIn(content) {
		return relevance, err
	}
	title, err := x.title(number) // which may have the query's name
	if content = title + "\n" + content; err != nil || !x.queryNames.MixedUpIn(content) {
		return relevance, err
	}
	if x.parsed != "" && !text.NamesIn(string(x.coll.Analyzer), x.parsed).MixedUpIn(content) {
		return min(relevance, rank.CorrectedNameRelevance), nil
	}
	return rank.MixUpRelevance, nil
}
