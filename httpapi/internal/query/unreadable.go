package query

import (
	"fmt"
	"slices"

	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// suspectRelevance is a relevance that the vector of an unreadable text doesn't reach by chance.
const suspectRelevance = 0.3

// searchWordsInstead changes a search whose text the model can't read, and returns the warning.
func searchWordsInstead(coll *snippet.Collection, q *snippet.Search) (warning string) {
	cause := fmt.Sprintf("the query is mostly unknown tokens for the model of the embedder %q; "+
		"another language needs a multilingual model", coll.Embedder)
	switch {
	case coll.Analyzer == snippet.AnalyzerNone:
		// There are no words to search. The embedder has made a vector that is near nothing but the same text.
		return "only the same text can be found: " + cause
	case q.Mode == snippet.ByVector:
		// The client expects no operators, and a similarity in each hit, for which the vector stays.
		q.Syntax = snippet.Plain
	default:
		q.Vector = nil
	}
	q.Mode = snippet.ByText
	return "only the text was searched: " + cause
}

// dropsUnreadable reports whether the collection's model has made the search's vector, and can read the query.
// Otherwise the search carries a warning.
func (p prepared) dropsUnreadable() bool { return p.embedded() && p.warning == "" }

// dropUnreadable removes the hits that the model can't read and that only their vectors have found. Older releases
// stored the model's output for such a text, which for some models is near every query. Storage knows no vocabulary, so
// it can't leave these hits out itself.
func (s *Searcher) dropUnreadable(p prepared, found *snippet.SearchResult) {
	if !p.dropsUnreadable() {
		return
	}
	before := len(found.Hits)
	found.Hits = slices.DeleteFunc(found.Hits, func(h snippet.Hit) bool {
		onlyByVector := h.TextScore == nil
		suspect := h.Relevance != nil && *h.Relevance >= suspectRelevance
		return onlyByVector && suspect && !s.Embedders.CanRead(p.coll.Embedder, textOf(&h, ""))
	})
	if len(found.Hits) < before {
		found.Warn(wire.WarningUnreadableText,
			"texts that are mostly unknown tokens for the model were left out, because their vectors are near "+
				"any query; to replace these: POST …/reembed, or snipctl collection reembed")
	}
}
