package storage

import (
	"context"
	"slices"

	"github.com/snipdb/snipdb/storage/snippet"
)

// FindSnippets calls found for each snippet whose number is in [from, to), and whose title and text match. The
// snippets have no vectors. It suits a scan of a whole collection for a few texts: the others don't fill the block
// cache, and their meta rows aren't read. The text is valid only during the call of match.
func (v *View) FindSnippets(
	ctx context.Context, coll uint32, from, to uint64,
	match func(title string, text []byte) bool, found func(*snippet.Document, *snippet.Snippet),
) error {
	s, err := v.begin()
	if err != nil {
		return err
	}
	defer s.end()
	var metas []*SnippetMeta // those of metasOf
	var metasOf *snippet.Document
	for d, t := range s.texts(ctx, coll, from, to, scanPast, &err) {
		if !match(d.Title, t.content) {
			continue
		}
		index := t.index
		if d.Moved { // the index in the text's row may be outdated
			if metasOf != d {
				all, err := s.snippetMetas(ctx, coll, d, 0, d.SnippetCount)
				if err != nil {
					return err
				}
				metas = all
				metasOf = d
			}
			index = slices.IndexFunc(metas, func(m *SnippetMeta) bool { return m.Number == t.number })
		}
		one, err := readSnippet(s, coll, d, index, false)
		if err != nil {
			return err
		}
		if one == nil || one.Number != t.number {
			return missingSnippet(d, t.index)
		}
		found(d, one)
	}
	return err
}
