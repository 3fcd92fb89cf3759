package textindex

import (
	"context"
	"iter"

	"github.com/snipdb/snipdb/storage/search/text"
	"github.com/snipdb/snipdb/storage/snippet"
)

// A lookup in the segments costs more as a collection grows: there are more segments, their chunks are longer, and
// fewer chunks are cached. So a search within tiny owners of a large collection reads the owners' texts and builds a
// temporary index. The cost of that index doesn't depend on the size of the collection, and the search must read many
// of the texts for its hits anyway.

// The searched owners are tiny if their total number of tokens, multiplied by snippetsPerTinyToken, is less than the
// number of snippets in the collection. The other limits keep the indexing to a few milliseconds.
const (
	snippetsPerTinyToken = 512
	tinyOwnerTokens      = 1 << 13
	tinyOwnerSnippets    = 1 << 8
	tinyIndexBytes       = 1 << 20
)

func (s *Search) tiny() bool {
	maxTokens := min(int64(s.coll.Snippets/snippetsPerTinyToken), tinyOwnerTokens)
	return s.tokens < maxTokens && s.Snippets <= tinyOwnerSnippets
}

// OwnerReader reads the texts of owners. It is optional for the Reader of a search.
type OwnerReader interface {
	// OwnedTexts yields the texts of an owner, in order. It uses point reads, so it is too slow for a large owner.
	OwnedTexts(ctx context.Context, coll uint32, o snippet.Owner, failed *error) iter.Seq[*Text]
}

// IndexTinyOwners indexes the texts of the searched owners, if these owners are tiny. It then makes whole, the result
// of Text, use the new indexes instead of the segments and deltas. It is separate from Text so that a search that
// starts over, or looks up no word, doesn't pay for the indexing. Only the first call does anything.
func (s *Search) IndexTinyOwners(ctx context.Context, whole *text.Index) {
	if s.partsChosen {
		return
	}
	s.partsChosen = true
	if !s.tiny() || s.texts == nil || !s.mayUseOwnerIndexes() {
		return
	}
	var indexes []*text.OwnerIndex
	for _, o := range s.Known {
		index, err := readOwnerIndex(ctx, s.texts, s.x, o, tinyIndexBytes)
		// Fall back to the segments. They give the same result, and the search may never need an unreadable text.
		if index == nil || err != nil {
			return
		}
		indexes = append(indexes, index)
	}
	s.useOwnerIndexes(whole, indexes)
}
