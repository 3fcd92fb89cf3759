package storage

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/storage/internal/rocks"
	"github.com/snipdb/snipdb/storage/snippet"
	"github.com/snipdb/snipdb/storage/testenv"
)

// TestCommitRules checks S1 and S2, and that a batch can be committed only once.
func TestCommitRules(t *testing.T) {
	dir := t.TempDir()
	o := small()
	s := newShared(t, o)
	db, err := Open(dir, o, s)
	must(t, err)
	if p := db.Position(); p != (Position{}) {
		t.Errorf("a new database is at %s", p)
	}
	b := db.NewBatch()
	b.PutSystem("k", []byte("v"))
	must(t, db.Commit(b, Position{5, 2}))
	if err := db.Commit(b, Position{6, 2}); !errors.Is(err, errCommitted) {
		t.Errorf("a batch was committed twice: %v", err)
	}
	if _, err := b.System("k"); !errors.Is(err, errCommitted) {
		t.Errorf("a committed batch can still be read: %v", err)
	}
	b.Destroy()
	if err := db.Commit(b, Position{6, 2}); !errors.Is(err, ErrClosed) {
		t.Errorf("a destroyed batch was committed: %v", err)
	}
	b = db.NewBatch()
	if err := db.Commit(b, Position{4, 3}); !errors.Is(err, ErrPosition) {
		t.Errorf("S2: the position went back: %v", err)
	}
	// A batch without writes moves the position too.
	must(t, db.Commit(b, Position{7, 3}))
	b.Destroy()
	// This batch was made before another commit, so it may have read an old state.
	stale, other := db.NewBatch(), db.NewBatch()
	must(t, db.Commit(other, Position{8, 3}))
	other.Destroy()
	if err := db.Commit(stale, Position{9, 3}); err == nil {
		t.Error("a stale batch was committed")
	}
	stale.Destroy()
	bad := db.NewBatch()
	bad.Rollback(3)
	if err := db.Commit(bad, Position{9, 3}); err == nil {
		t.Error("a batch with a failed call was committed")
	}
	bad.Destroy()
	must(t, db.Close())

	ro := o
	ro.ReadOnly = true
	db, err = Open(dir, ro, s)
	must(t, err)
	if p := db.Position(); p != (Position{8, 3}) {
		t.Errorf("S1: the position after opening is %s", p)
	}
	b = db.NewBatch()
	if err := db.Commit(b, Position{10, 3}); !errors.Is(err, ErrReadOnly) {
		t.Errorf("a commit to a database open for reading: %v", err)
	}
	b.Destroy()
	must(t, db.Close())
}

func TestUnknownFormatsAndDamageAreRefused(t *testing.T) {
	o := small()
	s := newShared(t, o)
	for _, c := range []struct {
		name   string
		damage func(w *rep)
		want   error
	}{
		{"a newer release", func(w *rep) { w.put(0, keyFormat, appendLevel(nil, NewestLevel+1, "v9")) }, ErrLevel},
		{"one without a name", func(w *rep) { w.put(0, keyFormat, appendLevel(nil, NewestLevel+1, "")) }, ErrLevel},
		{"an early build", func(w *rep) { w.put(0, keyFormat, []byte{0, 0, 0, 2}) }, ErrEarly},
		{"rows without a format", func(w *rep) { w.delete(0, keyFormat); w.put(0, []byte("x"), nil) }, ErrFormat},
		{"a damaged position", func(w *rep) { w.put(0, keyPosition, []byte("short")) }, ErrCorrupt},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			db, err := Open(dir, o, s)
			must(t, err)
			w := newRep(nil)
			c.damage(&w)
			must(t, db.rocks.WriteRep(w.bytes()))
			must(t, db.Close())
			if _, err := Open(dir, o, s); !errors.Is(err, c.want) {
				t.Errorf("Open: %v, want %v", err, c.want)
			} else if c.want == ErrLevel && !strings.Contains(err.Error(), "or a newer one") {
				t.Errorf("Open doesn't say which release to install: %v", err)
			}
		})
	}
	t.Run("a damaged file of RocksDB", func(t *testing.T) {
		dir := t.TempDir()
		db, err := Open(dir, o, s)
		must(t, err)
		must(t, db.Close())
		must(t, os.WriteFile(filepath.Join(dir, "CURRENT"), []byte("MANIFEST-999999\n"), 0o640))
		if db, err := Open(dir, o, s); err == nil {
			must(t, db.Close())
			t.Error("opened with a damaged CURRENT")
		}
	})
}

