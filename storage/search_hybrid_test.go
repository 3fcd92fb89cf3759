package storage

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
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

// The snippets that the operators rule out are the nearest, and more than a hybrid search fuses.
func TestOperatorsHoldForTheHitsByVector(t *testing.T) {
	db := openDB(t, t.TempDir(), small())
	commit(t, db, func(b *Batch) {
		c := newCollection(t, b, "c")
		c.Dimension = 2
		add := func(id, content string, o snippet.Owner, angle float64) {
			c.LastOrdinal++
			d := &snippet.Document{ID: id, Owner: o, Ordinal: c.LastOrdinal, SnippetCount: 1, EmbeddedCount: 1,
				CreatedMs: int64(c.LastOrdinal) * dayMs, Metadata: fmt.Appendf(nil, `{"name":%q}`, id)}
			s := &snippet.Snippet{Number: c.NextSnippet, Content: content, ContentHash: snippet.HashContent(content),
				Revision: c.LastOrdinal, Embedded: true, Model: "m",
				Vector: snippet.VectorOf([]float32{float32(math.Cos(angle)), float32(math.Sin(angle))})}
			c.NextSnippet++
			must(t, b.PutSnippet(c.ID, d, s, true))
			must(t, b.PutDocument(c.ID, d, nil))
		}
		add("waitress", "Waitress is a server for Windows", owner(1), 1)
		add("cookies", "Cookies are signed", owner(1), 1.2)
		add("other", "Windows has a firewall", owner(2), 1.1)
		for i := range 300 {
			add(fmt.Sprint("g", i), "Gunicorn is a production server", owner(1), float64(i)/1000)
		}
		must(t, b.PutCollection(c))
	})
	notCookies, err := snippet.ParseFilter("filter", []byte(`{"name":{"$ne":"cookies"}}`))
	must(t, err)
	all := []string{"cookies", "other", "waitress"}
	one := []snippet.Owner{owner(1)}
	for _, test := range []struct {
		q    snippet.Search
		want []string
	}{
		{snippet.Search{Text: "server -gunicorn"}, all},
		{snippet.Search{Text: `server -"production server"`, Fusion: snippet.RRF}, all},
		{snippet.Search{Text: "-guni*"}, all},
		{snippet.Search{Text: "server -gunicorn", RecencyMs: dayMs}, all},
		{snippet.Search{Text: "server -gunicorn", Owners: one}, []string{"cookies", "waitress"}},
		{snippet.Search{Text: "server -gunicorn", Filter: notCookies}, []string{"other", "waitress"}},
		{snippet.Search{Text: "server +windows"}, []string{"other", "waitress"}},
		{snippet.Search{Text: "server +windows", Owners: one}, []string{"waitress"}},
		{snippet.Search{Text: "server +kubernetes"}, []string{}},
		{snippet.Search{Text: "production -gunicorn", Syntax: snippet.Plain, Limit: 1}, []string{"g0"}},
		{snippet.Search{Text: "server -gunicorn", Mode: snippet.ByVector, Limit: 1}, []string{"g0"}},
	} {
		test.q.Vector = snippet.VectorOf([]float32{1, 0})
		test.q.Syntax = cmp.Or(test.q.Syntax, snippet.Operators)
		if got := find(t, db, test.q); !slices.Equal(got, test.want) {
			t.Errorf("%+v finds %v, want %v", test.q, got, test.want)
		}
	}
}
