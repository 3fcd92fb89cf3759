package reclaim_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"

	"github.com/snipdb/snipdb/storage"
	"github.com/snipdb/snipdb/storage/internal/rocks"
	"github.com/snipdb/snipdb/storage/snippet"
	"github.com/snipdb/snipdb/storage/testenv"
)

// tombstonesIn returns how many tombstones a scan of a whole column family skips, without reporting them.
func tombstonesIn(t *testing.T, db *DB, cf int) int {
	t.Helper()
	sc := db.rocks.NewScan(cf, nil, nil, nil, rocks.KeysOnly, nil)
	defer sc.Close()
	sc.OnTombstones = nil
	for ok := true; ok; {
		_, _, ok = sc.Next()
	}
	must(t, sc.Err)
	return sc.Tombstones
}

// withoutRounds opens a database in which only the test compacts tombstones.
func withoutRounds(t *testing.T, dir string) *DB {
	db := openDB(t, dir, small())
	db.StopCompacting()
	return db
}

// putAndDelete commits system rows, and then deletes those for which gone is true, in commits of perCommit rows.
// It calls afterCommit after each.
func putAndDelete(t *testing.T, db *DB, rows, perCommit int, gone func(i int) bool, afterCommit func()) {
	key := func(i int) string { return fmt.Sprintf("k%06d", i) }
	commit(t, db, func(b *storage.Batch) {
		for i := range rows {
			b.PutSystem(key(i), nil)
		}
	})
	for first := 0; first < rows; first += perCommit {
		commit(t, db, func(b *storage.Batch) {
			for i := first; i < first+perCommit; i++ {
				if gone(i) {
					b.DeleteSystem(key(i))
				}
			}
		})
		afterCommit()
	}
}

// Nothing reads or writes after the deletions, which all fit into the memtables.
func TestAnIdleDatabaseCompactsTheTombstonesOfAllFamilies(t *testing.T) {
	const n = 3 * rocks.ManyTombstones / 2
	o := small()
	o.MemoryBytes = 256 * mib
	o.SegmentSnippets = n
	db := openDB(t, t.TempDir(), o)
	var c *snippet.Collection
	var docs []*snippet.Document
	commit(t, db, func(b *storage.Batch) {
		c = newCollection(t, b, "c")
		for i := range n {
			docs = append(docs, newDocument(t, b, c, fmt.Sprint("d", i), owner(i), 1, 4))
			b.PutSystem(fmt.Sprint("row", i), nil)
			must(t, b.PutIdempotency([32]byte{byte(i), byte(i >> 8)}, 1, 1, uint32(i), nil))
		}
		must(t, b.PutCollection(c))
	})
	commit(t, db, func(b *storage.Batch) {
		for _, d := range docs[10:] {
			must(t, b.DeleteDocument(c.ID, d))
		}
		must(t, b.DeleteSystemPrefix("row"))
		_, err := b.ExpireIdempotency(2, n, n)
		must(t, err)
	})
	for cf := range rocks.FamilyCount {
		eventually(t, rocks.FamilyName(cf)+" has few tombstones", func() bool { return tombstonesIn(t, db, cf) < n/10 })
	}
}

func TestWhichTombstonesAreCompacted(t *testing.T) {
	testenv.Long(t)
	const rows = 40_000
	for _, test := range []struct {
		name      string
		perCommit int
		gone      func(i int) bool
		compacted bool
	}{
		{"a run among many more rows", rows, func(i int) bool { return i > 10_000 && i < 16_000 }, true},
		{"a run that grows slowly", 500, func(i int) bool { return i < 20_000 }, true},
		{"nine rows in ten", rows, func(i int) bool { return i%10 != 0 }, true},
		{"every other row", rows, func(i int) bool { return i%2 == 0 }, false},
		{"a short run", rows, func(i int) bool { return i < 2_000 }, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			db := withoutRounds(t, t.TempDir())
			files := db.rocks.FileBytes(rocks.Meta)
			putAndDelete(t, db, rows, test.perCommit, test.gone, func() { must(t, db.CompactTombstones(t.Context())) })
			left := tombstonesIn(t, db, rocks.Meta)
			if test.compacted && left >= rocks.ManyTombstones {
				t.Errorf("%d tombstones are left", left)
			}
			if !test.compacted && db.rocks.FileBytes(rocks.Meta) != files {
				t.Errorf("files were written, and %d tombstones are left", left)
			}
		})
	}
}