func TestMissingRowsAreReportedAsCorruption(t *testing.T) {
	db := openDB(t, t.TempDir(), small())
	var c *snippet.Collection
	var docs []*snippet.Document
	commit(t, db, func(b *Batch) {
		c = newCollection(t, b, "c")
		for i := range 4 {
			docs = append(docs, newDocument(t, b, c, fmt.Sprint("d", i), snippet.Owner{}, 5, 3))
		}
	})
	commit(t, db, func(b *Batch) {
		b.delete(cfSnippetMeta, appendSnippetKey(nil, c.ID, docs[0], 4))
		b.delete(cfText, appendTextKey(nil, c.ID, 5+2))
		b.delete(cfVectors, appendVectorKey(nil, c.ID, docs[2].Owner, 10))
		b.delete(cfDocs, appendDocumentKey(nil, c.ID, "d3"))
	})
	v, err := db.View()
	must(t, err)
	defer v.Close()
	for i, bad := range []int{4, 2, 0} {
		for _, limit := range []int{0, 1} { // read by a scan, and by key
			_, err := v.Snippets(context.Background(), c.ID, docs[i], bad*limit, limit, true)
			if !errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), fmt.Sprint("snippet ", bad)) {
				t.Errorf("document %d with limit %d: %v", i, limit, err)
			}
		}
	}
	byCreated := snippet.ListQuery{Order: snippet.ByCreated}
	if _, err := v.Documents(context.Background(), c.ID, byCreated); !errors.Is(err, ErrCorrupt) {
		t.Errorf("a row of the listing without a document: %v", err)
	}
}

// A document with many snippets is deleted by range. The batch itself must see that too.
func TestDeletingALargeDocument(t *testing.T) {
	db := openDB(t, t.TempDir(), small())
	const n = maxPointDeletes + 50
	var c *snippet.Collection
	var d, other *snippet.Document
	commit(t, db, func(b *Batch) {
		c = newCollection(t, b, "c")
		d = newDocument(t, b, c, "d", snippet.Owner{}, n, 2)
		other = newDocument(t, b, c, "e", snippet.Owner{}, 3, 2)
	})
	commit(t, db, func(b *Batch) {
		sp := b.Savepoint()
		must(t, b.DeleteDocument(c.ID, d))
		if m, err := b.SnippetMeta(c.ID, d, n-1); m != nil || err != nil {
			t.Errorf("the deleted snippet is %v, %v", m, err)
		}
		b.Rollback(sp)
		if m, err := b.SnippetMeta(c.ID, d, n-1); m == nil || err != nil {
			t.Errorf("after the rollback the snippet is %v, %v", m, err)
		}
		must(t, b.DeleteDocument(c.ID, d))
		// The batch may write to the deleted range.
		s := &snippet.Snippet{Index: 1, Number: c.NextSnippet, Content: "again"}
		must(t, b.PutSnippet(c.ID, d, s, true))
		if got, err := b.Snippet(c.ID, d, 1, true); err != nil || got == nil || got.Content != "again" {
			t.Errorf("written after the range deletion: %v, %v", got, err)
		}
		m, err := b.SnippetMeta(c.ID, d, 1)
		must(t, err)
		must(t, b.DeleteSnippetMeta(c.ID, d, 1))
		b.DeleteContent(c.ID, d, m)
	})
	v, err := db.View()
	must(t, err)
	defer v.Close()
	rows := 0
	must(t, v.Dump(context.Background(), func(cf, _, _ []byte) error {
		if strings.HasPrefix(string(cf), "snippet") || string(cf) == "embeddings" {
			rows++
		}
		return nil
	}))
	if rows != 3*other.SnippetCount {
		t.Errorf("%d rows are left, want %d of the other document", rows, 3*other.SnippetCount)
	}
}

