package storage

import (
	"context"
	"fmt"
	"testing"

	"github.com/snipdb/snipdb/storage/search/rank"
	"github.com/snipdb/snipdb/storage/snippet"
)

// countingPart notes how many hits it was asked for.
type countingPart struct {
	*Part
	most int
}

func (p *countingPart) List(
	ctx context.Context, all *rank.Counts, match, near int, created snippet.Period,
) (*rank.Candidates, error) {
	p.most = max(p.most, match, near)
	return p.Part.List(ctx, all, match, near, created)
}

// So many hits have equal scores that they stay sorted by age. Their ids are in the other order.
func TestPagesOfVeryManyTiedHitsInSeveralDatabases(t *testing.T) {
	stores := make([]*Store, 2)
	for i := range stores {
		stores[i] = openStore(t, t.TempDir(), small())
		db, release := stores[i].DB()
		defer release()
		commit(t, db, func(b *Batch) {
			c := newCollection(t, b, "c")
			for range rank.MaxTied + 200 {
				c.LastOrdinal++
				id := fmt.Sprintf("%04d-%d", 9999-c.LastOrdinal, i)
				d := &snippet.Document{ID: id, Ordinal: c.LastOrdinal, SnippetCount: 1}
				s := &snippet.Snippet{Number: c.NextSnippet, Content: "quorum"}
				s.ContentHash = snippet.HashContent(s.Content)
				c.NextSnippet++
				must(t, b.PutSnippet(c.ID, d, s, true))
				must(t, b.PutDocument(c.ID, d, nil))
			}
			must(t, b.PutCollection(c))
		})
	}
	seen := map[string]bool{}
	for offset := 0; offset < 100; offset += 10 {
		q := &snippet.Search{Text: "quorum", Mode: snippet.ByText, Limit: 10, Offset: offset}
		must(t, q.Normalize())
		counting, parts := make([]*countingPart, len(stores)), make([]rank.Shard, len(stores))
		for i, st := range stores {
			part, err := st.Part(context.Background(), "c", q)
			must(t, err)
			defer part.Close()
			counting[i] = &countingPart{Part: part}
			parts[i] = counting[i]
		}
		got, err := rank.ScatterGather(context.Background(), q, snippet.Cosine, parts, nil)
		must(t, err)
		for _, hit := range got.Hits {
			if seen[hit.Document.ID] {
				t.Errorf("%s is on two pages", hit.Document.ID)
			}
			seen[hit.Document.ID] = true
		}
		for _, part := range counting {
			if part.most > 2*(offset+10) {
				t.Errorf("for the hits up to %d, a part was asked for %d", offset+10, part.most)
			}
		}
	}
	if len(seen) != 100 {
		t.Errorf("the pages have %d hits, want 100", len(seen))
	}
}
