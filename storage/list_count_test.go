package storage

import (
	"fmt"
	"testing"

	"github.com/snipdb/snipdb/storage/snippet"
)

func TestAPlainCountOfOwnersNeedsNoFilterIndex(t *testing.T) {
	withAndWithoutFilterIndex(t, func(t *testing.T, db *DB, ready func(*snippet.Collection)) {
		var c *snippet.Collection
		commit(t, db, func(b *Batch) {
			c = newCollection(t, b, "c")
			for _, o := range []snippet.Owner{owner(1), owner(10), owner(2)} { // one id is a prefix of another
				for i := range 5 { // the first document never expires
					d := snippet.Document{ID: snippet.DocumentKey(fmt.Sprint(i), o), Owner: o, ExpiresMs: int64(10 * i)}
					putNote(t, b, c, d, "note", nil)
				}
			}
		})
		ready(c)
		v, err := db.View()
		must(t, err)
		defer v.Close()
		misses := db.filters.Stats().Misses
		for want, q := range map[int]snippet.ListQuery{
			0: {Owner: owner(3)},
			5: {Owner: owner(1)},
			4: {Owner: owner(1), NowMs: 19},
			3: {Owner: owner(1), NowMs: 20},
			2: {Owners: []snippet.Owner{owner(1), owner(2)}, NowMs: 99},
		} {
			count, err := v.Count(t.Context(), c.ID, q, "")
			if err != nil || count == nil || count.Documents != want {
				t.Errorf("%+v: got %+v, %v; want %d documents", q, count, err, want)
			}
		}
		if db.filters.Stats().Misses > misses {
			t.Error("a count has started to load the filter index")
		}
		for _, q := range []snippet.ListQuery{
			{Owner: owner(1), Filter: snippet.FieldFilter("colour", "red")},
			{Owner: owner(1), CreatedSince: new(int64(1))},
			{Owner: owner(1), UpdatedSince: new(int64(1))},
		} {
			count, err := v.Count(t.Context(), c.ID, q, "")
			must(t, err)
			if count != nil && count.Documents > 0 {
				t.Errorf("%+v: the count ignores the condition", q)
			}
		}
	})
}
