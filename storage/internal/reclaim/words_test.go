package reclaim_test

import (
	"fmt"
	"testing"

	"github.com/snipdb/snipdb/storage"
	"github.com/snipdb/snipdb/storage/internal/rocks"
	"github.com/snipdb/snipdb/storage/snippet"
)

// The snippets are too few for their tombstones to cause a compaction.
func TestAnIdleDatabaseFreesTheSpaceOfARewrittenSegment(t *testing.T) {
	o := small()
	o.SegmentSnippets = 10
	db := openDB(t, t.TempDir(), o)
	var c *snippet.Collection
	var docs []*snippet.Document
	commit(t, db, func(b *storage.Batch) { b.SetLevel(storage.FormatLevel, "test") })
	commit(t, db, func(b *storage.Batch) {
		c = newCollection(t, b, "c")
		for i := range 30 {
			docs = append(docs, put(t, b, c, fmt.Sprint("d", i), owner(i), 100, 0))
		}
	})
	eventually(t, "a segment", func() bool {
		stats, err := db.Stats()
		must(t, err)
		return stats.WordSegments > 0
	})
	must(t, db.Flush())
	before := db.rocks.FileBytes(rocks.Words)
	commit(t, db, func(b *storage.Batch) {
		for _, d := range docs[1:] {
			must(t, b.DeleteDocument(c.ID, d))
		}
	})
	eventually(t, "smaller files", func() bool { return db.rocks.FileBytes(rocks.Words) < before/2 })
}
