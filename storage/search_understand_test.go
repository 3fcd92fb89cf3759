package storage

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/storage/rank"
	"github.com/snipdb/snipdb/storage/snippet"
)

// storeTalks gives a store those of 150 documents that it keeps: conversations and facts, one for each day of 1970.
func storeTalks(t *testing.T, keeps func(doc int) bool) *Store {
	t.Helper()
	o := small()
	o.SegmentSnippets = 50
	st := openStore(t, t.TempDir(), o)
	db, release := st.DB()
	defer release()
	commit(t, db, func(b *Batch) {
		c := newCollection(t, b, "c")
		c.Dimension = 64
		for doc := range 150 {
			if !keeps(doc) {
				continue
			}
			r := rand.New(rand.NewPCG(uint64(doc), 2))
			c.LastOrdinal++
			d := &snippet.Document{ID: fmt.Sprintf("n%03d", doc), Ordinal: c.LastOrdinal, CreatedMs: int64(doc) * dayMs,
				SnippetCount: 1, Metadata: json.RawMessage(`{"kind":"fact"}`)}
			beginnings := []string{"Ana has", "Bo has", "Note: on 3 March", "Hobby: Ana likes"}
			if doc%4 > 0 {
				d.SnippetCount, d.Metadata = 6, json.RawMessage(`{"kind":"chat"}`)
				beginnings = []string{"Ana: I like", "Ana: my", "Bo: Ana, you like", "Bo: It is"}
			}
			for i := range d.SnippetCount {
				content := beginnings[r.IntN(len(beginnings))]
				for range 1 + r.IntN(8) {
					content += " " + strings.Fields("dog cat soup rice Lisbon sister job train")[r.IntN(8)]
				}
				s := &snippet.Snippet{Index: i, Number: c.NextSnippet, Content: content,
					ContentHash: snippet.HashContent(content), Revision: c.LastOrdinal}
				if r.IntN(8) > 0 {
					s.Embedded, s.Model, s.Vector = true, "m", noteVector(r, c.Dimension)
					d.EmbeddedCount++
				}
				c.NextSnippet++
				must(t, b.PutSnippet(c.ID, d, s, true))
			}
			must(t, b.PutDocument(c.ID, d, nil))
		}
		must(t, b.PutCollection(c))
	})
	return st
}

func TestSeveralDatabasesUnderstandWhatOneDoes(t *testing.T) {
	one := storeTalks(t, func(int) bool { return true })
	stores := []*Store{
		storeTalks(t, func(doc int) bool { return doc%4 == 0 }), // has no turns
		storeTalks(t, func(doc int) bool { return doc%4 > 0 && doc < 40 }),
		storeTalks(t, func(doc int) bool { return doc%4 > 0 && doc >= 40 }),
	}
	r := rand.New(rand.NewPCG(47, 1))
	pick := func(list ...string) string { return list[r.IntN(len(list))] }
	for range 120 {
		who, when := pick("Ana", "Bo", "Ana and Bo", "Cy"), pick("", " in March", " on 3 March 1970")
		q := snippet.Search{
			Text: fmt.Sprintf("Which %s did %s like%s?", pick("dog", "soup or rice", "boat"), who, when), Understand: true,
			Vector: noteVector(r, 64), Mode: snippet.Mode(pick("text", "hybrid", "hybrid", "hybrid")),
			Fusion: snippet.Fusion(pick("relative", "relative", "rrf", "dbsf")),
			Limit:  1 + r.IntN(30), Offset: r.IntN(3) * r.IntN(150), OneADocument: r.IntN(4) == 0,
		}
		if q.VectorWithoutNames = r.IntN(3) > 0; q.VectorWithoutNames && r.IntN(3) > 0 {
			q.WholeVector = noteVector(r, 64)
		}
		kind := pick("", "", "", "fact", "chat")
		if kind != "" {
			var err error
			q.Filter, err = snippet.ParseFilter("filter", []byte(`{"kind":"`+kind+`"}`))
			must(t, err)
		}
		if r.IntN(4) == 0 {
			q.MinRelevance = r.Float64()
		}
		must(t, q.Normalize())
		want, _, err := one.Search(t.Context(), "c", &q)
		must(t, err)
		if u := want.Understood; (len(u.Speakers) > 0) != (who != "Cy" && kind != "fact") || u.Around.Bounded() != (when != "") {
			t.Errorf("%q among the kind %q: understood %+v", q.Text, kind, u)
		}
		parts := make([]rank.Shard, len(stores))
		for i, st := range stores {
			part, err := st.Part(t.Context(), "c", &q)
			must(t, err)
			defer part.Close()
			parts[i] = part
		}
		got, err := rank.ScatterGather(t.Context(), &q, snippet.Cosine, parts, nil)
		must(t, err)
		if a, b := shownOf(t, got), shownOf(t, want); a != b {
			q.Vector, q.WholeVector = nil, q.WholeVector[:min(len(q.WholeVector), 1)]
			t.Fatalf("%+v\nseveral: %s\none:     %s", q, a, b)
		}
	}
}

// Most texts begin with a capital letter, so the first question is whether there are any turns. It needs no filter.
func TestAFilterAmongTurnsNeedsNoSecondVector(t *testing.T) {
	st := storeTalks(t, func(doc int) bool { return doc%4 > 0 })
	q := snippet.Search{Text: "Which dog did Ana like?", Understand: true, CreatedSince: new(int64(100 * dayMs))}
	must(t, q.Normalize())
	got, _, err := st.Search(t.Context(), "c", &q)
	must(t, err)
	if !got.Understood.OnlyTurns {
		t.Errorf("understood %+v", got.Understood)
	}
}
