package storage

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/snipdb/snipdb/storage/snippet"
)

// tombstonesIn returns how many tombstones a scan of a whole column family steps over, without reporting them.
func tombstonesIn(t *testing.T, db *DB, cf int) int {
	t.Helper()
	sc := db.n.newScan(cf, nil, nil, nil, scanKeysOnly, nil)
	defer sc.close()
	sc.suspects = nil
	for ok := true; ok; {
		_, _, ok = sc.next()
	}
	must(t, sc.err)
	return sc.tombstones
}

// withoutRounds opens a database in which only the test compacts tombstones.
func withoutRounds(t *testing.T, dir string) *DB {
	db := openDB(t, dir, small())
	db.stopCompacting()
	return db
}

// putAndDelete commits system rows, and then deletes those for which gone is true, in commits of step rows. It calls
// afterCommit after each.
func putAndDelete(t *testing.T, db *DB, rows, step int, gone func(i int) bool, afterCommit func()) {
	key := func(i int) string { return fmt.Sprintf("k%06d", i) }
	commit(t, db, func(b *Batch) {
		for i := range rows {
			b.PutSystem(key(i), nil)
		}
	})
	for first := 0; first < rows; first += step {
		commit(t, db, func(b *Batch) {
			for i := first; i < first+step; i++ {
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
	const n = 3 * manyTombstones / 2
	o := small()
	o.MemoryBytes = 256 * mib
	o.SegmentSnippets = n
	db := openDB(t, t.TempDir(), o)
	var c *snippet.Collection
	var docs []*snippet.Document
	commit(t, db, func(b *Batch) {
		c = newCollection(t, b, "c")
		for i := range n {
			docs = append(docs, newDocument(t, b, c, fmt.Sprint("d", i), owner(i), 1, 4))
			b.PutSystem(fmt.Sprint("row", i), nil)
			must(t, b.PutIdempotency([32]byte{byte(i), byte(i >> 8)}, 1, 1, uint32(i), nil))
		}
		must(t, b.PutCollection(c))
	})
	commit(t, db, func(b *Batch) {
		for _, d := range docs[10:] {
			must(t, b.DeleteDocument(c.ID, d))
		}
		must(t, b.DeleteSystemPrefix("row"))
		_, err := b.ExpireIdempotency(2, n, n)
		must(t, err)
	})
	for cf := range familyCount {
		eventually(t, familyName(cf)+" has few tombstones", func() bool { return tombstonesIn(t, db, cf) < n/10 })
	}
}

func TestDeletedKeysAreSuspectsOnlyOnceTheyAreWritten(t *testing.T) {
	db := withoutRounds(t, t.TempDir())
	putAndDelete(t, db, manyTombstones, manyTombstones, func(int) bool { return false }, func() {})
	unwritten := db.NewBatch()
	defer unwritten.Destroy()
	must(t, unwritten.DeleteSystemPrefix("k"))
	unwritten.writeRows(db.Position().Index + 1) // the first step of a commit
	if early := db.n.suspects.take(cfMeta); len(early) > 0 {
		t.Errorf("%d suspects before the write", len(early))
	}
	commit(t, db, func(b *Batch) { must(t, b.DeleteSystemPrefix("k")) })
	if len(db.n.suspects.take(cfMeta)) == 0 {
		t.Error("no suspects after the write")
	}
}

//test:long
func TestWhichTombstonesAreCompacted(t *testing.T) {
	const rows = 40_000
	for _, test := range []struct {
		name      string
		step      int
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
			files := db.fileBytes(cfMeta)
			putAndDelete(t, db, rows, test.step, test.gone, func() { must(t, db.compactTombstones(t.Context())) })
			left := tombstonesIn(t, db, cfMeta)
			if test.compacted && left >= manyTombstones {
				t.Errorf("%d tombstones are left", left)
			}
			if !test.compacted && db.fileBytes(cfMeta) != files {
				t.Errorf("files were written, and %d tombstones are left", left)
			}
		})
	}
}

// After a start, no commit has reported the tombstones that are in the files.
func TestAScanHasOldTombstonesCompacted(t *testing.T) {
	for _, direction := range []int{0, scanReverse} {
		dir := t.TempDir()
		db := withoutRounds(t, dir)
		putAndDelete(t, db, 10_000, 10_000, func(i int) bool { return i > 700 && i < 9_300 }, func() {})
		must(t, db.Flush())
		must(t, db.Close())

		db = withoutRounds(t, dir)
		must(t, db.compactTombstones(t.Context()))
		before := tombstonesIn(t, db, cfMeta)
		_, err := digestOfRows(db.n, cfMeta, direction)
		must(t, err)
		must(t, db.compactTombstones(t.Context()))
		if after := tombstonesIn(t, db, cfMeta); before < manyTombstones || after > 0 {
			t.Errorf("direction %d: %d tombstones before the scan, and %d after it", direction, before, after)
		}
	}
}

func TestRoundsTakeTheirShareOfTheTime(t *testing.T) {
	const took = time.Second
	start := time.Unix(1_000_000, 0)
	var notBefore time.Time
	rounds := 0
	for now := start; now.Sub(start) < time.Hour; rounds++ {
		notBefore = nextRound(notBefore, now, took)
		now = now.Add(took)
		if notBefore.After(now) {
			now = notBefore
			if rounds < int(tombstoneBurst/took) {
				t.Errorf("round %d is followed by a pause", rounds)
			}
		}
	}
	if want := int((time.Hour/tombstoneDuty + tombstoneBurst) / took); rounds != want {
		t.Errorf("%d rounds in an hour, want %d", rounds, want)
	}
}

// RocksDB's check for free space before a compaction doesn't count the blobs that it would copy.
func TestCompactingTombstonesCopiesNoBlobs(t *testing.T) {
	dir := t.TempDir()
	o := small()
	o.Overrides = map[string]string{"embeddings.blob_garbage_collection_age_cutoff": "1"} // all files count as old
	db := openDB(t, dir, o)
	var c *snippet.Collection
	commit(t, db, func(b *Batch) { c = newCollection(t, b, "c") })
	addBlobFile := func(id string) {
		commit(t, db, func(b *Batch) { put(t, b, c, id, owner(0), 4, 256) })
		must(t, db.Flush())
	}
	addBlobFile("a")
	addBlobFile("b")
	before, err := filepath.Glob(filepath.Join(dir, "*.blob"))
	must(t, err)
	must(t, db.n.compactRange(cfVectors, keyRange{}))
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
			floor := db.leftBytes() - int64(test.room*float64(db.fileBytes(cfMeta)))
			db.opts.DiskLowBytes = floor * 5 / 6
			must(t, db.compactTombstones(t.Context()))
			if left := tombstonesIn(t, db, cfMeta); (left < manyTombstones) != test.compacted {
				t.Errorf("%d tombstones are left", left)
			}
			st := &Store{}
			st.current.Store(&generation{db: db, pins: newPins()})
			for _, want := range []bool{test.compacted, false} {
				if again, err := st.Reclaim(t.Context(), 0); again != want || err != nil {
					t.Errorf("Reclaim asks for a snapshot: %v, want %v: %v", again, want, err)
				}
			}
		})
	}
}
