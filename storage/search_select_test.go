package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/storage/search/filterindex"
	"github.com/snipdb/snipdb/storage/snippet"
	"github.com/snipdb/snipdb/storage/testenv"
)

// openWithoutFilterIndex opens a database that has no memory for filter indexes.
func openWithoutFilterIndex(t *testing.T) *DB {
	db := openDB(t, t.TempDir(), small())
	db.filters.Close()
	db.filters = filterindex.New(filterDB{db}, filterindex.Options{Log: db.log})
	return db
}

func TestACollectionWithoutRoomForItsFilterIndexIsNamed(t *testing.T) {
	db := openWithoutFilterIndex(t)
	putPadded(t, db, "unfiltered", 1, 100)
	c, _ := putPadded(t, db, "filtered", 1, 100)
	v, err := db.View()
	must(t, err)
	defer v.Close()
	db.filters.Snapshot(c.ID, db.Position().Index)
	eventually(t, "the collection is named", func() bool {
		names, err := v.WithoutFilterIndex()
		must(t, err)
		return slices.Equal(names, []string{"filtered"})
	})
}

// withAndWithoutFilterIndex runs a test on a database with filter indexes and on one without. ready waits until a
// collection has its index, if it gets one.
func withAndWithoutFilterIndex(t *testing.T, test func(t *testing.T, db *DB, ready func(*snippet.Collection))) {
	t.Run("with the index", func(t *testing.T) {
		db := openDB(t, t.TempDir(), small())
		var misses uint64
		test(t, db, func(c *snippet.Collection) {
			eventually(t, "the filter index", func() bool { return db.filters.Snapshot(c.ID, db.Position().Index) != nil })
			misses = db.filters.Stats().Misses
		})
		if more := db.filters.Stats().Misses - misses; more > 0 {
			t.Errorf("%d filters didn't use the index", more)
		}
	})
	t.Run("without", func(t *testing.T) { test(t, openWithoutFilterIndex(t), func(*snippet.Collection) {}) })
}

func parseFilter(t *testing.T, text string) *snippet.Filter {
	t.Helper()
	f, err := snippet.ParseFilter("filter", []byte(text))
	must(t, err)
	return f
}

// putNote stores a document with one snippet.
func putNote(t *testing.T, b *Batch, c *snippet.Collection, d snippet.Document, content string, v snippet.Vector) {
	t.Helper()
	c.LastOrdinal++
	d.Ordinal, d.SnippetCount = c.LastOrdinal, 1
	if v != nil {
		d.EmbeddedCount, c.Dimension = 1, v.Dimension()
	}
	s := &snippet.Snippet{Number: c.NextSnippet, Content: content, Embedded: v != nil, Vector: v}
	c.NextSnippet++
	must(t, b.PutSnippet(c.ID, &d, s, true))
	must(t, b.PutDocument(c.ID, &d, nil))
}

