package storage

import (
	"context"

	"github.com/snipdb/snipdb/storage/snippet"
)

// unembedded returns the texts that have no vector in a space. A document's EmbeddedCount usually shows that all or
// none of its snippets have vectors, which saves looking them up. countsLag means that EmbeddedCount is unreliable for
// this space, so every vector is looked up.
func (s session) unembedded(
	ctx context.Context, coll, space uint32, countsLag bool, from, to uint64,
) (list []snippet.NumberedText, err error) {
	for d, t := range s.texts(ctx, coll, from, to, 0, &err) {
		if !countsLag && d.EmbeddedCount == d.SnippetCount {
			continue
		}
		if countsLag || d.EmbeddedCount > 0 {
			vector, err := s.get(cfVectors, appendVectorKey(s.key(), space, d.Owner, t.number))
			if err != nil {
				return nil, err
			}
			if vector != nil {
				continue
			}
		}
		list = append(list, snippet.NumberedText{
			Number: t.number, Document: d.ID, Owner: d.Owner, Title: d.Title, Content: string(t.content),
		})
	}
	return list, err
}