// TestDeleteCollection also checks that the batch itself no longer sees the collection, and
// that a new one of the same name is empty.
func TestDeleteCollection(t *testing.T) {
	db := openDB(t, t.TempDir(), small())
	o := snippet.Owner{Type: "a", ID: "x"}
	var c *snippet.Collection
	var d *snippet.Document
	commit(t, db, func(b *Batch) {
		c = newCollection(t, b, "c")
		d = newDocument(t, b, c, "d", o, 2, 2)
	})
	commit(t, db, func(b *Batch) {
		newDocument(t, b, c, "e", o, 2, 2)
		must(t, b.DeleteCollection(c))
		must(t, b.DeleteCollection(c)) // again: nothing to do
		ids, _, err := b.OwnerDocuments(c.ID, o, 10)
		got, err2 := b.Document(c.ID, "d")
		m, err3 := b.SnippetMeta(c.ID, d, 0)
		n, err4 := b.CollectionCount()
		if err := errors.Join(err, err2, err3, err4); err != nil || len(ids) != 0 || got != nil || m != nil || n != 0 {
			t.Errorf("after the deletion: %v %v %v %d collections, %v", ids, got, m, n, err)
		}
		again := newCollection(t, b, "c")
		if again.ID == c.ID {
			t.Errorf("the new collection has the id of the old one, %d", again.ID)
		}
	})
}

// TestCheckpointWhileWriting takes checkpoints during commits. Each must be the complete state
// of one commit.
func TestCheckpointWhileWriting(t *testing.T) {
	testenv.Long(t)
	o := small()
	db := openDB(t, t.TempDir(), o)
	stop, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		var c *snippet.Collection
		for i := 1; ; i++ {
			select {
			case <-stop:
				return
			default:
			}
			commit(t, db, func(b *Batch) {
				if c == nil {
					c = newCollection(t, b, "c")
					b.PutSystem(SystemClusterID, []byte("cluster-1"))
				}
				newDocument(t, b, c, fmt.Sprint(i), snippet.Owner{}, 2, 256)
				b.PutSystem("last", fmt.Append(nil, i))
			})
		}
	}()
	root := t.TempDir()
	for i := range 5 {
		before := db.Position().Index
		eventually(t, "some commits", func() bool { return db.Position().Index > before+20 })
		dir := filepath.Join(root, fmt.Sprint(i))
		must(t, db.Checkpoint(dir))
		p, clusterID, err := VerifyCheckpoint(dir, o)
		must(t, err)
		if p.Index <= before || clusterID != "cluster-1" {
			t.Errorf("checkpoint at %s of %q, before it was %d", p, clusterID, before)
		}
		ro := o
		ro.ReadOnly = true
		cp, err := Open(dir, ro, newShared(t, o))
		must(t, err)
		v, err := cp.View()
		must(t, err)
		last, err := v.System("last")
		must(t, err)
		c, err := v.Collection("c")
		must(t, err)
		d, err := v.Document(c.ID, string(last))
		must(t, err)
		if string(last) != fmt.Sprint(p.Index) || d == nil {
			t.Errorf("checkpoint at %s: last %s, document %v", p, last, d)
		}
		v.Close()
		must(t, cp.Close())
	}
	close(stop)
	<-done
}

