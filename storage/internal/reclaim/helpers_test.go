package reclaim_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"go.uber.org/goleak"
	"golang.org/x/sys/unix"

	"github.com/snipdb/snipdb/storage"
	"github.com/snipdb/snipdb/storage/internal/reclaim"
	"github.com/snipdb/snipdb/storage/internal/rocks"
	"github.com/snipdb/snipdb/storage/snippet"
)

// The tests of this package are external, because they write their rows with package storage, which imports it.

const (
	kib = 1 << 10
	mib = 1 << 20
	gib = 1 << 30
)

// TestMain fails the package if a test leaves a C object or a goroutine behind.
func TestMain(m *testing.M) {
	code := m.Run()
	if n, err := rocks.LiveObjects(), goleak.Find(); code == 0 && (n != 0 || err != nil) {
		fmt.Fprintf(os.Stderr, "reclaim: %d C objects were not freed; goroutines: %v\n", n, err)
		code = 1
	}
	os.Exit(code)
}

// DB is a database with its Reclaimer.
type DB struct {
	*storage.DB
	*reclaim.Reclaimer
	rocks  *rocks.DB
	shared *rocks.Shared
}

func dbOf(db *storage.DB) *DB {
	n := db.Reclaimer.Rocks()
	return &DB{db, db.Reclaimer, n, n.Shared}
}

// liveDB returns the database of a store, which is pinned until the test ends.
func liveDB(t *testing.T, st *storage.Store) *DB {
	db, release := st.DB()
	t.Cleanup(release)
	return dbOf(db)
}

// reclaimOnce is Store.Reclaim for a database without a store or a snapshot.
func (db *DB) reclaimOnce(ctx context.Context) (again bool, err error) {
	return db.Reclaim(ctx, 0, false, func() bool { return true })
}

// small returns options for tests, with little memory and short waits.
func small() storage.Options {
	return storage.Options{Profile: storage.Small, MemoryBytes: rocks.MinMemoryBytes, CloseTimeout: 10 * time.Second}
}

func newShared(tb testing.TB, o storage.Options) *storage.Shared {
	tb.Helper()
	s, err := storage.NewShared(o)
	must(tb, err)
	tb.Cleanup(s.Close)
	return s
}

// openDB opens a database and closes it with the test.
func openDB(tb testing.TB, dir string, o storage.Options) *DB {
	tb.Helper()
	db, err := storage.Open(dir, o, newShared(tb, o))
	must(tb, err)
	tb.Cleanup(func() { must(tb, db.Close()) })
	return dbOf(db)
}

func openStore(tb testing.TB, dir string, o storage.Options) *storage.Store {
	tb.Helper()
	st, err := storage.OpenStore(dir, o, newShared(tb, o))
	must(tb, err)
	tb.Cleanup(func() { must(tb, st.Close()) })
	return st
}

// smallDisk mounts a file system of that size in memory.
func smallDisk(t *testing.T, size int) string {
	t.Helper()
	dir := t.TempDir()
	if err := unix.Mount("snipdb-test", dir, "tmpfs", 0, fmt.Sprintf("size=%d,mode=0700", size)); err != nil {
		if errors.Is(err, unix.EPERM) || errors.Is(err, unix.EACCES) || errors.Is(err, unix.ENOSYS) {
			t.Skipf("a small file system can't be mounted here (%v): run as root, with CAP_SYS_ADMIN", err)
		}
		t.Fatal(err)
	}
	t.Cleanup(func() { must(t, unix.Unmount(dir, 0)) })
	return dir
}

func must(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

// eventually waits until the condition holds.
func eventually(tb testing.TB, what string, cond func() bool) {
	tb.Helper()
	deadline := time.Now().Add(20 * time.Second)
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()
	for !cond() {
		if time.Now().After(deadline) {
			tb.Fatalf("not within 20 seconds: %s", what)
		}
		<-tick.C
	}
}

// commit fills a batch and commits it at the next index.
func commit(tb testing.TB, db *DB, fn func(b *storage.Batch)) storage.Position {
	tb.Helper()
	b := db.NewBatch()
	defer b.Destroy()
	fn(b)
	at := db.Position()
	at.Index, at.Term = at.Index+1, 1
	must(tb, db.Commit(b, at))
	return at
}

// putSystem commits one system row.
func putSystem(tb testing.TB, db *DB, key, value string) storage.Position {
	tb.Helper()
	return commit(tb, db, func(b *storage.Batch) { b.PutSystem(key, []byte(value)) })
}

// newCollection creates a collection in a batch.
func newCollection(tb testing.TB, b *storage.Batch, name string) *snippet.Collection {
	tb.Helper()
	id, err := b.NewCollectionID()
	must(tb, err)
	c := &snippet.Collection{Name: name, ID: id, Metric: snippet.Cosine, Analyzer: snippet.AnalyzerStandard}
	must(tb, b.PutCollection(c))
	return c
}

// newDocument creates a document with n snippets. They have vectors of dim values if dim > 0.
func newDocument(
	tb testing.TB, b *storage.Batch, c *snippet.Collection, id string, o snippet.Owner, n, dim int,
) *snippet.Document {
	tb.Helper()
	c.LastOrdinal++
	d := &snippet.Document{ID: id, Owner: o, Ordinal: c.LastOrdinal, Title: "title of " + id, SnippetCount: n}
	if dim > 0 {
		d.EmbeddedCount = n
	}
	for i := range n {
		text := fmt.Sprintf("%s snippet %d", id, i)
		s := &snippet.Snippet{
			Index:       i,
			Number:      c.NextSnippet,
			Content:     text,
			ContentHash: snippet.HashContent(text),
			Revision:    c.LastOrdinal,
		}
		if dim > 0 {
			s.Embedded = true
			s.Model = "m"
			s.Vector = testVector(dim, i)
		}
		c.NextSnippet++
		must(tb, b.PutSnippet(c.ID, d, s, true))
	}
	must(tb, b.PutDocument(c.ID, d, nil))
	return d
}

func testVector(dim, seed int) snippet.Vector {
	values := make([]float32, dim)
	for i := range values {
		values[i] = float32(seed+1) / float32(i+1)
	}
	return snippet.VectorOf(values)
}

// put stores a document and its collection, as commands do.
func put(
	tb testing.TB, b *storage.Batch, c *snippet.Collection, id string, o snippet.Owner, n, dim int,
) *snippet.Document {
	tb.Helper()
	d := newDocument(tb, b, c, id, o, n, dim)
	if dim > 0 {
		c.Dimension = dim
	}
	must(tb, b.PutCollection(c))
	return d
}

func owner(i int) snippet.Owner { return snippet.Owner{Type: "agent", ID: fmt.Sprint("o", i)} }

// dump returns the visible rows of a view.
func dump(tb testing.TB, v *storage.View) map[string]string {
	tb.Helper()
	rows := map[string]string{}
	must(tb, v.Dump(context.Background(), func(cf, key, value []byte) error {
		rows[string(cf)+"/"+string(key)] = string(value)
		return nil
	}))
	return rows
}
