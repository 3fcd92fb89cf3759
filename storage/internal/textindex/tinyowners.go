package textindex

import (
	"context"
	"iter"

	"github.com/snipdb/snipdb/storage/snippet"
	"github.com/snipdb/snipdb/storage/text"
)

// A lookup in the segments costs more as a collection grows: there are more segments, their chunks are longer, and
// fewer are cached. So a search within tiny owners of a large collection indexes their texts for itself. That costs the
// same in a collection of any size, and its hits need many of these texts anyway.

// Owners are tiny if the collection has more than snippetsPerTinyToken snippets for each of their tokens. The other
// limits keep the indexing to a few milliseconds.
const (
	snippetsPerTinyToken = 512
	tinyOwnerTokens      = 1 << 13
	tinyOwnerSnippets    = 1 << 8
	tinyIndexBytes       = 1 << 20
)

// OwnerReader reads the texts of owners. The Reader of a search may be one.
type OwnerReader interface {
	// OwnedTexts yields the texts of an owner, in order. It takes point reads, so it is only for a small owner.
	OwnedTexts(ctx context.Context, coll uint32, o snippet.Owner, failed *error) iter.Seq[*Text]
}

// IndexTinyOwners replaces the parts of what Text has returned, if the searched owners are tiny. It is apart from Text
// so that a search that starts over, or looks up no word, doesn't pay for it. Only the first call does anything.
func (s *Search) IndexTinyOwners(ctx context.Context, whole *text.Index) {
	if s.partsChosen {
		return
	}
	s.partsChosen = true
	maxTokens := min(int64(s.coll.Snippets/snippetsPerTinyToken), tinyOwnerTokens)
	tiny := s.tokens < maxTokens && s.Snippets <= tinyOwnerSnippets
	if !tiny || s.texts == nil || !s.mayUseOwnerIndexes() {
		return
	}
	var indexes []*text.OwnerIndex
	for _, o := range s.Known {
		index, err := readOwnerIndex(ctx, s.texts, s.x, o, tinyIndexBytes)
		if index == nil || err != nil { // the segments give the same result, and may not need the row that has failed
			return
		}
		indexes = append(indexes, index)
	}
	s.useOwnerIndexes(whole, indexes)
}
