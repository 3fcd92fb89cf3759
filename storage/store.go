package storage

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/snipdb/snipdb/storage/atomicfile"
	"github.com/snipdb/snipdb/storage/failpoint"
)

// The names within a store's directory.
const (
	pointerFile   = "CURRENT_DB"
	pointerTmp    = pointerFile + ".tmp" // what a crash in atomicfile.Write leaves
	dbPrefix      = "db-"
	scratchPrefix = "restore-"
)

// pointerPattern is what the pointer file holds: the name of a database's
// directory, never a path.
var pointerPattern = regexp.MustCompile(`^db-([1-9][0-9]{0,17})$`)

// folderPattern matches the directories that a store creates. It leaves all others alone.
var folderPattern = regexp.MustCompile(`^(` + dbPrefix + `|` + scratchPrefix + `)[1-9][0-9]{0,17}$`)

// Store is the live database of a node and its directory. A restored state
// takes its place while readers are still in the old one.
//
//	<dir>/CURRENT_DB    names the live database: "db-3"
//	<dir>/db-3/         the live database
//	<dir>/restore-7/    a scratch directory, gone after a restart
//
// Invariant S5: CURRENT_DB names a complete, verified database on stable
// storage at every moment after the first open.
type Store struct {
	dir    string
	opts   Options
	shared *Shared
	log    *slog.Logger
	// current is the live generation; nil after Close.
	current atomic.Pointer[generation]
	// changes serialises Install, NewScratch and Close. No reader and no
	// commit takes it.
	changes sync.Mutex
	closed  bool
	// serial is the last number used for a directory.
	serial int
	// retiring counts old generations that wait for their readers.
	retiring sync.WaitGroup
	// resizing guards memoryLimits, which is nil until SetMemoryLimits is called. Lock order: changes, then resizing.
	resizing     sync.Mutex
	memoryLimits *MemoryLimits
}

// generation is a database that is or was the live one.
type generation struct {
	db   *DB
	name string
	pins *pins
}

// OpenStore removes what a crash left half-done and opens the live database, or makes the
// first one. A store that has databases but no pointer file is refused with ErrCorrupt: an
// operator must decide.
func OpenStore(dir string, o Options, s *Shared) (*Store, error) {
	if o.ReadOnly {
		return nil, fmt.Errorf("storage: open store %s: %w: open the live database with Open", dir, ErrReadOnly)
	}
	st := &Store{dir: dir, opts: o, shared: s, log: o.logger()}
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return nil, fmt.Errorf("storage: open store: %w", err)
	}
	name, err := readPointer(dir)
	if err != nil {
		return nil, fmt.Errorf("storage: open store %s: %w", dir, err)
	}
	if name == "" {
		if err := st.checkUnused(); err != nil {
			return nil, fmt.Errorf("storage: open store %s: %w", dir, err)
		}
	}
	if err := st.sweep(name); err != nil {
		return nil, fmt.Errorf("storage: open store %s: %w", dir, err)
	}
	if name == "" {
		name, err = st.first()
	} else if _, statErr := os.Stat(filepath.Join(dir, name)); statErr != nil {
		err = fmt.Errorf("%s names %s, which can't be read: %w: %w", pointerFile, name, ErrCorrupt, statErr)
	}
	if err != nil {
		return nil, fmt.Errorf("storage: open store %s: %w", dir, err)
	}
	st.serial = max(st.serial, serialOf(name))
	db, err := Open(filepath.Join(dir, name), o, s)
	if err != nil {
		return nil, err
	}
	db.warm()
	st.current.Store(&generation{db: db, name: name, pins: newPins()})
	return st, nil
}

// LiveDir returns the directory of a store's live database, or "" if there is none. It is
// for tools that open it read-only.
func LiveDir(dir string) (string, error) {
	name, err := readPointer(dir)
	if err != nil || name == "" {
		return "", err
	}
	return filepath.Join(dir, name), nil
}

