package storage

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/snipdb/snipdb/storage/internal/rocks"
	"github.com/snipdb/snipdb/storage/snippet"
)

const gib = 1 << 30

// TestMain fails the package if a test leaves a C object or a goroutine behind.
func TestMain(m *testing.M) {
	code := m.Run()
	constants := string(slices.Concat(
		keyFormat, keyPosition, keyNextID, keyCollectionCount, keyIdempotencyCount))
	if constants != "fpnkn" {
		fmt.Fprintf(os.Stderr, "storage: a constant key was overwritten: %q\n", constants)
		code = 1
	}
	if n := LiveObjects(); code == 0 && n != 0 {
		fmt.Fprintf(os.Stderr, "storage: %d C objects were not freed\n", n)
		code = 1
	}
	if err := goleak.Find(); code == 0 && err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

// small returns options for tests, with little memory and short waits.
func small() Options {
	return Options{Profile: Small, MemoryBytes: rocks.MinMemoryBytes, CloseTimeout: 10 * time.Second}
}

func newShared(tb testing.TB, o Options) *Shared {
	tb.Helper()
	s, err := NewShared(o)
	must(tb, err)
	tb.Cleanup(s.Close)
	return s
}

// openDB opens a database and closes it with the test.
func openDB(tb testing.TB, dir string, o Options) *DB {
	tb.Helper()
	db, err := Open(dir, o, newShared(tb, o))
	must(tb, err)
	tb.Cleanup(func() { must(tb, db.Close()) })
	return db
}

func openStore(tb testing.TB, dir string, o Options) *Store {
	tb.Helper()
	st, err := OpenStore(dir, o, newShared(tb, o))
	must(tb, err)
	tb.Cleanup(func() { must(tb, st.Close()) })
	return st
}

func must(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

// commit fills a batch and commits it at the next index.
func commit(tb testing.TB, db *DB, fn func(b *Batch)) Position {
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
func putSystem(tb testing.TB, db *DB, key, value string) Position {
	tb.Helper()
	return commit(tb, db, func(b *Batch) { b.PutSystem(key, []byte(value)) })
}

// newCollection creates a collection in a batch.
func newCollection(tb testing.TB, b *Batch, name string) *snippet.Collection {
	tb.Helper()
	id, err := b.NewCollectionID()
	must(tb, err)
	c := &snippet.Collection{Name: name, ID: id, Metric: snippet.Cosine, Analyzer: snippet.AnalyzerStandard}
	must(tb, b.PutCollection(c))
	return c
}

// newDocument creates a document with n snippets. They have vectors of dim values if dim > 0.
func newDocument(
	tb testing.TB, b *Batch, c *snippet.Collection, id string, o snippet.Owner, n, dim int,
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

// dump returns the visible rows of a view.
func dump(tb testing.TB, v *View) map[string]string {
	tb.Helper()
	rows := map[string]string{}
	must(tb, v.Dump(context.Background(), func(cf, key, value []byte) error {
		rows[string(cf)+"/"+string(key)] = string(value)
		return nil
	}))
	return rows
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

// update writes golden files that aren't there (make golden). Those of a released format level never change.
var update = flag.Bool("update", false, "write missing golden files")

func golden(t *testing.T, name, got string) {
	t.Helper()
	path := filepath.Join("testdata", name)
	if _, err := os.Stat(path); *update && errors.Is(err, fs.ErrNotExist) {
		must(t, os.WriteFile(path, []byte(got), 0o640))
	}
	want, err := os.ReadFile(path)
	must(t, err)
	if got != string(want) {
		t.Errorf("%s differs: the encoding of stored data has changed.\ngot:\n%s\nwant:\n%s", path, got, want)
	}
}

// search is Store.Search for a database without a store.
func (db *DB) search(ctx context.Context, coll string, q *snippet.Search) (*snippet.SearchResult, Position, error) {
	s, err := db.begin(ctx, coll, q)
	if err != nil {
		return nil, Position{}, err
	}
	defer s.Close()
	result, err := s.Result()
	return result, viewOf(s.View()).position, err
}
