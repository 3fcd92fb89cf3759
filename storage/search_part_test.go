package storage

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/storage/search/rank"
	"github.com/snipdb/snipdb/storage/snippet"
	"github.com/snipdb/snipdb/storage/testenv"
)

// storeNotes gives a store some of the notes, each with up to three snippets.
func storeNotes(t *testing.T, notes []int) *Store { return storeNotesWith(t, 4, notes) }

// noteVector returns a vector that has some dimension, and is nearer to some such vectors than to others.
func noteVector(r *rand.Rand, dim int) snippet.Vector {
	values := make([]float32, dim)
	for i := range values {
		if values[i] = r.Float32() - .5; i >= 4 {
			values[i] /= 4
		}
	}
	values[3] += .5
	return snippet.VectorOf(values).Normalize()
}

// storeNotesWith is storeNotes with vectors of some dimension.
func storeNotesWith(t *testing.T, dim int, notes []int) *Store {
	t.Helper()
	o := small()
	o.SegmentSnippets = 50
	st := openStore(t, t.TempDir(), o)
	db, release := st.DB()
	defer release()
	commit(t, db, func(b *Batch) {
		c := newCollection(t, b, "c")
		c.Dimension = dim
		for _, note := range notes {
			r := rand.New(rand.NewPCG(uint64(note), 1))
			word := func() string {
				words := strings.Fields("quorum leader election log café cafe voter snapshot term index entry commit")
				return words[int(12*math.Pow(r.Float64(), 2))]
			}
			c.LastOrdinal++
			d := &snippet.Document{
				ID: fmt.Sprintf("n%03d", note), Ordinal: c.LastOrdinal, Title: word(), SnippetCount: 1 + r.IntN(3),
				CreatedMs: int64(note*37%400) * dayMs,
			}
			if note%7 == 0 {
				d.RenewedMs = d.CreatedMs + int64(note)*dayMs
			}
			d.Metadata = json.RawMessage(fmt.Sprintf(`{"kind":%d}`, note%5))
			for i := range d.SnippetCount {
				content := word()
				for range r.IntN(12) {
					content += " " + word()
				}
				s := &snippet.Snippet{Index: i, Number: c.NextSnippet, Content: content, ContentHash: snippet.HashContent(content),
					Revision: c.LastOrdinal}
				if r.IntN(5) > 0 {
					s.Embedded, s.Model = true, "m"
					s.Vector = noteVector(r, dim)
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

func TestASearchInSeveralDatabasesIsThatInOne(t *testing.T) {
	testenv.Long(t)
	t.Run("exact fusion scores", func(t *testing.T) { compareSeveralWithOne(t, 4) })
	t.Run("quantized fusion scores", func(t *testing.T) { compareSeveralWithOne(t, 64) })
}

func compareSeveralWithOne(t *testing.T, dim int) {
	var all []int
	split := make([][]int, 3)
	for note := range 400 {
		all = append(all, note)
		if note%7 > 0 { // one part is larger than the others
			split[note%7/3] = append(split[note%7/3], note)
		} else {
			split[2] = append(split[2], note)
		}
	}
	one := storeNotesWith(t, dim, all)
	stores := make([]*Store, len(split))
	for i, notes := range split {
		stores[i] = storeNotesWith(t, dim, notes)
	}
	r := rand.New(rand.NewPCG(27, 1))
	pick := func(list ...string) string { return list[r.IntN(len(list))] }
	for range 200 {
		q := snippet.Search{
			Text: pick("quorum", "leader election", `"leader election"`, "caf*", "café", "cafè log", "+term -index",
				"commit entry voter", "nothing", "the snapshot of a term", "log -quorum", "voter +cafè -leader"),
			Vector:       noteVector(r, dim),
			Mode:         snippet.Mode(pick("text", "vector", "hybrid")),
			Fusion:       snippet.Fusion(pick("relative", "rrf", "dbsf")),
			Limit:        1 + r.IntN(30),
			Offset:       r.IntN(3) * r.IntN(100),
			OneADocument: r.IntN(4) == 0,
			Highlight:    true,
		}
		if r.IntN(4) == 0 {
			f, err := snippet.ParseFilter("filter", []byte(pick(`{"kind":3}`, `{"kind":{"$ne":1}}`, `{"missing":1}`)))
			must(t, err)
			q.Filter = f
		}
		if r.IntN(4) == 0 {
			q.MinSimilarity = new(r.Float64())
		}
		if r.IntN(4) == 0 {
			q.Diversity = r.Float64()
		}
		if r.IntN(4) == 0 {
			q.MinRelevance = r.Float64()
		}
		preferTime(r, &q)
		must(t, q.Normalize())
		want, _, err := one.Search(context.Background(), "c", &q)
		must(t, err)
		if q.MinSimilarity == nil { // with one, all hits are compared
			compared := q
			compared.MinSimilarity = new(-1.0)
			all, _, err := one.Search(context.Background(), "c", &compared)
			must(t, err)
			if a, b := shownOf(t, want), shownOf(t, all); a != b {
				t.Fatalf("%+v\nsome compared: %s\nall compared:  %s", q, a, b)
			}
		}
		parts := make([]rank.Shard, len(stores))
		for i, st := range stores {
			part, err := st.Part(context.Background(), "c", &q)
			must(t, err)
			defer part.Close()
			parts[i] = part
		}
		got, err := rank.ScatterGather(context.Background(), &q, snippet.Cosine, parts, nil)
		must(t, err)
		if a, b := shownOf(t, got), shownOf(t, want); a != b {
			t.Fatalf("%+v\nseveral: %s\none:     %s", q, a, b)
		}
	}
}

// shownOf returns what people see of a result. Ordinals and revisions belong to a database.
func shownOf(t *testing.T, r *snippet.SearchResult) string {
	t.Helper()
	r.Hits = append([]snippet.Hit{}, r.Hits...)
	for i := range r.Hits {
		d := &r.Hits[i].Document
		r.Hits[i].Document = snippet.Document{ID: d.ID, Title: d.Title, Metadata: d.Metadata}
	}
	text, err := json.Marshal(r)
	must(t, err)
	return string(text)
}

// A search over several databases counts words and ranks texts in the same state of each, also if that changes
// meanwhile, and if a snapshot replaces the database.
func TestAPartStaysInItsState(t *testing.T) {
	st := storeNotes(t, []int{1, 2, 3, 4, 5, 6, 7, 8})
	q := &snippet.Search{Text: "quorum leader election log voter", Mode: snippet.ByText, Limit: 40}
	must(t, q.Normalize())
	want, _, err := st.Search(context.Background(), "c", q)
	must(t, err)
	part, err := st.Part(context.Background(), "c", q)
	must(t, err)
	defer part.Close()
	replaced := false
	parts := []rank.Shard{&changingPart{part, func() error {
		replaced = true
		return install(st, scratchOf(t, st, "new", Position{Index: 1000, Term: 1}))
	}}}
	got, err := rank.ScatterGather(context.Background(), q, snippet.Cosine, parts, func() (bool, error) {
		db, release := st.DB()
		defer release()
		commit(t, db, func(b *Batch) {
			c, err := b.Collection("c")
			must(t, err)
			must(t, b.DeleteCollection(c))
		})
		return false, nil
	})
	must(t, err)
	if a, b := shownOf(t, got), shownOf(t, want); a != b || len(want.Hits) < 5 || !replaced {
		t.Errorf("replaced: %v\ngot  %s\nwant %s", replaced, a, b)
	}
}

// changingPart changes the database before it lists hits.
type changingPart struct {
	*Part
	change func() error
}

func (p *changingPart) List(
	ctx context.Context, all *rank.Counts, match, near int, created snippet.Period,
) (*rank.Candidates, error) {
	if err := p.change(); err != nil {
		return nil, err
	}
	return p.Part.List(ctx, all, match, near, created)
}

// A document was deleted in one database, and its id given to another document elsewhere, between the states of both.
func TestASearchShowsOneDocumentOfAnID(t *testing.T) {
	var notes [2][]int
	for note := range 60 {
		notes[note%2] = append(notes[note%2], note)
	}
	twice := []int{1, 7, 13}
	stores := []*Store{storeNotes(t, append(notes[0], twice...)), storeNotes(t, notes[1])}
	db, release := stores[1].DB()
	defer release()
	commit(t, db, func(b *Batch) {
		c, err := b.Collection("c")
		must(t, err)
		for _, note := range twice {
			d, err := b.Document(c.ID, fmt.Sprintf("n%03d", note))
			must(t, err)
			before := *d
			d.UpdatedMs = 2
			must(t, b.PutDocument(c.ID, d, &before))
		}
	})
	for _, mode := range []snippet.Mode{snippet.ByText, snippet.ByVector, snippet.Hybrid} {
		for _, limit := range []int{5, 10, 40} {
			q := &snippet.Search{
				Mode:         mode,
				Text:         "quorum leader election log café voter",
				Vector:       snippet.VectorOf([]float32{.1, .2, -.1, .5}),
				Limit:        limit,
				OneADocument: limit == 10,
			}
			must(t, q.Normalize())
			parts := make([]rank.Shard, len(stores))
			for i, st := range stores {
				part, err := st.Part(context.Background(), "c", q)
				must(t, err)
				defer part.Close()
				parts[i] = part
			}
			got, err := rank.ScatterGather(context.Background(), q, snippet.Cosine, parts, nil)
			must(t, err)
			for _, hit := range got.Hits {
				d := hit.Document
				if d.UpdatedMs == 0 && slices.Contains([]string{"n001", "n007", "n013"}, d.ID) {
					t.Errorf("%s, %d hits: %s is a deleted document", mode, limit, d.ID)
				}
			}
			if len(got.Hits) != limit {
				t.Errorf("%s: %d hits, want %d", mode, len(got.Hits), limit)
			}
		}
	}
}