// TestCloseWaitsForViewsAndBatches checks S6.
func TestCloseWaitsForViewsAndBatches(t *testing.T) {
	o := small()
	s := newShared(t, o)
	db, err := Open(t.TempDir(), o, s)
	must(t, err)
	putSystem(t, db, "k", "v")
	v, err := db.View()
	must(t, err)
	b := db.NewBatch()
	closed := make(chan error, 1)
	go func() { closed <- db.Close() }()
	eventually(t, "new views are refused", func() bool {
		late, err := db.View()
		late.Close()
		return errors.Is(err, ErrClosed)
	})
	if got, err := v.System("k"); err != nil || string(got) != "v" {
		t.Errorf("a view during Close reads %q, %v", got, err)
	}
	if got, err := b.System("k"); err != nil || string(got) != "v" {
		t.Errorf("a batch during Close reads %q, %v", got, err)
	}
	v.Close()
	select {
	case err := <-closed:
		t.Fatalf("Close did not wait for the batch: %v", err)
	default:
	}
	b.Destroy()
	must(t, <-closed)

	// Close gives up on a view that is never closed.
	o.CloseTimeout = 20 * time.Millisecond
	db, err = Open(t.TempDir(), o, s)
	must(t, err)
	v, err = db.View()
	must(t, err)
	if err := db.Close(); err == nil || !strings.Contains(err.Error(), "1 users") {
		t.Errorf("Close with an open view: %v", err)
	}
	v.Close()
	// Otherwise the end of the process does this.
	db.stopJamWatcher()
	db.rocks.Close()
}

// TestStatsFollowTheDatabase compares the statistics before and after a flush.
func TestStatsFollowTheDatabase(t *testing.T) {
	db := openDB(t, t.TempDir(), small())
	commit(t, db, func(b *Batch) {
		c := newCollection(t, b, "c")
		newDocument(t, b, c, "d", snippet.Owner{}, 100, 1024)
	})
	before, err := db.Stats()
	must(t, err)
	must(t, db.Flush())
	v, err := db.View()
	must(t, err)
	defer v.Close()
	if _, err := v.Collection("c"); err != nil {
		t.Fatal(err)
	}
	s, err := db.Stats()
	must(t, err)
	if before.MemtableBytes < 100*4096 || s.BlobBytes < 100*4096 || s.LiveSSTBytes == 0 || s.L0Files == 0 ||
		s.Snapshots != 1 || s.Pressure <= 0 || s.Pressure >= 1 ||
		s.Stall != "none" || len(s.Options) == 0 {
		t.Errorf("stats after a flush: %+v", s)
	}
	if s.DataBytes() != s.LiveSSTBytes+s.BlobBytes+s.MemtableBytes || before.DataBytes() < 100*4096 ||
		s.Families["embeddings"].BlobBytes != s.BlobBytes {
		t.Errorf("the sums of the stats are wrong: %+v", s)
	}
}

func TestPressureIsThatOfTheClosestLimit(t *testing.T) {
	o := small()
	o.Overrides = map[string]string{"level0_slowdown_writes_trigger": "4", "level0_file_num_compaction_trigger": "4"}
	db := openDB(t, t.TempDir(), o)
	for _, c := range []struct {
		f    FamilyStats
		want float64
	}{{FamilyStats{}, 0}, {FamilyStats{L0Files: 4}, 1}, {FamilyStats{L0Files: 2}, 0.5}, {FamilyStats{ImmutableMemtables: 3}, 1},
		{FamilyStats{L0Files: 3}, 0.5}, // too few for a compaction
		{FamilyStats{PendingBytes: 8 << 30}, 1}} {
		if got := db.rocks.Pressure(cfDocs, c.f); got != c.want {
			t.Errorf("pressure of %+v is %v, want %v", c.f, got, c.want)
		}
	}
}

func TestPressureReachesOneBeforeTheLastMemtableIsFull(t *testing.T) {
	o := small()
	o.Overrides = map[string]string{"write_buffer_size": "2MiB"}
	db := openDB(t, t.TempDir(), o)
	pressure := func(immutable uint64) float64 {
		return db.rocks.Pressure(cfDocs, FamilyStats{ImmutableMemtables: immutable})
	}
	if got := pressure(2); got > 0.7 {
		t.Errorf("with an empty last memtable, the pressure is %v", got)
	}
	putPadded(t, db, "c", 1, 600<<10)
	if last, earlier := pressure(2), pressure(1); last != 1 || earlier > rocks.HarmlessPressure {
		t.Errorf("with 600 KiB in the last memtable, the pressure is %v, and in the one before %v", last, earlier)
	}
}
