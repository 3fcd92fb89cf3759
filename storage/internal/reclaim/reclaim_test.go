package reclaim_test

import (
	"context"
	"fmt"
	"maps"
	"testing"

	"github.com/snipdb/snipdb/storage"
	"github.com/snipdb/snipdb/storage/diskspace"
	"github.com/snipdb/snipdb/storage/internal/rocks"
	"github.com/snipdb/snipdb/storage/snippet"
	"github.com/snipdb/snipdb/storage/testenv"
)

// filled is a store whose files have 400 documents with vectors, 6 MiB in all.
type filled struct {
	*storage.Store
	t    *testing.T
	coll *snippet.Collection
	docs []*snippet.Document
	full uint64 // bytes in files at first
}

func newFilled(t *testing.T) *filled { return newFilledIn(t, t.TempDir()) }

func newFilledIn(t *testing.T, dir string) *filled {
	o := small()
	o.Overrides = map[string]string{"snippet_text.write_buffer_size": "64KiB", "blob_file_size": "1MiB"}
	w := &filled{Store: openStore(t, dir, o), t: t}
	w.change(func(b *storage.Batch) {
		w.coll = newCollection(t, b, "c")
		for i := range 400 {
			w.docs = append(w.docs, newDocument(t, b, w.coll, fmt.Sprint("d", i), snippet.Owner{}, 4, 1024))
		}
		w.count(b, len(w.docs))
	})
	must(t, w.Flush())
	w.full = w.files()
	return w
}

func (w *filled) change(fn func(b *storage.Batch)) {
	db, release := w.DB()
	defer release()
	commit(w.t, dbOf(db), fn)
}

func (w *filled) count(b *storage.Batch, documents int) {
	w.coll.Documents, w.coll.Snippets, w.coll.Embedded = uint64(documents), uint64(4*documents), uint64(4*documents)
	must(w.t, b.PutCollection(w.coll))
}

// deleteEvery deletes every nth document, so that each file keeps some.
func (w *filled) deleteEvery(n int) {
	w.change(func(b *storage.Batch) {
		for i := 0; i < len(w.docs); i += n {
			must(w.t, b.DeleteDocument(w.coll.ID, w.docs[i]))
		}
		w.count(b, len(w.docs)-len(w.docs)/n)
	})
}

func (w *filled) files() uint64 {
	s, err := w.Stats()
	must(w.t, err)
	return s.LiveSSTBytes + s.BlobBytes
}

// leaveRoom sets the threshold above the free space, such that compactions may write about the given bytes.
func (w *filled) leaveRoom(bytes int64) {
	db := liveDB(w.t, w.Store)
	free, _, err := diskspace.Measure(db.Dir)
	must(w.t, err)
	db.Threshold = 2 * (int64(free) - bytes)
}

func (w *filled) reclaims(snapshot uint64, want bool, percent uint64) {
	w.t.Helper()
	again, err := w.Reclaim(w.t.Context(), snapshot, false)
	if got := 100 * w.files() / w.full; err != nil || again != want || got > percent || got+10 < percent {
		w.t.Fatalf("%v, %v, and %d %% of the bytes are left; want %v and %d %%", again, err, got, want, percent)
	}
}

func TestTheSpaceOfDeletedDocumentsIsGivenBack(t *testing.T) {
	w := newFilled(t)
	w.reclaims(w.full, false, 105)
	w.deleteEvery(2)
	w.reclaims(w.full, true, 55)
	w.reclaims(w.full, true, 55) // the snapshot still has them
	w.reclaims(w.files(), false, 55)
	v, err := w.View()
	must(t, err)
	defer v.Close()
	for i := 1; i < len(w.docs); i += 2 {
		s, err := v.Snippets(t.Context(), w.coll.ID, w.docs[i], 0, 4, true)
		if err != nil || len(s[3].Vector) != 4*1024 {
			t.Fatalf("document %d: %v", i, err)
		}
	}
}

func TestTheSpaceOfADeletedCollectionIsGivenBack(t *testing.T) {
	w := newFilled(t)
	w.change(func(b *storage.Batch) { must(t, b.DeleteCollection(w.coll)) })
	w.reclaims(0, true, 1)
}

func TestFewDeletionsAreWorthACompactionOnlyOnALowDisk(t *testing.T) {
	w := newFilled(t)
	w.deleteEvery(8)
	w.reclaims(0, false, 105)
	free, _, err := diskspace.Measure(t.TempDir())
	must(t, err)
	w.leaveRoom(int64(free) / 4)
	w.reclaims(0, true, 90)
}

