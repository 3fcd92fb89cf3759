package query

import (
	"strings"

	"github.com/snipdb/snipdb/storage/search/text"
	"github.com/snipdb/snipdb/storage/snippet"
)

// explainWords adds the matched words to the explanations of the hits. The ranking has only their scores.
func explainWords(coll *snippet.Collection, q *snippet.Search, found *snippet.SearchResult) error {
	if !q.Explain || q.Mode == snippet.ByVector || coll == nil {
		return nil
	}
	analyzer, err := text.New(string(coll.Analyzer))
	if err != nil {
		return err
	}
	var searched strings.Builder
	searched.WriteString(q.Text)
	for _, c := range found.Corrections {
		searched.WriteString(" " + c.To)
	}
	parse := text.ParsePlain
	if q.ParsesOperators() {
		parse = text.Parse
	}
	query := parse(analyzer, searched.String())
	for i := range found.Hits {
		hit := &found.Hits[i]
		if words := &hit.Explanation.Text; words.Score != nil {
			words.Words = text.MatchedWords(analyzer, query, hit.Document.Title+"\n"+hit.Content)
		}
	}
	return nil
}
