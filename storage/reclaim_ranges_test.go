package storage

import "testing"

func TestManyRangeDeletionsLeaveTheMemtables(t *testing.T) {
	db := withoutRounds(t, t.TempDir())
	drop := func(collections int) {
		commit(t, db, func(b *Batch) {
			for range collections {
				must(t, b.DeleteCollection(newCollection(t, b, "session")))
			}
		})
		must(t, db.compactTombstones(t.Context()))
	}
	check := func(when string, flushed bool) {
		for _, cf := range []int{cfDocs, cfListing, cfSnippetMeta, cfText, cfVectors, cfWords} {
			if entries := db.familyProperty(cf, "num-entries-active-mem-table"); (entries == 0) != flushed {
				t.Errorf("%s, the memtable of %s has %d entries", when, familyName(cf), entries)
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
