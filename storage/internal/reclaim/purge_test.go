package reclaim_test

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/storage"
	"github.com/snipdb/snipdb/storage/internal/rocks"
	"github.com/snipdb/snipdb/storage/snippet"
)

// RocksDB before 8.11 may fail to delete blob files when no table file refers to any blob file any more.
// On a low disk, that compaction is the way out, and the purge's error says to try again.
func TestAPurgeWithoutRoomCancelsNoOtherCompaction(t *testing.T) {
	w := newFilled(t)
	db := liveDB(t, w.Store)
	w.leaveRoom(0)
	compacted := make(chan error, 1)
	go func() { compacted <- db.InTurn(t.Context(), db.rocks.RewriteVectors) }()
	for len(compacted) == 0 {
		err := w.Purge(t.Context(), storage.PurgeHooks{})
		if err == nil || !strings.Contains(err.Error(), "add disk space") {
			t.Errorf("the purge returns %v", err)
			break
		}
	}
	must(t, <-compacted)
}

func TestAPurgeReadsTheRoomAnewBeforeItGivesUp(t *testing.T) {
	w := newWasteful(t, smallDisk(t, 128*mib))
	// A compaction that RocksDB postpones counts as running. The purge would wait a minute for it, because no node
	// renews the room here.
	must(t, w.db.SetAutoCompactions(false))
	w.db.shared.SetRoom(0)
	must(t, w.Purge(t.Context(), storage.PurgeHooks{Step: func(string) {}, ReleaseViews: func() {}}))

	w.makeLow(0)
	err := w.db.WithRoom(t.Context(), func() error { return w.db.rocks.CompactFamily(rocks.Docs, 1) })
	if err == nil || !strings.Contains(err.Error(), "add disk space") || !w.db.RoomWanted() {
		t.Errorf("without room: %v", err)
	}
}

// filesWith returns the names of the files below a directory that have a text, also in hexadecimal.
func filesWith(t *testing.T, dir, text string) (names []string) {
	t.Helper()
	must(t, filepath.WalkDir(dir, func(path string, e os.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		data, _ := os.ReadFile(path) // RocksDB may delete it meanwhile
		if bytes.Contains(data, []byte(text)) ||
			bytes.Contains(data, bytes.ToUpper(hex.AppendEncode(nil, []byte(text)))) {
			names = append(names, e.Name())
		}
		return nil
	}))
	return names
}

// The e2e tests decode compressed files. Here, files aren't compressed, and a view from before the deletion is open.
func TestAPurgeWaitsForOldViewsAndLeavesNoDeletedRow(t *testing.T) {
	o, dir := small(), t.TempDir()
	o.Overrides, o.SegmentSnippets = map[string]string{"compression": "none", "bottommost_compression": "none"}, 8
	w := &filled{Store: openStore(t, dir, o), t: t}
	var secret *snippet.Document
	w.change(func(b *storage.Batch) {
		w.coll = newCollection(t, b, "c")
		b.SetLevel(storage.FormatLevel, "test")
		secret = newDocument(t, b, w.coll, "zsecret", snippet.Owner{Type: "agent", ID: "zsecret"}, 4, 256)
		for i := range 20 {
			newDocument(t, b, w.coll, fmt.Sprint("kept", i), snippet.Owner{}, 4, 256)
		}
		w.count(b, 21)
	})
	eventually(t, "the text index has a segment", func() bool {
		s, err := w.Stats()
		return err == nil && s.WordSegments > 0
	})
	must(t, w.Flush())
	old, err := w.View()
	must(t, err)
	w.change(func(b *storage.Batch) {
		must(t, b.DeleteDocument(w.coll.ID, secret))
		w.count(b, 20)
	})
	before := strings.Join(filesWith(t, dir, "zsecret"), " ")
	for _, kind := range []string{".sst", ".blob", ".log", "MANIFEST"} {
		if !strings.Contains(before, kind) {
			t.Errorf("before the purge, the document is in no %s file: %s", kind, before)
		}
	}

	// An interrupted purge can be repeated.
	ctx, cancel := context.WithCancel(t.Context())
	err = w.Purge(ctx, storage.PurgeHooks{Step: func(string) {}, ReleaseViews: cancel})
	if !errors.Is(err, context.Canceled) {
		t.Errorf("the cancelled purge returned %v", err)
	}
	waited := false
	must(t, w.Purge(t.Context(), storage.PurgeHooks{ReleaseViews: func() {}, Step: func(step string) {
		if strings.Contains(step, "waiting for reads") && !waited {
			if d, err := old.Document(w.coll.ID, "zsecret"); d == nil {
				t.Errorf("the old view has lost the document: %v", err)
			}
			waited = true
			old.Close()
		}
	}}))
	if found := filesWith(t, dir, "zsecret"); len(found) > 0 || !waited {
		t.Errorf("after the purge, the document is in %v; waited for the view: %v", found, waited)
	}
	if !strings.Contains(strings.Join(filesWith(t, dir, "kept"), " "), ".sst") {
		t.Error("the other documents are in no table file")
	}

	// The owner comes back, with a new number in the text index.
	must(t, w.Close())
	w.Store = openStore(t, dir, o)
	w.change(func(b *storage.Batch) {
		newDocument(t, b, w.coll, "again", secret.Owner, 4, 256)
		w.count(b, 21)
	})
	v, err := w.View()
	must(t, err)
	defer v.Close()
	if result, err := v.Verify(t.Context(), storage.VerifyOptions{}); err != nil || !result.OK() {
		t.Errorf("%v %+v", err, result)
	}
}

func TestAPurgeNeedsRoomForACopy(t *testing.T) {
	w := newFilled(t)
	db := liveDB(t, w.Store)
	files := int64(db.rocks.AllFileBytes())
	must(t, db.CheckRoom(files))
	w.leaveRoom(0)
	if err := db.CheckRoom(files); err == nil || !strings.Contains(err.Error(), "add disk space") {
		t.Errorf("got %v", err)
	}
}

func TestAPurgeRemovesTheBlobFilesOfTheLastVectors(t *testing.T) {
	for name, deleteAll := range map[string]func(w *filled){
		"each document": func(w *filled) { w.deleteEvery(1) },
		"the collection": func(w *filled) {
			w.change(func(b *storage.Batch) { must(w.t, b.DeleteCollection(w.coll)) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newFilled(t)
			blobFiles := func() []string {
				paths, err := filepath.Glob(filepath.Join(liveDB(t, w.Store).Dir, "*.blob"))
				must(t, err)
				return paths
			}
			if len(blobFiles()) == 0 {
				t.Fatal("the vectors are in no blob file")
			}
			deleteAll(w)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute) // a purge waits for the files to go
			defer cancel()
			must(t, w.Purge(ctx, storage.PurgeHooks{Step: func(string) {}, ReleaseViews: func() {}}))
			if left := blobFiles(); len(left) > 0 {
				t.Errorf("the purge has left %v", left)
			}
		})
	}
}
