package query

import (
	"context"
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

// findReadable is find for a search whose vector the collection's model has made. It leaves out the hits that the model
// can't read and that only their vectors have found. Older releases stored the model's output for such a text, which
// for some models is near every query.
//
// Storage knows no vocabulary, so the hits are filtered here. They are read from the first one on, so that pages fit
// together.
func (s *Searcher) findReadable(
	ctx context.Context, r Request, coll *snippet.Collection, q *snippet.Search,
) (Result, error) {
	isSpurious := func(h snippet.Hit) bool {
		onlyByVector := h.TextScore == nil
		suspect := h.Relevance != nil && *h.Relevance >= suspectRelevance
		return onlyByVector && suspect && !s.Embedders.CanRead(coll.Embedder, textOf(&h, ""))
	}
	end := q.Offset + q.Limit
	deeper := *q
	deeper.Offset = 0
	deeper.Limit = end
	for {
		result, err := s.find(ctx, r, &deeper)
		if err != nil || result.Found == nil {
			return result, err
		}
		found := len(result.Found.Hits)
		hits := slices.DeleteFunc(result.Found.Hits, isSpurious)
		mayFindMore := found == deeper.Limit && found < snippet.MaxHits
		if len(hits) < end && mayFindMore {
			// Too few are left to fill the page, so the search is repeated with a higher limit.
			deeper.Limit = min(4*deeper.Limit, snippet.MaxHits)
			continue
		}
		if len(hits) < found {
			result.Found.Warn(wire.WarningUnreadableText,
				"texts that are mostly unknown tokens for the model were left out, because their vectors are near "+
					"any query; to replace these: POST …/reembed, or snipctl collection reembed")
		}
		result.Found.Hits = hits[min(q.Offset, len(hits)):min(end, len(hits))]
		return result, nil
	}
}
