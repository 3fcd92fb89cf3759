package storage

import (
	"fmt"
	"slices"
	"testing"

	"github.com/snipdb/snipdb/storage/snippet"
)

// listedKeys reads all pages of a listing, and returns the keys of the documents that keep accepts.
func listedKeys(
	t *testing.T, v *View, coll uint32, q snippet.ListQuery, keep func(snippet.Owner) bool,
) (keys []string) {
	t.Helper()
	for more := true; more; more = q.Cursor != "" {
		page, err := v.Documents(t.Context(), coll, q)
		must(t, err)
		for _, d := range page.Documents {
			if keep(d.Owner) {
				keys = append(keys, d.ID)
			}
		}
		q.Cursor = page.NextCursor
	}
	return keys
}

func TestAListOfSeveralOwners(t *testing.T) {
	t.Parallel()
	o := small()
	db, err := Open(t.TempDir(), o, newShared(t, o))
	must(t, err)
	defer func() { must(t, db.Close()) }()
	user := func(n int64) snippet.Owner { return snippet.Owner{Type: "user", ID: fmt.Sprint(n)} }
	var c *snippet.Collection
	// User n has the ids 0 to 100/n, so all users have the first ids.
	commit(t, db, func(b *Batch) {
		c = newCollection(t, b, "c")
		for n := int64(1); n <= 60; n++ {
			for i := range 100/n + 1 {
				c.LastOrdinal++
				must(t, b.PutDocument(c.ID, &snippet.Document{
					ID: snippet.DocumentKey(fmt.Sprint(i), user(n)), Owner: user(n), Ordinal: c.LastOrdinal,
					CreatedMs: (i + n) % 13, UpdatedMs: 10 + i*n%17, Backdated: i%3 == 1,
					Metadata: fmt.Appendf(nil, `{"n":%d}`, i%40),
				}, nil))
			}
		}
		must(t, b.PutCollection(c))
	})
	v, err := db.View()
	must(t, err)
	defer v.Close()
	anybody := func(snippet.Owner) bool { return true }

	t.Run("has their part of the whole list", func(t *testing.T) {
		owners := []snippet.Owner{user(1), user(10), user(4), user(99)}
		queries := []snippet.ListQuery{{IDs: []string{"0", "1", "10", "30", "99", "none"}}}
		for _, order := range []snippet.Order{
			snippet.ByID, snippet.ByIDDesc, snippet.ByCreated, snippet.ByCreatedDesc,
			snippet.ByUpdated, snippet.ByUpdatedDesc, snippet.ByField("n", true),
		} {
			queries = append(queries,
				snippet.ListQuery{Order: order},
				snippet.ListQuery{Order: order, Filter: snippet.FieldFilter("n", "7")},
				snippet.ListQuery{Order: order, CreatedSince: new(int64(3)), UpdatedBefore: new(int64(20))},
				snippet.ListQuery{Order: order, BySaved: true, UpdatedSince: new(int64(5))})
		}
		for _, q := range queries {
			want := listedKeys(t, v, c.ID, q, func(o snippet.Owner) bool { return slices.Contains(owners, o) })
			q.Owners = owners
			for _, q.Limit = range []int{2, 50} {
				if got := listedKeys(t, v, c.ID, q, anybody); len(got) == 0 || !slices.Equal(got, want) {
					t.Errorf("%+v:\ngot  %q\nwant %q", q, got, want)
				}
			}
		}
	})
	t.Run("reads no rows of other owners", func(t *testing.T) {
		for _, q := range []snippet.ListQuery{{}, {Order: snippet.ByUpdatedDesc}, {IDs: []string{"0", "1"}}} {
			q.Owners = []snippet.Owner{user(58), user(59)}
			before := v.listedRows.Load()
			keys := listedKeys(t, v, c.ID, q, anybody)
			if rows := v.listedRows.Load() - before; len(keys) != 4 || rows > 12 {
				t.Errorf("%+v has read %d rows for %q", q, rows, keys)
			}
		}
	})
}
