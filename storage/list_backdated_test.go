package storage

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/snipdb/snipdb/storage/snippet"
)

// Document i, from 0 to 299, has the update time i. The odd documents are backdated, and their SavedMs runs in the
// opposite order. The filter matches so few documents that a listing switches from its scan to an index.
func TestBackdatedDocumentsAreListedAtBothTimes(t *testing.T) {
	t.Parallel()
	o := small()
	db, err := Open(t.TempDir(), o, newShared(t, o))
	must(t, err)
	defer func() { must(t, db.Close()) }()
	owner := snippet.Owner{Type: "a", ID: "x"}
	var c *snippet.Collection
	docs := map[string]snippet.Document{}
	commit(t, db, func(b *Batch) {
		c = newCollection(t, b, "c")
		for i := range int64(300) {
			c.LastOrdinal++
			d := snippet.Document{
				ID: fmt.Sprint(i), Owner: owner, Ordinal: c.LastOrdinal,
				CreatedMs: -i, UpdatedMs: i, Backdated: i%2 == 1,
				Metadata: fmt.Appendf(nil, `{"n":%d}`, i%49),
			}
			must(t, b.PutDocument(c.ID, &d, nil))
			docs[d.ID] = d
		}
		for _, id := range []string{"298", "299"} {
			must(t, b.DeleteDocument(c.ID, new(docs[id])))
			delete(docs, id)
		}
		must(t, b.PutCollection(c))
	})
	v, err := db.View()
	must(t, err)
	defer v.Close()
	for variant := range 1 << 5 {
		has := func(bit int) bool { return variant>>bit&1 == 1 }
		q := snippet.ListQuery{Order: snippet.ByUpdatedDesc, Limit: 3, BySaved: has(0)}
		if has(1) {
			q.Owner = owner
		}
		if has(2) {
			q.Filter = snippet.FieldFilter("n", "7")
		}
		if has(3) {
			q.UpdatedBefore = new(int64(100))
		}
		if has(4) {
			q.Order = snippet.ByID
			q.UpdatedSince = new(int64(-8))
		}
		var got, want []string
		for _, d := range wanted(docs, q) {
			want = append(want, d.ID)
		}
		for more := true; more; more = q.Cursor != "" {
			page, err := v.Documents(context.Background(), c.ID, q)
			must(t, err)
			for _, d := range page.Documents {
				got = append(got, d.ID)
			}
			q.Cursor = page.NextCursor
		}
		if !slices.Equal(got, want) {
			t.Errorf("variant %05b: got %v, want %v", variant, got, want)
		}
	}
}
