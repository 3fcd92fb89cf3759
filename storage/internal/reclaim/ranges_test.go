package reclaim_test

import (
	"testing"

	"github.com/snipdb/snipdb/storage"
	"github.com/snipdb/snipdb/storage/internal/rocks"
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
