package storage

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
)

// rocksOption returns the value that RocksDB has now for an option of a column family, from its newest OPTIONS file.
func rocksOption(t *testing.T, db *DB, cf int, name string) string {
	t.Helper()
	paths, err := matching(db.dir, `^OPTIONS-\d+$`)
	must(t, err)
	text, err := os.ReadFile(slices.Max(paths))
	must(t, err)
	pattern := fmt.Sprintf(`(?s)\[CFOptions "%s"\].*?\s%s=(\w+)`, familyNames[cf], name)
	return string(regexp.MustCompile(pattern).FindSubmatch(text)[1])
}

// jammable returns options with which five flushes without room stop the writes.
func jammable() Options {
	o := small()
	o.Overrides = map[string]string{
		"level0_file_num_compaction_trigger": "2", "level0_slowdown_writes_trigger": "4",
		"level0_stop_writes_trigger": "5",
	}
	return o
}

//test:long
func TestAJamHoldsUpNeitherSnapshotsNorWritesNorAStart(t *testing.T) {
	t.Parallel() // it mostly waits for the watcher
	dir := t.TempDir()
	shared := newShared(t, jammable())
	shared.SetRoom(0)
	db, err := Open(dir, jammable(), shared)
	must(t, err)
	jammed := func() bool {
		stats, err := db.Stats()
		must(t, err)
		return stats.Jammed
	}
	snapshots := t.TempDir()
	for i := range 8 {
		putSystem(t, db, "k", fmt.Sprint(i))
		must(t, db.Checkpoint(filepath.Join(snapshots, fmt.Sprint(i))))
	}
	eventually(t, "the jam is reported", jammed)
	must(t, db.Close())

	shared.SetRoom(0)
	db, err = Open(dir, jammable(), shared)
	must(t, err)
	t.Cleanup(func() { must(t, db.Close()) })
	putSystem(t, db, "k", "after a start with more files than stop the writes")

	shared.SetRoom(gib)
	eventually(t, "the stalls are back", func() bool {
		return !jammed() && !db.isBehind(cfMeta) && rocksOption(t, db, cfMeta, "level0_stop_writes_trigger") == "5"
	})
}

// A flush that began before the stalls were lifted restores them when it ends. The test does that in its place.
//
//test:long
func TestStallsThatComeBackInAJamAreLiftedAgain(t *testing.T) {
	t.Parallel() // it mostly waits for the watcher
	db := openDB(t, t.TempDir(), jammable())
	db.shared.SetRoom(0)
	for i := range 6 {
		putSystem(t, db, "k", fmt.Sprint(i))
		must(t, db.Flush())
	}
	isStopped := func() bool { return db.property("is-write-stopped") > 0 }
	if isStopped() || db.compactionPressure() < 1 {
		t.Fatalf("writes are stopped: %v, at the pressure %v", isStopped(), db.compactionPressure())
	}
	db.liftStalls(cfMeta, false)
	eventually(t, "writes pass again", func() bool { return !isStopped() })
	putSystem(t, db, "k", "after the second lifting")
}

//test:long
func TestOnlyAJamThatStopsAllWritesGoesBelowTheMark(t *testing.T) {
	t.Parallel() // it mostly waits for the watcher
	db := openDB(t, t.TempDir(), small())
	// Unlike OpenStore, this starts no goroutine that reads the fields which the test changes.
	st := &Store{}
	st.current.Store(&generation{db: db, pins: newPins()})
	// The free space must be exactly the mark, so it is measured on an idle disk. On the real one, RocksDB's next log
	// line would make the disk low, which allows the same as a jam.
	db.dir = smallDisk(t, 128*mib)
	db.shared.SetRoom(0)
	flushUntil := func(done func() bool) {
		for i := 0; !done(); i++ {
			putSystem(t, db, "k", fmt.Sprint(i))
			must(t, db.Flush())
		}
	}
	flushUntil(func() bool { return db.isBehind(cfMeta) })
	eventually(t, "the jam is reported", db.jammed.Load)
	db.opts.DiskLowBytes = db.leftBytes()
	if _, err := st.Reclaim(t.Context(), 0); !errors.Is(err, errNoRoom) || !db.isBehind(cfMeta) {
		t.Errorf("while most writes pass, Reclaim has gone below the mark: %v", err)
	}
	flushUntil(func() bool { return db.compactionPressure() >= 1 })
	if left := db.leftBytes(); left != db.opts.DiskLowBytes {
		t.Fatalf("%d bytes are left, and the mark is %d", left, db.opts.DiskLowBytes)
	}
	eventually(t, "the jam ends", func() bool {
		_, err := st.Reclaim(t.Context(), 0)
		return err == nil && !db.isBehind(cfMeta)
	})
}

// Compactions that follow each other must not all count on the space of inputs that a snapshot keeps.
//
//test:long
func TestAFileThatASnapshotKeepsGivesCompactionsNoRoom(t *testing.T) {
	t.Parallel() // RocksDB waits for a second after each refusal
	for _, linked := range []bool{false, true} {
		w := newWasteful(t, t.TempDir())
		if linked {
			must(t, w.db.Checkpoint(filepath.Join(t.TempDir(), "snapshot")))
		}
		w.db.shared.SetRoom(w.db.fileBytes(cfDocs) + mib)
		must(t, w.db.compactFamily(cfDocs, 1))
		eventually(t, "the inputs are deleted", func() bool { return w.db.property("num-running-compactions") == 0 })
		if err := w.db.compactFamily(cfDocs, 1); (err != nil) != linked {
			t.Errorf("with a snapshot: %v, a second compaction in the same room: %v", linked, err)
		}
	}
}