// After a start, no commit has reported the tombstones that are in the files.
func TestAScanHasOldTombstonesCompacted(t *testing.T) {
	for _, direction := range []int{0, rocks.Reverse} {
		dir := t.TempDir()
		db := withoutRounds(t, dir)
		putAndDelete(t, db, 10_000, 10_000, func(i int) bool { return i > 700 && i < 9_300 }, func() {})
		must(t, db.Flush())
		must(t, db.Close())

		db = withoutRounds(t, dir)
		must(t, db.CompactTombstones(t.Context()))
		before := tombstonesIn(t, db, rocks.Meta)
		sc := db.rocks.NewScan(rocks.Meta, nil, nil, nil, direction|rocks.Past, nil)
		for ok := true; ok; {
			_, _, ok = sc.Next()
		}
		sc.Close()
		must(t, sc.Err)
		must(t, db.CompactTombstones(t.Context()))
		if after := tombstonesIn(t, db, rocks.Meta); before < rocks.ManyTombstones || after > 0 {
			t.Errorf("direction %d: %d tombstones before the scan, and %d after it", direction, before, after)
		}
	}
}

// RocksDB's check for free space before a compaction doesn't count the blobs that it would copy.
func TestCompactingTombstonesCopiesNoBlobs(t *testing.T) {
	dir := t.TempDir()
	o := small()
	o.Overrides = map[string]string{"embeddings.blob_garbage_collection_age_cutoff": "1"} // all files count as old
	db := openDB(t, dir, o)
	var c *snippet.Collection
	commit(t, db, func(b *storage.Batch) { c = newCollection(t, b, "c") })
	addBlobFile := func(id string) {
		commit(t, db, func(b *storage.Batch) { put(t, b, c, id, owner(0), 4, 256) })
		must(t, db.Flush())
	}
	addBlobFile("a")
	addBlobFile("b")
	before, err := filepath.Glob(filepath.Join(dir, "*.blob"))
	must(t, err)
	must(t, db.rocks.CompactRange(rocks.Vectors, nil, nil))
	after, err := filepath.Glob(filepath.Join(dir, "*.blob"))
	must(t, err)
	if len(before) != 2 || !slices.Equal(before, after) {
		t.Errorf("the blob files were %v, and are %v", before, after)
	}
}

func TestTombstonesAreCompactedWheneverThatFits(t *testing.T) {
	for _, test := range []struct {
		name string
		// room is the space above the floor, in multiples of the family's files.
		room      float64
		compacted bool
	}{{"with room", 10, true}, {"without room", 0.9, false}} {
		t.Run(test.name, func(t *testing.T) {
			db := withoutRounds(t, smallDisk(t, 64*mib))
			putAndDelete(t, db, 20_000, 20_000, func(i int) bool { return i < 19_000 }, func() {})
			must(t, db.Flush())
			floor := db.LeftBytes() - int64(test.room*float64(db.rocks.FileBytes(rocks.Meta)))
			db.Threshold = floor * 5 / 6
			must(t, db.CompactTombstones(t.Context()))
			if left := tombstonesIn(t, db, rocks.Meta); (left < rocks.ManyTombstones) != test.compacted {
				t.Errorf("%d tombstones are left", left)
			}
			for _, want := range []bool{test.compacted, false} {
				if again, err := db.reclaimOnce(t.Context()); again != want || err != nil {
					t.Errorf("Reclaim asks for a snapshot: %v, want %v: %v", again, want, err)
				}
			}
		})
	}
}
