package reclaim_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/snipdb/snipdb/storage"
	"github.com/snipdb/snipdb/storage/internal/reclaim"
	"github.com/snipdb/snipdb/storage/snippet"
)

// newFragmented returns a store on a disk of its own, in which many tiny blob files follow the large ones.
func newFragmented(t *testing.T) (*filled, *DB) {
	w := newFilledIn(t, smallDisk(t, 256*mib))
	db := liveDB(t, w.Store)
	db.StopCompacting()
	db.SetSpareBlobFiles(6)
	for i := range 30 {
		w.change(func(b *storage.Batch) { newDocument(t, b, w.coll, fmt.Sprint("new", i), snippet.Owner{}, 1, 1024) })
		must(t, w.Flush())
	}
	return w, db
}

// thresholdBelow sets the threshold to the remaining space minus bytes. From then on, the files that a compaction
// replaces stay on the disk, as they do when a Raft snapshot links to them.
func thresholdBelow(t *testing.T, db *DB, bytes int64) {
	must(t, db.Flush())
	must(t, db.rocks.KeepFiles())
	db.Threshold = db.LeftBytes() - bytes
}

func TestSmallBlobFilesAreNotMergedWithoutRoomForAll(t *testing.T) {
	w, db := newFragmented(t)
	w.change(func(b *storage.Batch) { w.count(b, len(w.docs)+30) }) // uncounted documents would look like waste
	thresholdBelow(t, db, 4*mib)
	if !db.BlobsAreFragmented() {
		t.Fatal("there is nothing to merge")
	}
	w.reclaims(0, false, 105)
}

func TestReclaimingStaysAboveTheThreshold(t *testing.T) {
	w, db := newFragmented(t)
	w.deleteEvery(2)
	thresholdBelow(t, db, 3*mib) // less than the remaining vectors
	_, err := w.Reclaim(t.Context(), 0, false)
	if err != nil && !errors.Is(err, reclaim.ErrNoRoom) {
		t.Fatal(err)
	}
	if left := db.LeftBytes(); left < db.Threshold {
		t.Errorf("%d bytes are left, and the threshold is %d", left, db.Threshold)
	}
	if w.files() > w.full*96/100 {
		t.Errorf("the files still have %d of %d bytes", w.files(), w.full)
	}
}

func TestANodeThatRefusesWritesReclaimsBelowTheThreshold(t *testing.T) {
	w, db := newFragmented(t)
	w.deleteEvery(2)
	thresholdBelow(t, db, mib) // too little for one blob file
	if _, err := w.Reclaim(t.Context(), 0, false); !errors.Is(err, reclaim.ErrNoRoom) {
		t.Errorf("while the node takes writes: %v", err)
	}
	_, err := w.Reclaim(t.Context(), 0, true)
	if err != nil || w.files() > w.full*6/10 {
		t.Errorf("%v, and the files have %d of %d bytes", err, w.files(), w.full)
	}
}
