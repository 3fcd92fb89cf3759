package storage

import (
	"context"
	"math"
	"testing"

	"github.com/snipdb/snipdb/storage/snippet"
)

// A hybrid search finds what only one side knows. Each note has the cosine of its vector and the query's, or NaN if it
// has no vector yet.
func TestHybridSearchFollowsTheSideThatKnows(t *testing.T) {
	type note struct {
		text   string
		cosine float64
	}
	for _, test := range []struct {
		what, query string
		notes       []note
	}{
		{"a note just written, by its only rare word", "where is the zylinder key?", []note{
			{"Zylinder: second drawer", math.NaN()},
			{"The key to the bike is on the hook", 0.5},
			{"Where the key to the attic is: under the mat", 0.45},
			{"The car key has a new battery", 0.3},
			{"The drawer is stuck", 0.1},
		}},
		{"a query whose only telling word is in no note", "when is the departure?", []note{
			{"Our train leaves at nine", 0.5},
			{"When the kettle whistles, the water is hot", 0.15},
			{"Coffee: third shelf", 0.05},
			{"Batteries for a torch", 0.1},
			{"Tea and milk", 0.1},
		}},
	} {
		db := openDB(t, t.TempDir(), small())
		commit(t, db, func(b *Batch) {
			c := newCollection(t, b, "c")
			c.Dimension = 2
			for _, n := range test.notes {
				c.LastOrdinal++
				d := &snippet.Document{ID: n.text, Ordinal: c.LastOrdinal, SnippetCount: 1}
				s := &snippet.Snippet{
					Number:      c.NextSnippet,
					Content:     n.text,
					ContentHash: snippet.HashContent(n.text),
					Revision:    c.LastOrdinal,
				}
				if !math.IsNaN(n.cosine) {
					s.Embedded, s.Model, d.EmbeddedCount = true, "m", 1
					s.Vector = snippet.VectorOf([]float32{float32(n.cosine), float32(math.Sqrt(1 - n.cosine*n.cosine))})
				}
				c.NextSnippet++
				must(t, b.PutSnippet(c.ID, d, s, true))
				must(t, b.PutDocument(c.ID, d, nil))
			}
			must(t, b.PutCollection(c))
		})
		q := snippet.Search{Mode: "hybrid", Text: test.query, Vector: snippet.VectorOf([]float32{1, 0})}
		must(t, q.Normalize())
		r, _, err := db.search(context.Background(), "c", &q)
		must(t, err)
		if got := r.Hits[0].Document.ID; got != test.notes[0].text {
			t.Errorf("%s: the first hit is %q, want %q", test.what, got, test.notes[0].text)
		}
	}
}