// Whatever a filter keeps, and however badly these documents match the query, a search returns the best of them. Here
// the later documents are the worse hits, by text and by vector.
func TestFiltersThatKeepOnlyTheWorstHits(t *testing.T) {
	testenv.Long(t)
	withAndWithoutFilterIndex(t, func(t *testing.T, db *DB, ready func(*snippet.Collection)) {
		const n, now = 4000, 50
		var c *snippet.Collection
		docs := make([]snippet.Document, n)
		commit(t, db, func(b *Batch) {
			c = newCollection(t, b, "c")
			for i := range docs {
				metadata := fmt.Appendf(nil, `{"body":"%s%d","n":%d,"tags":["all","t%d"]}`, strings.Repeat("-", 300), i, i, i/3)
				// The ids are in the opposite order of the ages, which shows how ties are sorted.
				docs[i] = snippet.Document{ID: fmt.Sprint(9999 - i), Owner: owner(i % 2), Metadata: metadata, UpdatedMs: int64(i)}
				if i < n/2 {
					docs[i].ExpiresMs = now
					c.Expiring++
				}
				sin, cos := math.Sincos(float64(i) / n)
				putNote(t, b, c, docs[i], "note"+strings.Repeat(" longer", i/2000),
					snippet.VectorOf([]float32{float32(cos), float32(sin)}))
			}
			must(t, b.PutCollection(c))
		})
		ready(c)
		for _, q := range []snippet.Search{
			{Filter: parseFilter(t, `{"n":{"$gte":3000}}`)},
			{Filter: parseFilter(t, `{"$not":{"n":{"$lt":3990}}}`)},
			{Filter: parseFilter(t, `{"$not":{"n":{"$gt":100}}}`)},
			{Filter: parseFilter(t, `{"tags":{"$contains":"t1300"}}`)},
			{Filter: parseFilter(t, `{"body":{"$like":"%-399_"}}`)},
			{Filter: parseFilter(t, `{"body":{"$like":"%-39__"}}`), Owners: []snippet.Owner{owner(1)}},
			{Filter: parseFilter(t, `{"n":{"$exists":false}}`)},
			{UpdatedSince: new(int64(3100)), Owners: []snippet.Owner{owner(0), owner(1), owner(0)}},
			{NowMs: now, UpdatedBefore: new(int64(2900))},
		} {
			var kept []int
			for i := range docs {
				if ok, _ := q.Selector().Matches(t.Context(), &docs[i]); ok {
					kept = append(kept, i)
				}
			}
			check := func(q snippet.Search) {
				t.Helper()
				must(t, q.Normalize())
				r, _, err := db.search(t.Context(), "c", &q)
				must(t, err)
				want := kept[:min(len(kept), q.Limit)]
				if !slices.EqualFunc(r.Hits, want, func(h snippet.Hit, i int) bool { return h.Document.ID == docs[i].ID }) {
					t.Errorf("%s by %s: %d hits, which are not the documents %v", q.Filter, q.Mode, len(r.Hits), want)
				}
			}
			q.Vector = snippet.VectorOf([]float32{1, 0})
			check(q)
			slices.SortFunc(kept, func(a, b int) int { return cmp.Or(a/2000-b/2000, b-a) })
			q.Text, q.Vector = "note", nil
			check(q)
		}
	})
}

// A search shows the newest version of a hit that an earlier search has left in the row cache.
func TestCachedHitsFollowCommits(t *testing.T) {
	db := openDB(t, t.TempDir(), small())
	var c *snippet.Collection
	commit(t, db, func(b *Batch) {
		c = newCollection(t, b, "c")
		putNote(t, b, c, snippet.Document{ID: "d"}, "note", testVector(4, 0))
		must(t, b.PutCollection(c))
	})
	for version := range 3 {
		q := snippet.Search{Text: "note", Vector: testVector(4, 0), WithEmbeddings: true}
		must(t, q.Normalize())
		r, _, err := db.search(t.Context(), "c", &q)
		must(t, err)
		if hit := r.Hits[0]; hit.Document.UpdatedMs != int64(version) || !slices.Equal(hit.Vector, testVector(4, version)) {
			t.Errorf("version %d: the hit is %+v", version, hit)
		}
		commit(t, db, func(b *Batch) {
			before, err := b.Document(c.ID, "d")
			must(t, err)
			d := *before
			d.UpdatedMs++
			m, err := b.SnippetMeta(c.ID, &d, 0)
			must(t, err)
			b.PutVector(c.ID, &d, m, "m", testVector(4, version+1))
			must(t, b.PutSnippetMeta(c.ID, &d, 0, m, false))
			must(t, b.PutDocument(c.ID, &d, before))
		})
	}
}

// The filter index follows commits, but not what a batch has rolled back, and an old view keeps its own state.
func TestFiltersSeeTheStateOfTheirView(t *testing.T) {
	withAndWithoutFilterIndex(t, func(t *testing.T, db *DB, ready func(*snippet.Collection)) {
		var c *snippet.Collection
		red := []byte(`{"colour":"red"}`)
		commit(t, db, func(b *Batch) {
			c = newCollection(t, b, "c")
			for _, id := range []string{"changed", "deleted", "kept"} {
				putNote(t, b, c, snippet.Document{ID: id, Metadata: red}, "note", nil)
			}
			must(t, b.PutCollection(c))
		})
		ready(c)
		old, err := db.View()
		must(t, err)
		defer old.Close()
		commit(t, db, func(b *Batch) {
			savepoint, before := b.Savepoint(), *c
			putNote(t, b, c, snippet.Document{ID: "rolled back", Metadata: red}, "note", nil)
			b.Rollback(savepoint)
			*c = before
			putNote(t, b, c, snippet.Document{ID: "blue"}, "note", nil) // gets the same numbers
			putNote(t, b, c, snippet.Document{ID: "new", Metadata: red}, "note", nil)
			d, err := b.Document(c.ID, "deleted")
			must(t, err)
			must(t, b.DeleteDocument(c.ID, d))
			d, err = b.Document(c.ID, "changed")
			must(t, err)
			changed := *d
			changed.Metadata = nil
			must(t, b.PutDocument(c.ID, &changed, d))
			must(t, b.PutCollection(c))
		})
		f := snippet.FieldFilter("colour", "red")
		if got := find(t, db, snippet.Search{Text: "note", Filter: f}); !slices.Equal(got, []string{"kept", "new"}) {
			t.Errorf("a search finds %v", got)
		}
		page, err := old.Documents(t.Context(), c.ID, snippet.ListQuery{Filter: f})
		must(t, err)
		var ids []string
		for _, d := range page.Documents {
			ids = append(ids, d.ID)
		}
		if !slices.Equal(ids, []string{"changed", "deleted", "kept"}) {
			t.Errorf("the old view lists %v", ids)
		}
	})
}