// readPointer returns what the pointer file names, or "" if there is no file.
func readPointer(dir string) (string, error) {
	b, err := os.ReadFile(filepath.Join(dir, pointerFile))
	if errors.Is(err, os.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	name := strings.TrimSuffix(string(b), "\n")
	if !pointerPattern.MatchString(name) {
		return "", fmt.Errorf("%s holds %q, which is not the name of a database: %w", pointerFile, name, ErrCorrupt)
	}
	return name, nil
}

func serialOf(name string) int {
	n, _ := strconv.Atoi(strings.TrimPrefix(strings.TrimPrefix(name, dbPrefix), scratchPrefix))
	return n
}

// checkUnused accepts a store without a pointer file only if nothing was ever committed in
// it, as after a crash during the first open.
func (st *Store) checkUnused() error {
	entries, err := os.ReadDir(st.dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if !pointerPattern.MatchString(e.Name()) {
			continue
		}
		o := st.opts
		o.ReadOnly = true
		db, err := Open(filepath.Join(st.dir, e.Name()), o, st.shared)
		if err != nil {
			// Earlier releases created the first database in place, so a crash may have left a part of one. Its
			// creation ends with a flush of the format row, and nothing is committed before that.
			unfinished := errors.Is(err, ErrFormat) || hasNoTables(filepath.Join(st.dir, e.Name()))
			if unfinished {
				continue
			}
			return fmt.Errorf("%s is missing, and %s may have data: %w: %w", pointerFile, e.Name(), ErrCorrupt, err)
		}
		p := db.Position()
		if err := db.Close(); err != nil {
			return err
		}
		if p != (Position{}) {
			return fmt.Errorf("%s is missing, but %s has data up to %s; if that is the live state, write its name to %s: %w",
				pointerFile, e.Name(), p, filepath.Join(st.dir, pointerFile), ErrCorrupt)
		}
	}
	return nil
}

// hasNoTables reports whether a database's directory is known to contain no table file.
func hasNoTables(dir string) bool {
	entries, err := os.ReadDir(dir)
	isTable := func(e os.DirEntry) bool { return filepath.Ext(e.Name()) == ".sst" }
	return err == nil && !slices.ContainsFunc(entries, isTable)
}

// sweep removes all scratch directories, and all databases except the live one.
func (st *Store) sweep(live string) error {
	entries, err := os.ReadDir(st.dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		name := e.Name()
		own := folderPattern.MatchString(name) || name == pointerTmp
		if !own || name == live {
			continue
		}
		st.serial = max(st.serial, serialOf(name))
		failpoint.Hit(failpoint.SweepBefore)
		st.log.Info("removing leftovers of an earlier run", "component", "storage", "path", filepath.Join(st.dir, name))
		if err := os.RemoveAll(filepath.Join(st.dir, name)); err != nil {
			return err
		}
	}
	return nil
}

// first makes the first database and then the pointer to it. RocksDB creates a database in many steps, so that happens
// in a scratch directory, which the next open removes after a crash.
func (st *Store) first() (string, error) {
	scratch, err := st.NewScratch()
	if err != nil {
		return "", err
	}
	db, err := Open(scratch, st.opts, st.shared)
	if err != nil {
		return "", err
	}
	if err := db.Close(); err != nil {
		return "", err
	}
	failpoint.Hit(failpoint.CreateBeforeRename)
	name := dbPrefix + strconv.Itoa(st.serial)
	if err := os.Rename(scratch, filepath.Join(st.dir, name)); err != nil {
		return "", err
	}
	if err := atomicfile.SyncDir(st.dir); err != nil { // the directory must exist before the pointer names it
		return "", err
	}
	return name, st.writePointer(name)
}

// writePointer changes the pointer file atomically and durably.
func (st *Store) writePointer(name string) error {
	return atomicfile.Write(filepath.Join(st.dir, pointerFile), strings.NewReader(name+"\n"), atomicfile.Options{
		Mode:         0o640,
		BeforeRename: func() error { return failpoint.Error(failpoint.PointerBeforeRename) },
		AfterRename:  func() { failpoint.Hit(failpoint.PointerAfterRename) },
	})
}

// syncTree makes all files of a database's directory and their names durable.
func syncTree(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if !e.Type().IsRegular() {
			return fmt.Errorf("%s is not a regular file: %w", filepath.Join(dir, e.Name()), ErrCorrupt)
		}
		f, err := os.Open(filepath.Join(dir, e.Name()))
		if err != nil {
			return err
		}
		if err := errors.Join(f.Sync(), f.Close()); err != nil {
			return err
		}
	}
	return atomicfile.SyncDir(dir)
}

// pin returns the live generation, pinned, or nil once the store is closed.
func (st *Store) pin() *generation {
	for {
		g := st.current.Load()
		if g == nil || g.pins.acquire() {
			return g
		}
		// It was replaced in between: take the new one.
	}
}

// DB pins the live database until the returned function is called. After Close it returns
// a nil DB.
func (st *Store) DB() (*DB, func()) {
	g := st.pin()
	if g == nil {
		return nil, func() {}
	}
	var once sync.Once
	return g.db, func() { once.Do(g.pins.release) }
}

