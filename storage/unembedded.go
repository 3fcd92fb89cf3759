package storage

import (
	"context"

	"github.com/snipdb/snipdb/storage/snippet"
)

// Unembedded returns the texts without a vector whose numbers are in [from, to).
//
// The state has no list of them, because that would cost a row for every snippet, also in
// collections whose clients send the vectors. The collection's counters tell whether there are
// any. Numbers grow with time, so search the newest first.
func (v *View) Unembedded(ctx context.Context, coll uint32, from, to uint64) ([]snippet.NumberedText, error) {
	return read(v, func(s session) ([]snippet.NumberedText, error) {
		space, err := s.servingSpace(coll)
		if err != nil {
			return nil, err
		}
		return s.unembedded(ctx, coll, space, false, from, to)
	})
}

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
