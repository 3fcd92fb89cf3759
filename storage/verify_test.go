package storage

import (
	"context"
	"encoding/binary"
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/storage/internal/rocks"
	"github.com/snipdb/snipdb/storage/snippet"
)

// hashedDB returns a database with some rows of every kind.
func hashedDB(t *testing.T) (*DB, *snippet.Collection, *snippet.Document) {
	t.Helper()
	db := openDB(t, t.TempDir(), small())
	var c *snippet.Collection
	var d *snippet.Document
	commit(t, db, func(b *Batch) {
		c = newCollection(t, b, "c")
		d = newDocument(t, b, c, "d", snippet.Owner{Type: "agent", ID: "a"}, 3, 4)
		newDocument(t, b, newCollection(t, b, "other"), "e", snippet.Owner{}, 2, 0)
		b.PutSystem("clock", []byte("12345678"))
		must(t, b.PutIdempotency([32]byte{1}, 100, 1, 0, []byte("row")))
		must(t, b.PutIdempotency([32]byte{2}, 200, 1, 1, []byte("another row")))
		b.MarkPoint(Position{Index: 1, Term: 1})
	})
	return db, c, d
}

func verifyNow(t *testing.T, db *DB) *Verification {
	t.Helper()
	v, err := db.View()
	must(t, err)
	defer v.Close()
	r, err := v.Verify(context.Background(), VerifyOptions{})
	must(t, err)
	return r
}

// damage writes rows without updating the hash.
type damage struct {
	rep
	db *DB
	c  *snippet.Collection
	d  *snippet.Document
}

// cf returns RocksDB's number of a column family.
func (w *damage) cf(cf int) uint32 { return w.db.rocks.FamilyID(cf) }

// swap exchanges the values of two rows.
func (w *damage) swap(t *testing.T, cf int, keys ...[]byte) {
	t.Helper()
	for i, key := range keys {
		row, err := w.db.rocks.Get(cf, nil, key, nil)
		must(t, err)
		w.put(w.cf(cf), keys[1-i], row)
	}
}

