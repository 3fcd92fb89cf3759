package storage

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/linxGnu/grocksdb"

	"github.com/snipdb/snipdb/storage/snippet"
	"github.com/snipdb/snipdb/storage/testenv"
)

// fill writes a state with a tag, by which tests recognize it.
func fill(tb testing.TB, db *DB, tag string, at Position) {
	tb.Helper()
	b := db.NewBatch()
	defer b.Destroy()
	b.PutSystem(SystemClusterID, []byte("cluster-1"))
	b.PutSystem("tag", []byte(tag))
	c := newCollection(tb, b, "c")
	for i := range 20 {
		newDocument(tb, b, c, fmt.Sprintf("%s-%d", tag, i), snippet.Owner{}, 3, 256)
	}
	must(tb, db.Commit(b, at))
}

// scratchOf returns a directory that Install accepts, with a state with the tag.
func scratchOf(tb testing.TB, st *Store, tag string, at Position) string {
	tb.Helper()
	o := small()
	s, err := NewShared(o)
	must(tb, err)
	defer s.Close()
	db, err := Open(filepath.Join(tb.TempDir(), "db"), o, s)
	must(tb, err)
	fill(tb, db, tag, at)
	dir, err := st.NewScratch()
	must(tb, err)
	must(tb, os.Remove(dir)) // Checkpoint makes it
	must(tb, db.Checkpoint(dir))
	must(tb, db.Close())
	return dir
}

func tagOf(tb testing.TB, v *View) string {
	tb.Helper()
	b, err := v.System("tag")
	must(tb, err)
	return string(b)
}

func install(st *Store, scratch string) error {
	return st.Install(scratch, func(Position, string) error { return nil })
}

// databases returns the directories of databases. There is more than one while a replaced one still
// has readers.
func databases(tb testing.TB, st *Store) []string {
	tb.Helper()
	names, err := filepath.Glob(filepath.Join(st.dir, dbPrefix+"*"))
	must(tb, err)
	return names
}

func liveTag(tb testing.TB, st *Store) string {
	tb.Helper()
	v, err := st.View()
	must(tb, err)
	defer v.Close()
	return tagOf(tb, v)
}

// TestInstall replaces the live database while others read it.
func TestInstall(t *testing.T) {
	dir := t.TempDir()
	o := small()
	st := openStore(t, dir, o)
	db, release := st.DB()
	fill(t, db, "old", Position{10, 1})
	old, err := st.View()
	must(t, err)
	before := dump(t, old)

	must(t, install(st, scratchOf(t, st, "new", Position{500, 7})))
	if p := st.Position(); p != (Position{500, 7}) || liveTag(t, st) != "new" {
		t.Errorf("after Install: %s, %q", p, liveTag(t, st))
	}
	// An open view keeps the old state.
	if tagOf(t, old) != "old" || old.Position() != (Position{10, 1}) || len(dump(t, old)) != len(before) {
		t.Error("a view held across Install reads another state")
	}
	if used := db.vectors.Stats().Bytes; used != 0 {
		t.Errorf("the old database keeps %d bytes of vectors in memory", used)
	}
	if names := databases(t, st); len(names) != 2 {
		t.Errorf("databases while the old one is read: %v", names)
	}
	old.Close()
	if names := databases(t, st); len(names) != 2 {
		t.Errorf("the old database was deleted while it was in use: %v", names)
	}
	release()
	release() // does nothing
	eventually(t, "the old database is deleted", func() bool { return len(databases(t, st)) == 1 })
	live, free := st.DB()
	putSystem(t, live, "tag", "newer")
	free()
	must(t, st.Close())
	st = openStore(t, dir, o)
	if liveTag(t, st) != "newer" || st.Position() != (Position{501, 1}) {
		t.Errorf("after a restart: %q at %s", liveTag(t, st), st.Position())
	}
}

