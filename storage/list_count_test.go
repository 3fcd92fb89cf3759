package storage

import (
	"fmt"
	"slices"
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

// A count of the largest owners keeps no group for the others, so one pass is enough for any number of owners.
func TestACountOfTheLargestOwnersTakesOnePass(t *testing.T) {
	withAndWithoutFilterIndex(t, func(t *testing.T, db *DB, ready func(*snippet.Collection)) {
		const now = 50
		var c *snippet.Collection
		want := &snippet.Count{}
		commit(t, db, func(b *Batch) {
			c = newCollection(t, b, "c")
			for i := range 3000 {
				d := snippet.Document{ID: fmt.Sprint(i), Owner: owner(i * i % 2999), ExpiresMs: int64(i % 7 * 20)}
				if i%11 == 0 {
					d.Owner = snippet.Owner{}
				} else if i%100 < 3 {
					d.Owner = owner(998 + i%100)
				}
				putNote(t, b, c, d, "note", nil)
				if !d.ExpiredAt(now) {
					want.Add(&d, snippet.GroupByOwner)
				}
			}
		})
		ready(c)
		v, err := db.View()
		must(t, err)
		defer v.Close()
		for _, limit := range []int{1, 10, snippet.MaxGroups} {
			q := snippet.ListQuery{NowMs: now, Largest: limit, Partition: &snippet.Partition{}}
			got, err := v.Count(t.Context(), c.ID, q, snippet.GroupByOwner)
			must(t, err)
			if got == nil || got.Documents != want.Documents || !slices.Equal(got.Groups(), want.Groups()[:limit]) {
				t.Errorf("the count of the largest %d owners is wrong, or has other groups too", limit)
			}
		}
	})
}
