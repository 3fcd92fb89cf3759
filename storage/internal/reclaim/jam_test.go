package reclaim_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"github.com/snipdb/snipdb/storage"
	"github.com/snipdb/snipdb/storage/internal/reclaim"
	"github.com/snipdb/snipdb/storage/internal/rocks"
	"github.com/snipdb/snipdb/storage/testenv"
)

// rocksOption returns the value that RocksDB has now for an option of a column family, from its newest OPTIONS file.
func rocksOption(t *testing.T, db *DB, cf int, name string) string {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(db.Dir, "OPTIONS-*[0-9]"))
	must(t, err)
	text, err := os.ReadFile(slices.Max(paths))
	must(t, err)
	family := "default"
	if cf != rocks.Meta {
		family = rocks.FamilyName(cf)
	}
	pattern := fmt.Sprintf(`(?s)\[CFOptions "%s"\].*?\s%s=(\w+)`, family, name)
	return string(regexp.MustCompile(pattern).FindSubmatch(text)[1])
}

// jammable returns options with which five flushes without room stop the writes.
func jammable() storage.Options {
	o := small()
	o.Overrides = map[string]string{
		"level0_file_num_compaction_trigger": "2", "level0_slowdown_writes_trigger": "4",
		"level0_stop_writes_trigger": "5",
	}
	return o
}

func TestAJamHoldsUpNeitherSnapshotsNorWritesNorAStart(t *testing.T) {
	testenv.Long(t)
	t.Parallel() // it mostly waits for the watcher
	dir := t.TempDir()
	shared := newShared(t, jammable())
	shared.SetRoom(0)
	open := func() *DB {
		db, err := storage.Open(dir, jammable(), shared)
		must(t, err)
		return dbOf(db)
	}
	db := open()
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
	db = open()
	t.Cleanup(func() { must(t, db.Close()) })
	putSystem(t, db, "k", "after a start with more files than stop the writes")

	shared.SetRoom(gib)
	eventually(t, "the stalls are back", func() bool {
		return !jammed() && !db.IsBehind(rocks.Meta) &&
			rocksOption(t, db, rocks.Meta, "level0_stop_writes_trigger") == "5"
	})
}

// A flush that began before the stalls were lifted restores them when it ends. The test does that in its place.
func TestStallsThatComeBackInAJamAreLiftedAgain(t *testing.T) {
	testenv.Long(t)
	t.Parallel() // it mostly waits for the watcher
	db := openDB(t, t.TempDir(), jammable())
	db.shared.SetRoom(0)
	for i := range 6 {
		putSystem(t, db, "k", fmt.Sprint(i))
		must(t, db.Flush())
	}
	isStopped := func() bool { return db.rocks.Property("is-write-stopped") > 0 }
	if isStopped() || db.CompactionPressure() < 1 {
		t.Fatalf("writes are stopped: %v, at the pressure %v", isStopped(), db.CompactionPressure())
	}
	db.LiftStalls(rocks.Meta, false)
	eventually(t, "writes pass again", func() bool { return !isStopped() })
	putSystem(t, db, "k", "after the second lifting")
}

func TestOnlyAJamThatStopsAllWritesGoesBelowTheThreshold(t *testing.T) {
	testenv.Long(t)
	t.Parallel() // it mostly waits for the watcher
	db := openDB(t, t.TempDir(), small())
	// The free space must be exactly the threshold, so it is measured on an idle disk. On the real one, RocksDB's
	// next log line would make the disk low, which allows the same as a jam.
	db.Dir = smallDisk(t, 128*mib)
	db.shared.SetRoom(0)
	flushUntil := func(done func() bool) {
		for i := 0; !done(); i++ {
			putSystem(t, db, "k", fmt.Sprint(i))
			must(t, db.Flush())
		}
	}
	flushUntil(func() bool { return db.IsBehind(rocks.Meta) })
	eventually(t, "the jam is reported", db.Jammed.Load)
	db.Threshold = db.LeftBytes()
	if _, err := db.reclaimOnce(t.Context()); !errors.Is(err, reclaim.ErrNoRoom) || !db.IsBehind(rocks.Meta) {
		t.Errorf("while most writes pass, Reclaim has gone below the threshold: %v", err)
	}
	flushUntil(func() bool { return db.CompactionPressure() >= 1 })
	if left := db.LeftBytes(); left != db.Threshold {
		t.Fatalf("%d bytes are left, and the threshold is %d", left, db.Threshold)
	}
	eventually(t, "the jam ends", func() bool {
		_, err := db.reclaimOnce(t.Context())
		return err == nil && !db.IsBehind(rocks.Meta)
	})
}

// Compactions that follow each other must not all count on the space of inputs that a snapshot keeps.
func TestAFileThatASnapshotKeepsGivesCompactionsNoRoom(t *testing.T) {
	testenv.Long(t)
	t.Parallel() // RocksDB waits for a second after each refusal
	for _, linked := range []bool{false, true} {
		w := newWasteful(t, t.TempDir())
		if linked {
			must(t, w.db.Checkpoint(filepath.Join(t.TempDir(), "snapshot")))
		}
		w.db.shared.SetRoom(w.db.rocks.FileBytes(rocks.Docs) + mib)
		must(t, w.db.rocks.CompactFamily(rocks.Docs, 1))
		eventually(t, "the inputs are deleted", func() bool {
			return w.db.rocks.Property("num-running-compactions") == 0
		})
		if err := w.db.rocks.CompactFamily(rocks.Docs, 1); (err != nil) != linked {
			t.Errorf("with a snapshot: %v, a second compaction in the same room: %v", linked, err)
		}
	}
}