// TestVerifyFindsDamage changes rows without updating the hash.
func TestVerifyFindsDamage(t *testing.T) {
	for _, row := range []struct {
		what   string
		damage func(w *damage)
		says   string
	}{
		{"nothing", func(*damage) {}, ""},
		{"a text", func(w *damage) {
			w.put(w.cf(cfText), appendTextKey(nil, w.c.ID, 1), appendText(nil, w.d.ID, 1, "d snippet 2"))
		}, "the text ("},
		{"a vector", func(w *damage) {
			w.put(w.cf(cfVectors), appendVectorKey(nil, w.c.ID, w.d.Owner, 1), testVector(4, 7))
		}, "the vector"},
		{"a lost text", func(w *damage) {
			w.delete(w.cf(cfText), appendTextKey(nil, w.c.ID, 0))
		}, "the text ("},
		{"a lost vector", func(w *damage) {
			w.delete(w.cf(cfVectors), appendVectorKey(nil, w.c.ID, w.d.Owner, 2))
		}, "the vector"},
		{"two texts that have swapped places", func(w *damage) {
			w.swap(t, cfText, appendTextKey(nil, w.c.ID, 0), appendTextKey(nil, w.c.ID, 1))
		}, "the text ("},
		{"two vectors that have swapped places", func(w *damage) {
			w.swap(t, cfVectors, appendVectorKey(nil, w.c.ID, w.d.Owner, 0), appendVectorKey(nil, w.c.ID, w.d.Owner, 1))
		}, "the vector ("},
		{"a malformed text", func(w *damage) {
			w.put(w.cf(cfText), appendTextKey(nil, w.c.ID, 1), []byte{0xff})
		}, "the text (0 bytes, there true)"},
		{"an empty vector", func(w *damage) {
			w.put(w.cf(cfVectors), appendVectorKey(nil, w.c.ID, w.d.Owner, 1), nil)
		}, "the vector (0 bytes"},
		{"a vector of a snippet that has none", func(w *damage) {
			w.put(w.cf(cfVectors), appendVectorKey(nil, w.c.ID+1, snippet.Owner{}, 0), testVector(4, 7))
		}, "1 vectors belong to no snippet that has one"},
		{"a malformed snippet", func(w *damage) {
			w.put(w.cf(cfSnippetMeta), appendSnippetKey(nil, w.c.ID, w.d, 1), []byte{0xff})
		}, ErrCorrupt.Error()},
		{"a text of no snippet", func(w *damage) {
			w.put(w.cf(cfText), appendTextKey(nil, w.c.ID, 9), []byte("x"))
		}, "1 texts belong to no snippet"},
		{"a snippet that names the text of another one", func(w *damage) {
			row, err := w.db.rocks.Get(cfSnippetMeta, nil, appendSnippetKey(nil, w.c.ID, w.d, 1), nil)
			must(t, err)
			w.put(w.cf(cfSnippetMeta), appendSnippetKey(nil, w.c.ID, w.d, 0), row)
		}, "the rows have the hash"},
		{"a vector of no snippet, before all others", func(w *damage) {
			w.put(w.cf(cfVectors), []byte{0, 0, 0, 0, 0, 0}, []byte("x"))
		}, "1 vectors belong to no snippet"},
		{"a lost snippet", func(w *damage) {
			w.delete(w.cf(cfSnippetMeta), appendSnippetKey(nil, w.c.ID, w.d, 2))
			w.delete(w.cf(cfText), appendTextKey(nil, w.c.ID, 2))
			w.delete(w.cf(cfVectors), appendVectorKey(nil, w.c.ID, w.d.Owner, 2))
		}, "the documents say"},
		{"a truncated key of a snippet", func(w *damage) {
			w.put(w.cf(cfSnippetMeta), []byte{1}, []byte("x"))
		}, "key 01 is no such key"},
		{"rows without a key", func(w *damage) {
			w.put(w.cf(cfMeta), nil, []byte("x"))
			w.put(w.cf(cfIdempotency), nil, []byte("x"))
		}, "the rows have the hash"},
		{"a lost document", func(w *damage) {
			w.delete(w.cf(cfDocs), appendDocumentKey(nil, w.c.ID, w.d.ID))
		}, "the rows have the hash"},
		{"a listing row too many", func(w *damage) {
			w.put(w.cf(cfListing), appendTimeKey(nil, w.c.ID, listCreated, 1, 99), []byte("d"))
		}, "collection 1: the rows have the sum"},
		{"a system row", func(w *damage) {
			w.put(w.cf(cfMeta), appendSystemKey(nil, "clock"), []byte("12345679"))
		}, "the rows have the hash"},
		{"an idempotency row", func(w *damage) {
			w.put(w.cf(cfIdempotency), appendIdempotencyKey(nil, [32]byte{1}), []byte("x"))
		}, "idempotency rows"},
		{"the hash", func(w *damage) {
			w.put(w.cf(cfMeta), keyHash, make([]byte, snippet.SumBytes))
		}, "the state hash is 0000"},
		{"a collection's sum", func(w *damage) {
			w.delete(w.cf(cfMeta), appendHashKey(nil, w.c.ID))
		}, "stored is 0000"},
	} {
		t.Run(row.what, func(t *testing.T) {
			w := &damage{rep: newRep(nil)}
			w.db, w.c, w.d = hashedDB(t)
			row.damage(w)
			must(t, w.db.rocks.WriteRep(w.bytes()))
			r := verifyNow(t, w.db)
			if r.OK() != (row.says == "") || !strings.Contains(strings.Join(r.Problems, "\n"), row.says) {
				t.Errorf("%+v; want %q", r, row.says)
			}
		})
	}
}

// Looking up each snippet's rows would be most of the cost of a check, so an intact family must need no lookups.
func TestVerifyLooksUpRowsOnlyToNameDamage(t *testing.T) {
	db, c, d := hashedDB(t)
	for cf, key := range map[int][]byte{
		cfText:    appendTextKey(nil, c.ID, 1),
		cfVectors: appendVectorKey(nil, c.ID, d.Owner, 1),
	} {
		rowsRead := func() int64 {
			v, err := db.View()
			must(t, err)
			defer v.Close()
			s, err := v.begin()
			must(t, err)
			defer s.end()
			r := &verifier{session: s, ctx: t.Context(), colls: map[uint32]*verifiedCollection{}}
			must(t, r.snippets())
			return r.out.Rows
		}
		intact := rowsRead()
		w := &damage{rep: newRep(nil), db: db}
		w.put(w.cf(cf), key, appendText(nil, d.ID, 1, "other content"))
		must(t, db.rocks.WriteRep(w.bytes()))
		if damaged := rowsRead(); intact >= damaged {
			t.Errorf("%s: %d rows were read while it was intact, and %d after damage",
				rocks.FamilyName(cf), intact, damaged)
		}
	}
}