// spoiled damages the directory for Install in many ways.
var spoiled = map[string]func(t *testing.T, st *Store, scratch string){
	"empty": func(t *testing.T, _ *Store, scratch string) {
		must(t, os.RemoveAll(scratch))
		must(t, os.Mkdir(scratch, 0o750))
	},
	"absent": func(t *testing.T, _ *Store, scratch string) { must(t, os.RemoveAll(scratch)) },
	"missing table": func(t *testing.T, _ *Store, scratch string) {
		must(t, os.Remove(one(t, scratch, "*.sst")))
	},
	"missing blob file": func(t *testing.T, _ *Store, scratch string) {
		must(t, os.Remove(one(t, scratch, "*.blob")))
	},
	"missing manifest": func(t *testing.T, _ *Store, scratch string) {
		must(t, os.Remove(one(t, scratch, "MANIFEST-*")))
	},
	"corrupt table":    func(t *testing.T, _ *Store, scratch string) { flip(t, one(t, scratch, "*.sst"), 30) },
	"corrupt blob":     func(t *testing.T, _ *Store, scratch string) { flip(t, one(t, scratch, "*.blob"), -100) },
	"corrupt manifest": func(t *testing.T, _ *Store, scratch string) { flip(t, one(t, scratch, "MANIFEST-*"), 20) },
	"truncated table": func(t *testing.T, _ *Store, scratch string) {
		must(t, os.Truncate(one(t, scratch, "*.sst"), 100))
	},
	"a pointer that can't be written": func(t *testing.T, st *Store, _ string) {
		must(t, os.MkdirAll(filepath.Join(st.dir, pointerTmp, "in the way"), 0o750))
	},
	"a symbolic link": func(t *testing.T, _ *Store, scratch string) {
		must(t, os.Symlink("/etc/passwd", filepath.Join(scratch, "000000.sst")))
	},
}

// TestFailedInstallKeepsTheOldState installs damaged directories. Readers and the writer must still
// have the old state, also after a restart, and no files may be left.
func TestFailedInstallKeepsTheOldState(t *testing.T) {
	testenv.Long(t)
	for name, spoil := range spoiled {
		t.Run(name, func(t *testing.T) {
			dir, o := t.TempDir(), small()
			base := LiveObjects()
			s, err := NewShared(o)
			must(t, err)
			st, err := OpenStore(dir, o, s)
			must(t, err)
			db, release := st.DB()
			fill(t, db, "old", Position{10, 1})
			scratch := scratchOf(t, st, "new", Position{500, 7})
			view, err := st.View()
			must(t, err)
			spoil(t, st, scratch)
			if err := install(st, scratch); err == nil {
				t.Fatal("it was installed")
			}
			if tagOf(t, view) != "old" || liveTag(t, st) != "old" {
				t.Error("the old state is gone")
			}
			view.Close()
			putSystem(t, db, "after", "x")
			release()
			entries, err := os.ReadDir(dir)
			must(t, err)
			if len(entries) != 2 && name != "a pointer that can't be written" { // the next start cleans up
				t.Errorf("left behind: %v", entries)
			}
			must(t, st.Close())
			st, err = OpenStore(dir, o, s)
			must(t, err)
			if liveTag(t, st) != "old" || st.Position().Index != 11 {
				t.Errorf("after a restart: %q at %s", liveTag(t, st), st.Position())
			}
			must(t, install(st, scratchOf(t, st, "new", Position{500, 7})))
			if liveTag(t, st) != "new" {
				t.Error("the next Install didn't work")
			}
			must(t, st.Close())
			s.Close()
			if n := LiveObjects() - base; n != 0 {
				t.Errorf("%d C objects are left", n)
			}
		})
	}
}

// one returns the largest matching file.
func one(t *testing.T, dir, pattern string) string {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(dir, pattern))
	must(t, err)
	best, size := "", int64(-1)
	for _, n := range names {
		if fi, err := os.Stat(n); err == nil && fi.Size() > size {
			best, size = n, fi.Size()
		}
	}
	if best == "" {
		t.Fatalf("there is no %s", pattern)
	}
	return best
}

