package reclaim_test

import (
	"strconv"
	"testing"

	"github.com/snipdb/snipdb/storage"
	"github.com/snipdb/snipdb/storage/internal/rocks"
	"github.com/snipdb/snipdb/storage/snippet"
)

func TestManyRangeDeletionsLeaveTheMemtables(t *testing.T) {
	db := withoutRounds(t, t.TempDir())
	drop := func(collections int) {
		commit(t, db, func(b *storage.Batch) {
			for range collections {
				must(t, b.DeleteCollection(newCollection(t, b, "session")))
			}
		})
		must(t, db.CompactTombstones(t.Context()))
	}
	check := func(when string, flushed bool) {
		for _, cf := range []int{rocks.Docs, rocks.Listing, rocks.SnippetMeta, rocks.Text, rocks.Vectors, rocks.Words} {
			if entries := db.rocks.FamilyProperty(cf, "num-entries-active-mem-table"); (entries == 0) != flushed {
				t.Errorf("%s, the memtable of %s has %d entries", when, rocks.FamilyName(cf), entries)
			}
		}
	}
	drop(100)
	check("after a few drops", false)
	drop(200)
	check("after many drops", true)
	drop(1)
	check("after one more drop", false)
}

func TestTheRowsOfALargeDroppedCollectionLeaveTheMemtable(t *testing.T) {
	db := withoutRounds(t, t.TempDir())
	var c *snippet.Collection
	commit(t, db, func(b *storage.Batch) {
		c = newCollection(t, b, "large")
		for i := range 1024 {
			c.Documents++
			put(t, b, c, strconv.Itoa(i), owner(0), 1, 0)
		}
	})
	commit(t, db, func(b *storage.Batch) { must(t, b.DeleteCollection(c)) })
	must(t, db.CompactTombstones(t.Context()))
	if entries := db.rocks.FamilyProperty(rocks.Listing, "num-entries-active-mem-table"); entries != 0 {
		t.Errorf("the memtable of the listings has %d entries", entries)
	}
}
