package storage

import (
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/snipdb/snipdb/storage/internal/rocks"
	"github.com/snipdb/snipdb/storage/search/textindex"
	"github.com/snipdb/snipdb/storage/snippet"
)

func TestSegmentsAreMergedOnlyWithRoom(t *testing.T) {
	db := openDB(t, t.TempDir(), small())
	var hasRoom atomic.Bool
	reopenWords(t, db, wordsDB{db}, textindex.Options{
		SegmentSnippets: 10,
		HasRoom:         func(uint64, bool) bool { return hasRoom.Load() },
	})
	var c *snippet.Collection
	commit(t, db, func(b *Batch) { c = newCollection(t, b, "c") })
	for i := range 10 {
		commit(t, db, func(b *Batch) { put(t, b, c, fmt.Sprint("d", i), owner(1), 10, 0) })
		eventually(t, "one more segment", func() bool { return int(db.words.Stats().WordSegments) == i+1 })
	}
	hasRoom.Store(true)
	commit(t, db, func(b *Batch) { put(t, b, c, "last", owner(1), 10, 0) })
	eventually(t, "a merge", func() bool { return db.words.Stats().WordSegments < 8 })
}

func TestDeletedKeysAreSuspectsOnlyOnceTheyAreWritten(t *testing.T) {
	db := openDB(t, t.TempDir(), small())
	db.Reclaimer.StopCompacting()
	commit(t, db, func(b *Batch) {
		for i := range rocks.ManyTombstones {
			b.PutSystem(fmt.Sprintf("k%06d", i), nil)
		}
	})
	unwritten := db.NewBatch()
	defer unwritten.Destroy()
	must(t, unwritten.DeleteSystemPrefix("k"))
	unwritten.writeRows(db.Position().Index + 1) // a commit begins with this
	if early := db.Reclaimer.Suspects.Take(cfMeta); len(early) > 0 {
		t.Errorf("%d suspects before the write", len(early))
	}
	commit(t, db, func(b *Batch) { must(t, b.DeleteSystemPrefix("k")) })
	if len(db.Reclaimer.Suspects.Take(cfMeta)) == 0 {
		t.Error("no suspects after the write")
	}
}