// withDB calls use with the live database, which stays open meanwhile. verb is for the error of a closed store.
func withDB[T any](st *Store, verb string, use func(*DB) (T, error)) (none T, _ error) {
	db, release := st.DB()
	defer release()
	if err := db.enter(verb); err != nil {
		return none, err
	}
	defer db.pins.release()
	return use(db)
}

// isLive reports whether the store is open, and no snapshot has replaced the database.
func (st *Store) isLive(db *DB) bool {
	g := st.current.Load()
	return g != nil && g.db == db
}

// View makes a view of the live database. It stays valid if another database is installed.
func (st *Store) View() (*View, error) {
	g := st.pin()
	if g == nil {
		return nil, fmt.Errorf("storage: view: %w", ErrClosed)
	}
	v, err := g.db.View()
	if err != nil {
		g.pins.release()
		return nil, err
	}
	v.after = g.pins.release
	return v, nil
}

// Position returns the position of the live database; zero once closed.
func (st *Store) Position() Position {
	if g := st.current.Load(); g != nil {
		return g.db.Position()
	}
	return Position{}
}

// Stats returns the statistics of the live database.
func (st *Store) Stats() (Stats, error) {
	db, release := st.DB()
	defer release()
	return db.Stats()
}

// RocksDBStats is Stats without the figures of the search indexes, so its cost doesn't grow with the collections.
func (st *Store) RocksDBStats() (Stats, error) {
	db, release := st.DB()
	defer release()
	return db.rocksDBStats()
}

// Detail returns the detailed statistics of the live database.
func (st *Store) Detail() (Detail, error) {
	return withDB(st, "read properties of", func(db *DB) (Detail, error) { return db.rocks.Detail() })
}

// Damage repeats the last read that has failed, and returns its error if it fails again.
func (st *Store) Damage() error {
	open, err := withDB(st, "check", func(db *DB) (bool, error) { return true, db.rocks.Damage() })
	if !open { // the store is closed
		return nil
	}
	return err
}

// Flush writes the memtables of the live database to files.
func (st *Store) Flush() error {
	db, release := st.DB()
	defer release()
	return db.Flush()
}

// Unflushed returns how many bytes the live database will still write to files; 0
// once closed.
func (st *Store) Unflushed() uint64 {
	db, release := st.DB()
	defer release()
	return db.Unflushed()
}

// StoredBytes returns the bytes of the values that have been committed to the live database since it was opened. It is
// 0 once the store is closed.
func (st *Store) StoredBytes() uint64 {
	db, release := st.DB()
	defer release()
	if db == nil {
		return 0
	}
	return db.storedBytes.Load()
}

// NewScratch makes an empty directory on the store's file system for the files of a
// database, which Install takes over. The next open removes one that was not installed.
func (st *Store) NewScratch() (string, error) {
	st.changes.Lock()
	defer st.changes.Unlock()
	if st.closed {
		return "", fmt.Errorf("storage: new scratch directory: %w", ErrClosed)
	}
	st.serial++
	dir := filepath.Join(st.dir, scratchPrefix+strconv.Itoa(st.serial))
	if err := os.Mkdir(dir, 0o750); err != nil {
		return "", fmt.Errorf("storage: new scratch directory: %w", err)
	}
	return dir, nil
}

// Install makes the database in a scratch directory the live one. It verifies all of it,
// syncs it, points CURRENT_DB to it and replaces the handle. The old database is closed
// and deleted when its last reader leaves. After an error the old database stays the live
// one, also after a restart, and the scratch directory is removed. accept may refuse the
// database by its position and its cluster's id.
func (st *Store) Install(scratch string, accept func(at Position, clusterID string) error) error {
	st.changes.Lock()
	defer st.changes.Unlock()
	if st.closed {
		return fmt.Errorf("storage: install: %w", ErrClosed)
	}
	name := filepath.Base(scratch)
	if filepath.Dir(filepath.Clean(scratch)) != filepath.Clean(st.dir) || !strings.HasPrefix(name, scratchPrefix) {
		return fmt.Errorf("storage: install %s: it is not a scratch directory of %s", scratch, st.dir)
	}
	old := st.current.Load()
	g, err := st.prepare(scratch, accept)
	if err == nil {
		err = st.point(g, old)
	}
	if err != nil {
		err = errors.Join(err, os.RemoveAll(scratch))
		return fmt.Errorf("storage: install %s: %w", scratch, err)
	}
	failpoint.Hit(failpoint.SwapBefore)
	st.current.Store(g)
	old.db.vectors.Free() // its readers may stay for long, and the new one needs the memory
	old.db.filters.Free()
	st.inheritMemoryLimits(g.db)
	g.db.warm()
	failpoint.Hit(failpoint.SwapAfter)
	st.retire(old)
	return nil
}

