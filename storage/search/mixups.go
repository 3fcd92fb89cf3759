package search

import (
	"github.com/snipdb/snipdb/storage/rank"
	"github.com/snipdb/snipdb/storage/text"
)

// relevance returns the relevance of a hit. That is how well it matches, but capped if the hit has a similar name in
// place of one of the query's, such as Kirsten for Kristen: models hardly tell such names apart.
func (x *searcher) relevance(number uint64) (float64, error) {
	relevance, err := x.matchRelevance(number)
	if err != nil || relevance <= rank.MixUpRelevance {
		return relevance, err // no cap would lower it, so the text needn't be read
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
	// It isn't a mix-up if the title has the query's name. The title costs another read, so it is checked second.
	title, err := x.title(number)
	if err != nil {
		return relevance, err
	}
	content = title + "\n" + content
	if !x.queryNames.MixedUpIn(content) {
		return relevance, nil
	}
	// If typo correction has turned the query's name into the hit's, the user may have meant this hit.
	if x.parsed != "" && !text.NamesIn(string(x.coll.Analyzer), x.parsed).MixedUpIn(content) {
		return min(relevance, rank.CorrectedNameRelevance), nil
	}
	return rank.MixUpRelevance, nil
}