// What ends a compaction early does no harm, and the next one does the rest.
func TestACompactionEndsWithoutRoomOrTime(t *testing.T) {
	t.Parallel() // RocksDB waits for a second after each refusal
	w := newFilled(t)
	w.deleteEvery(2)
	liveDB(t, w.Store).shared.SetRoom(1)
	if again, err := w.Reclaim(t.Context(), 0, false); !again || err == nil {
		t.Errorf("without room: %v, %v", again, err)
	}
	liveDB(t, w.Store).shared.SetRoom(1 << 40)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, _ = w.Reclaim(ctx, 0, false) // it may be done before it notices
	w.change(func(b *storage.Batch) { b.PutSystem("k", []byte("v")) })
	w.reclaims(w.full, true, 55)
}

func TestNewRowsHideNoWaste(t *testing.T) {
	w := newFilled(t)
	w.deleteEvery(2)
	w.change(func(b *storage.Batch) { // they stay in the memtable
		for i := range 200 {
			newDocument(t, b, w.coll, fmt.Sprint("new", i), snippet.Owner{}, 4, 4)
		}
		w.count(b, 400)
	})
	w.reclaims(0, true, 55)
}

// The files of a deleted collection are removed without a compaction, but only once no view sees the collection. The
// files of other collections stay.
func TestTheFilesOfADeletedCollectionNeedNoRoomToGo(t *testing.T) {
	testenv.Long(t)
	o := small()
	// RocksDB may rewrite files, which must not change their size.
	o.Overrides = map[string]string{"compression": "none", "bottommost_compression": "none"}
	db := openDB(t, t.TempDir(), o)
	var colls []*snippet.Collection
	for _, name := range []string{"before", "deleted", "after"} {
		commit(t, db, func(b *storage.Batch) {
			c := newCollection(t, b, name)
			for i := range 40 {
				newDocument(t, b, c, fmt.Sprintf("%0200d", i), snippet.Owner{}, 256, 0)
			}
			c.Documents, c.Snippets = 40, 40*256
			must(t, b.PutCollection(c))
			colls = append(colls, c)
		})
		must(t, db.Flush())
	}
	must(t, db.CompactAll(t.Context()))
	full := db.rocks.FileBytes(rocks.Text)
	rows := func() map[string]string {
		v, err := db.View()
		must(t, err)
		defer v.Close()
		return dump(t, v)
	}
	old, err := db.View()
	must(t, err)
	all := dump(t, old)
	commit(t, db, func(b *storage.Batch) { must(t, b.DeleteCollection(colls[1])) })
	want := rows()

	eventually(t, "RocksDB rests", func() bool {
		return db.rocks.Property("num-running-compactions")+
			db.rocks.FamilyProperty(rocks.Text, "compaction-pending") == 0
	})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	must(t, db.RemoveDeadFiles(ctx))
	if !maps.Equal(dump(t, old), all) {
		t.Error("an open view has lost rows")
	}
	old.Close()
	eventually(t, "a third of the texts is gone", func() bool {
		must(t, db.RemoveDeadFiles(t.Context()))
		return db.rocks.FileBytes(rocks.Text) < full*7/10
	})
	if !maps.Equal(rows(), want) {
		t.Error("the state has changed")
	}
}

func TestManySmallBlobFilesAreMerged(t *testing.T) {
	st := openStore(t, t.TempDir(), small())
	db := liveDB(t, st)
	const spare = 6
	db.SetSpareBlobFiles(spare)
	var c *snippet.Collection
	commit(t, db, func(b *storage.Batch) {
		c = newCollection(t, b, "c")
		c.Embedded++
		put(t, b, c, "d0", owner(0), 1, 256)
	})
	var files uint64
	for i := range 3 * spare {
		commit(t, db, func(b *storage.Batch) { put(t, b, c, fmt.Sprint("new", i), owner(0), 1, 256) })
		must(t, db.Flush())
		_, err := st.Reclaim(t.Context(), 0, false)
		must(t, err)
		before := files + 1
		files = db.rocks.FamilyProperty(rocks.Vectors, "num-blob-files")
		// A merge leaves one file for level 0, and one for the last level.
		if before <= spare && files != before || before > spare && files > 2 {
			t.Errorf("after %d flushes, %d of %d blob files are left", i+1, files, before)
		}
	}
}