// flip changes one byte, counted from the end if at is negative. It makes a new file, because
// those of a checkpoint are links to the database's.
func flip(t *testing.T, path string, at int) {
	t.Helper()
	b, err := os.ReadFile(path)
	must(t, err)
	if at < 0 {
		at += len(b)
	}
	b[at] ^= 0xff
	must(t, os.Remove(path))
	must(t, os.WriteFile(path, b, 0o640))
}

func TestInstallRefusesOtherDirectories(t *testing.T) {
	st := openStore(t, t.TempDir(), small())
	for _, dir := range []string{"", "/", st.dir, filepath.Join(st.dir, "db-1"),
		filepath.Join(t.TempDir(), "restore-1"), filepath.Join(st.dir, "restore-1", "..", "db-1")} {
		if err := install(st, dir); err == nil {
			t.Errorf("%q was installed", dir)
		}
	}
	if liveTag(t, st) != "" {
		t.Error("the live database changed")
	}
}

func TestOpenStoreRemovesOnlyWhatACrashLeft(t *testing.T) {
	dir, o := t.TempDir(), small()
	st := openStore(t, dir, o)
	db, release := st.DB()
	fill(t, db, "old", Position{10, 1})
	release()
	_, err := st.NewScratch()
	must(t, err)
	must(t, st.Close())
	must(t, os.MkdirAll(filepath.Join(dir, "db-7", "x"), 0o750))
	must(t, os.WriteFile(filepath.Join(dir, pointerTmp), []byte("db-7"), 0o640))
	must(t, os.WriteFile(filepath.Join(dir, "note.txt"), nil, 0o640))
	st = openStore(t, dir, o)
	if liveTag(t, st) != "old" {
		t.Error("the live state is gone")
	}
	entries, err := os.ReadDir(dir)
	must(t, err)
	var names []string
	for _, e := range entries {
		names = append(names, e.Name())
	}
	if got := strings.Join(names, " "); got != "CURRENT_DB db-1 note.txt" {
		t.Errorf("the directory holds %s", got)
	}
	scratch, err := st.NewScratch()
	must(t, err)
	if filepath.Base(scratch) != "restore-8" {
		t.Errorf("the number of %s was used before", scratch)
	}
}

// OpenStore must not guess which database is the live one.
func TestOpenStoreWithoutAValidPointer(t *testing.T) {
	testenv.Long(t)
	o := small()
	s := newShared(t, o)
	start := func(t *testing.T, commit bool) string {
		dir := t.TempDir()
		st, err := OpenStore(dir, o, s)
		must(t, err)
		if commit {
			db, release := st.DB()
			fill(t, db, "old", Position{10, 1})
			release()
		}
		must(t, st.Close())
		return dir
	}
	for name, c := range map[string]struct {
		commit bool
		spoil  func(dir string) error
		want   error
	}{
		"pointer lost":          {true, func(dir string) error { return os.Remove(filepath.Join(dir, pointerFile)) }, ErrCorrupt},
		"pointer lost, no data": {false, func(dir string) error { return os.Remove(filepath.Join(dir, pointerFile)) }, nil},
		"first open cut short": {false, func(dir string) error {
			return errors.Join(os.Remove(filepath.Join(dir, pointerFile)), os.RemoveAll(filepath.Join(dir, "db-1")),
				os.Mkdir(filepath.Join(dir, "db-1"), 0o750))
		}, nil},
		// RocksDB writes CURRENT before it creates the column families.
		"first open cut short before the column families": {false, func(dir string) error {
			first := filepath.Join(dir, "db-1")
			return errors.Join(os.Remove(filepath.Join(dir, pointerFile)), os.RemoveAll(first), createBare(first))
		}, nil},
		"pointer and CURRENT lost": {true, func(dir string) error {
			current := filepath.Join(dir, "db-1", "CURRENT")
			return errors.Join(os.Remove(filepath.Join(dir, pointerFile)), os.Remove(current))
		}, ErrCorrupt},
		"pointer empty":     {true, func(dir string) error { return os.Truncate(filepath.Join(dir, pointerFile), 0) }, ErrCorrupt},
		"pointer elsewhere": {true, func(dir string) error { return os.WriteFile(filepath.Join(dir, pointerFile), []byte("../db-1"), 0o640) }, ErrCorrupt},
		"database gone":     {true, func(dir string) error { return os.RemoveAll(filepath.Join(dir, "db-1")) }, ErrCorrupt},
	} {
		t.Run(name, func(t *testing.T) {
			dir := start(t, c.commit)
			must(t, c.spoil(dir))
			st, err := OpenStore(dir, o, s)
			if !errors.Is(err, c.want) || (err == nil) != (c.want == nil) {
				t.Errorf("opened: %v, want %v", err, c.want)
			}
			if err == nil {
				must(t, st.Close())
			}
		})
	}
}

