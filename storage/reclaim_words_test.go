package storage

import (
	"fmt"
	"testing"

	"github.com/snipdb/snipdb/storage/snippet"
)

// The snippets are too few for their tombstones to cause a compaction.
func TestAnIdleDatabaseFreesTheSpaceOfARewrittenSegment(t *testing.T) {
	db := searched(t, t.TempDir())
	var c *snippet.Collection
	var docs []*snippet.Document
	commit(t, db, func(b *Batch) { b.SetLevel(FormatLevel, "test") })
	commit(t, db, func(b *Batch) {
		c = newCollection(t, b, "c")
		for i := range 30 {
			docs = append(docs, put(t, b, c, fmt.Sprint("d", i), owner(i), 100, 0))
		}
	})
	eventually(t, "a segment", func() bool { return db.words.Stats().WordSegments > 0 })
	must(t, db.Flush())
	before := db.fileBytes(cfWords)
	commit(t, db, func(b *Batch) {
		for _, d := range docs[1:] {
			must(t, b.DeleteDocument(c.ID, d))
		}
	})
	eventually(t, "smaller files", func() bool { return db.fileBytes(cfWords) < before/2 })
}
