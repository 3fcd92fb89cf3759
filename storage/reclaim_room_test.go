package storage

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/snipdb/snipdb/storage/search/textindex"
	"github.com/snipdb/snipdb/storage/snippet"
)

func TestTheAgeCutoffCountsFiles(t *testing.T) {
	sizes := append([]int64{100, 100, 100}, make([]int64, 46)...) // 1/49*49 is less than 1 in floating point
	for room, want := range map[int64]int{-1: 0, 99: 0, 100: 1, 299: 2, 300: 49} {
		if got := int(ageCutoff(sizes, room) * float64(len(sizes))); got != want {
			t.Errorf("with room for %d bytes, RocksDB would rewrite %d files, want %d", room, got, want)
		}
	}
}

// newFragmented returns a store on a disk of its own, in which many tiny blob files follow the large ones.
func newFragmented(t *testing.T) (*filled, *DB) {
	w := newFilledIn(t, smallDisk(t, 256*mib))
	db, release := w.DB()
	t.Cleanup(release)
	db.stopCompacting()
	db.limits.spareBlobFiles = 6
	for i := range 30 {
		w.change(func(b *Batch) { newDocument(t, b, w.coll, fmt.Sprint("new", i), snippet.Owner{}, 1, 1024) })
		must(t, w.Flush())
	}
	return w, db
}

// markBelow sets the low-water mark to the remaining space minus bytes. From then on, the files that a compaction
// replaces stay on the disk, as they do when a Raft snapshot links to them.
func markBelow(t *testing.T, db *DB, bytes int64) {
	must(t, db.Flush())
	must(t, db.n.db.DisableFileDeletions())
	db.opts.DiskLowBytes = db.leftBytes() - bytes
}

func TestSmallBlobFilesAreNotMergedWithoutRoomForAll(t *testing.T) {
	w, db := newFragmented(t)
	w.change(func(b *Batch) { w.count(b, len(w.docs)+30) }) // uncounted documents would look like waste
	markBelow(t, db, 4*mib)
	if !db.blobsAreFragmented() {
		t.Fatal("there is nothing to merge")
	}
	w.reclaims(0, false, 105)
}

func TestReclaimingStaysAboveTheMark(t *testing.T) {
	w, db := newFragmented(t)
	w.deleteEvery(2)
	markBelow(t, db, 3*mib) // less than the remaining vectors
	_, err := w.Reclaim(t.Context(), 0)
	if err != nil && !errors.Is(err, errNoRoom) {
		t.Fatal(err)
	}
	if left := db.leftBytes(); left < db.opts.DiskLowBytes {
		t.Errorf("%d bytes are left, and the mark is %d", left, db.opts.DiskLowBytes)
	}
	if w.files() > w.full*96/100 {
		t.Errorf("the files still have %d of %d bytes", w.files(), w.full)
	}
}

func TestANodeThatRefusesWritesReclaimsBelowTheMark(t *testing.T) {
	w, db := newFragmented(t)
	w.deleteEvery(2)
	markBelow(t, db, mib) // too little for one blob file
	if _, err := w.Reclaim(t.Context(), 0); !errors.Is(err, errNoRoom) {
		t.Errorf("while the node takes writes: %v", err)
	}
	_, err := w.ReclaimUrgently(t.Context(), 0)
	if err != nil || w.files() > w.full*6/10 {
		t.Errorf("%v, and the files have %d of %d bytes", err, w.files(), w.full)
	}
}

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