// createBare creates a RocksDB database that has only the default column family.
func createBare(dir string) error {
	o := grocksdb.NewDefaultOptions()
	defer o.Destroy()
	o.SetCreateIfMissing(true)
	db, err := grocksdb.OpenDb(o, dir)
	if err == nil {
		db.Close()
	}
	return err
}

func TestStoreCloseWaitsForReaders(t *testing.T) {
	o := small()
	s := newShared(t, o)
	st, err := OpenStore(t.TempDir(), o, s)
	must(t, err)
	v, err := st.View()
	must(t, err)
	closed := make(chan error, 1)
	go func() { closed <- st.Close() }()
	eventually(t, "new views are refused", func() bool {
		late, err := st.View()
		late.Close()
		return errors.Is(err, ErrClosed)
	})
	if db, release := st.DB(); db != nil {
		release()
		t.Error("a closed store gives its database")
	}
	if p := st.Position(); p != (Position{}) {
		t.Errorf("a closed store is at %s", p)
	}
	if _, err := v.System("k"); err != nil {
		t.Errorf("a view during Close: %v", err)
	}
	v.Close()
	must(t, <-closed)
	must(t, st.Close())
	if _, err := st.NewScratch(); !errors.Is(err, ErrClosed) {
		t.Errorf("a scratch of a closed store: %v", err)
	}
	if err := install(st, "x"); !errors.Is(err, ErrClosed) {
		t.Errorf("an install into a closed store: %v", err)
	}

	o.CloseTimeout = 20 * time.Millisecond
	st, err = OpenStore(t.TempDir(), o, s)
	must(t, err)
	v, err = st.View()
	must(t, err)
	if err := st.Close(); err == nil {
		t.Error("a store was closed under a view")
	}
	db := v.db
	v.Close()
	must(t, db.Close()) // otherwise the end of the process does it
}

// A start after a stop has little to replay, because that takes several times as long as writing it to files.
func TestCloseLeavesLittleToReplay(t *testing.T) {
	dir, o := t.TempDir(), Options{Profile: Default}
	st := openStore(t, dir, o)
	db, done := st.DB()
	// One write, because RocksDB may begin a flush of its own at the next one.
	putSystem(t, db, "large", strings.Repeat("x", manyUnflushed*3/2))
	before := db.Unflushed()
	done()
	must(t, st.Close())
	st = openStore(t, dir, o)
	if after := st.Unflushed(); before < manyUnflushed || after > manyUnflushed/10 {
		t.Errorf("%d bytes were in memory at the end, and %d are again after the start", before, after)
	}
}

// A stop takes no longer than it may, also if the disk is slow. Nothing is lost then.
func TestCloseDoesNotWaitForASlowDisk(t *testing.T) {
	o := Options{Profile: Default, CloseTimeout: 20 * time.Millisecond,
		Overrides: map[string]string{"rate_limiter_bytes_per_sec": "16MiB"}}
	st, err := OpenStore(t.TempDir(), o, newShared(t, o))
	must(t, err)
	db, done := st.DB()
	large := make([]byte, manyUnflushed)
	for i, r := 0, rand.New(rand.NewPCG(1, 1)); i < len(large); i++ {
		large[i] = byte(r.Uint32())
	}
	putSystem(t, db, "large", string(large))
	done()
	if err := st.Close(); err == nil {
		t.Error("it was closed during a flush")
	}
	<-db.pins.drained
	// Otherwise the end of the process does this.
	db.stopJamWatcher()
	db.rocks.Close()
}