func TestVerifyKeepsItsRateAndStopsWithItsContext(t *testing.T) {
	db := openDB(t, t.TempDir(), small())
	commit(t, db, func(b *Batch) {
		c := newCollection(t, b, "c")
		newDocument(t, b, c, "d", snippet.Owner{}, 4*checkEvery, 0)
	})
	v, err := db.View()
	must(t, err)
	defer v.Close()
	var rows int64
	start := time.Now()
	const bytes, rate = 40_000, 200_000 // the database has more bytes
	r, err := v.Verify(context.Background(),
		VerifyOptions{BytesPerSecond: rate, Progress: func(n, _ int64) { rows = n }})
	must(t, err)
	if !r.OK() || rows < 4*checkEvery || r.Rows < rows || r.Bytes < bytes {
		t.Errorf("%+v, the progress was %d rows", r, rows)
	}
	if took, least := time.Since(start), bytes*time.Second/rate; took < least {
		t.Errorf("it took %v, want at least %v at that rate", took, least)
	}
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if _, err := v.Verify(ctx, VerifyOptions{}); !errors.Is(err, context.Canceled) {
		t.Errorf("with a context that has ended: %v", err)
	}
	slow, stop := context.WithTimeout(context.Background(), 20*time.Millisecond)
	defer stop()
	if _, err := v.Verify(slow, VerifyOptions{BytesPerSecond: 1}); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("while it waits for its rate: %v", err)
	}
}

// The same rows must have the same hash, however they were written. The recorded hashes are kept
// over a restart.
func TestStateHashDependsOnTheRowsOnly(t *testing.T) {
	dir := t.TempDir()
	db := openDB(t, filepath.Join(dir, "a"), small())
	hashOf := func(db *DB) snippet.Sum {
		v, err := db.View()
		must(t, err)
		defer v.Close()
		sum, _, err := v.StateHash()
		must(t, err)
		return sum
	}
	if !hashOf(db).IsZero() {
		t.Error("the hash of an empty state isn't 0")
	}
	commit(t, db, func(b *Batch) { b.PutSystem("x", []byte("1")) })
	one := hashOf(db)
	commit(t, db, func(b *Batch) { b.PutSystem("y", []byte("2")) })
	two := hashOf(db)
	other := openDB(t, filepath.Join(dir, "b"), small())
	commit(t, other, func(b *Batch) {
		b.PutSystem("y", []byte("wrong"))
		b.PutSystem("z", []byte("3"))
		b.PutSystem("y", []byte("2"))
	})
	commit(t, other, func(b *Batch) {
		b.DeleteSystem("z")
		b.DeleteSystem("never there")
		b.PutSystem("x", []byte("1"))
	})
	if hashOf(other) != two || one == two || one.IsZero() {
		t.Errorf("hashes %v, %v, %v", one, two, hashOf(other))
	}
	for i := range MaxPoints + 3 {
		at := Position{Index: uint64(100 + i), Term: 2}
		b := db.NewBatch()
		b.PutSystem("i", binary.BigEndian.AppendUint64(nil, uint64(i)))
		b.MarkPoint(at)
		must(t, db.Commit(b, at))
		b.Destroy()
	}
	must(t, db.Close())
	db = openDB(t, filepath.Join(dir, "a"), small())
	v, err := db.View()
	must(t, err)
	defer v.Close()
	sum, points, err := v.StateHash()
	must(t, err)
	if last := (Point{Index: 102 + MaxPoints, Term: 2, Sum: sum}); len(points) != MaxPoints ||
		points[MaxPoints-1] != last || points[0].Index != 103 {
		t.Errorf("%d points, from %v to %v, want to %v", len(points), points[0], points[len(points)-1], last)
	}
}