func TestCountGroupsEqualValues(t *testing.T) {
	db := openDB(t, t.TempDir(), small())
	var c *snippet.Collection
	commit(t, db, func(b *Batch) {
		c = newCollection(t, b, "c")
		for i, value := range []string{
			`1`, `1.0`, `[1e0,1,"1"]`, `"2026-03-01T11:00:00+01:00"`, `"2026-03-01T10:00:00Z"`, `{"x":1}`, `[]`,
		} {
			putNote(t, b, c, snippet.Document{ID: fmt.Sprint(i), Metadata: []byte(`{"v":` + value + `}`)}, "note", nil)
		}
	})
	v, err := db.View()
	must(t, err)
	defer v.Close()
	var count *snippet.Count
	eventually(t, "a count from the filter index", func() bool {
		count, err = v.Count(t.Context(), c.ID, snippet.ListQuery{}, "v")
		must(t, err)
		return count != nil
	})
	want := []snippet.Group{
		{Value: `1`, Documents: 3}, {Value: `"2026-03-01T10:00:00Z"`, Documents: 2}, {Value: `"1"`, Documents: 1},
		{Value: `{"x":1}`, Documents: 1},
	}
	if count.Documents != 7 || !reflect.DeepEqual(count.Groups(), want) {
		t.Errorf("%d documents in the groups %v, want 7 in %v", count.Documents, count.Groups(), want)
	}
}

// Matching this pattern takes 1.5 billion steps. The search ends with its deadline, and doesn't return a result that it
// could only have after them.
func TestALongPatternRespectsTheDeadline(t *testing.T) {
	withAndWithoutFilterIndex(t, func(t *testing.T, db *DB, ready func(*snippet.Collection)) {
		var c *snippet.Collection
		commit(t, db, func(b *Batch) {
			c = newCollection(t, b, "c")
			metadata := []byte(`{"line":"` + strings.Repeat("-", 60_000) + `"}`)
			putNote(t, b, c, snippet.Document{ID: "a", Metadata: metadata}, "note", nil)
			must(t, b.PutCollection(c))
		})
		ready(c)
		q := snippet.Search{Text: "note", Filter: parseFilter(t, `{"line":{"$like":"%`+strings.Repeat("-", 25_000)+`x"}}`)}
		must(t, q.Normalize())
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
		defer cancel()
		if r, _, err := db.search(ctx, "c", &q); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the search returns %+v, %v", r, err)
		}
	})
}

// stalledLoads is a database from which no filter index is loaded until a channel is closed.
type stalledLoads struct{ ended <-chan struct{} }

func (s stalledLoads) View() (filterindex.View, error) {
	<-s.ended
	return nil, context.Canceled
}

func TestAnOwnersSearchDoesNotWaitForTheFilterIndex(t *testing.T) {
	db := openDB(t, t.TempDir(), small())
	db.filters.Close()
	db.filters = filterindex.New(stalledLoads{t.Context().Done()}, filterindex.Options{Log: db.log})
	embed(t, db, "c", 200, 2, 4)
	filter := parseFilter(t, `{"missing": {"$exists": false}}`)
	found := find(t, db, snippet.Search{Text: "snippet", Owners: []snippet.Owner{owner(1)}, Filter: filter, Limit: 200})
	if misses := db.filters.Stats().Misses; len(found) != 100 || misses == 0 {
		t.Errorf("found %d of 100 documents, and asked for the index %d times", len(found), misses)
	}
}