// prepare verifies a scratch directory, renames it to its final name and opens it.
func (st *Store) prepare(scratch string, accept func(Position, string) error) (*generation, error) {
	want, clusterID, err := VerifyCheckpoint(scratch, st.opts)
	if err == nil {
		err = accept(want, clusterID)
	}
	if err != nil {
		return nil, err
	}
	if err := syncTree(scratch); err != nil {
		return nil, err
	}
	failpoint.Hit(failpoint.InstallVerified)
	st.serial++
	g := &generation{name: dbPrefix + strconv.Itoa(st.serial), pins: newPins()}
	dir := filepath.Join(st.dir, g.name)
	if err := os.Rename(scratch, dir); err != nil {
		return nil, err
	}
	failpoint.Hit(failpoint.InstallAfterRename)
	g.db, err = Open(dir, st.opts, st.shared)
	if err == nil && g.db.Position() != want {
		err = errors.Join(fmt.Errorf("the position is %s, it was %s: %w", g.db.Position(), want, ErrCorrupt),
			g.db.Close())
	}
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	return g, nil
}

// point makes the pointer file name the new generation. After an error it restores the
// old name and deletes the new generation. If that fails too, both directories stay,
// because the file may name either.
func (st *Store) point(g, old *generation) error {
	err := atomicfile.SyncDir(st.dir) // the new directory must exist before the pointer names it
	if err == nil {
		err = st.writePointer(g.name)
	}
	if err == nil {
		return nil
	}
	if back := st.writePointer(old.name); back != nil {
		return errors.Join(err, fmt.Errorf("the pointer could not be restored: %w", back), g.db.Close())
	}
	return errors.Join(err, g.db.Close(), os.RemoveAll(filepath.Join(st.dir, g.name)))
}

// retire closes and deletes a replaced generation when its last reader leaves.
func (st *Store) retire(g *generation) {
	g.pins.close()
	st.retiring.Go(func() {
		<-g.pins.drained // Close limits this wait
		if err := g.db.Close(); err != nil {
			// A batch or view was never closed. The next open removes the files.
			st.log.Error("can't close a replaced database", "component", "storage", "db", g.name, "err", err)
			return
		}
		failpoint.Hit(failpoint.RetireBefore)
		if err := os.RemoveAll(filepath.Join(st.dir, g.name)); err != nil {
			st.log.Error("can't remove a replaced database; the next start will", "component", "storage", "db", g.name,
				"err", err)
		}
		failpoint.Hit(failpoint.RetireAfter)
	})
}

// Close waits until all readers have left, and closes the store. If that takes longer than
// Options.CloseTimeout, it returns an error and leaves their databases open. Calling it
// again does nothing.
func (st *Store) Close() error {
	st.changes.Lock()
	defer st.changes.Unlock()
	if st.closed {
		return nil
	}
	st.closed = true
	g := st.current.Swap(nil)
	g.pins.close()
	err := g.pins.wait(st.opts.closeTimeout())
	if err == nil {
		st.flushLast(g.db)
		err = g.db.Close()
	}
	return errors.Join(wrapClose(st.dir, err), st.waitRetired())
}

// manyUnflushed is the size of the memtables, in bytes, from which they are flushed before the database is closed.
const manyUnflushed = 8 << 20

// flushLast starts to flush large memtables, if there is room on the disk. Otherwise the next start would have to replay
// them from the write-ahead log, which takes several times as long. DB.Close waits for the flush only up to its timeout
// for readers, because a slow disk may need minutes, and a supervisor would kill the process meanwhile.
func (st *Store) flushLast(db *DB) {
	unflushed := int64(db.Unflushed())
	if unflushed < manyUnflushed || db.Reclaimer.LeftBytes() < 3*unflushed || !db.pins.acquire() {
		return
	}
	go func() {
		defer db.pins.release()
		if err := db.rocks.Flush(); err != nil {
			st.log.Warn("can't flush the database, so the next start takes longer", "component", "storage", "err", err)
		}
	}()
}

func wrapClose(dir string, err error) error {
	if err != nil {
		return fmt.Errorf("storage: close store %s: %w", dir, err)
	}
	return nil
}

// waitRetired waits for the readers of old generations.
func (st *Store) waitRetired() error {
	done := newPins()
	done.acquire()
	done.close()
	go func() {
		st.retiring.Wait()
		done.release()
	}()
	return wrapClose(st.dir, done.wait(st.opts.closeTimeout()))
}
