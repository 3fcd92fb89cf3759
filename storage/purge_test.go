package storage

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/storage/snippet"
)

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
	w.change(func(b *Batch) {
		w.coll = newCollection(t, b, "c")
		b.SetLevel(FormatLevel, "test")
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
	w.change(func(b *Batch) {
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
	if err := w.Purge(ctx, PurgeHooks{Step: func(string) {}, ReleaseViews: cancel}); !errors.Is(err, context.Canceled) {
		t.Errorf("the cancelled purge returned %v", err)
	}
	waited := false
	must(t, w.Purge(t.Context(), PurgeHooks{ReleaseViews: func() {}, Step: func(step string) {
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
	w.change(func(b *Batch) {
		newDocument(t, b, w.coll, "again", secret.Owner, 4, 256)
		w.count(b, 21)
	})
	v, err := w.View()
	must(t, err)
	defer v.Close()
	if result, err := v.Verify(t.Context(), VerifyOptions{}); err != nil || !result.OK() {
		t.Errorf("%v %+v", err, result)
	}
}

func TestAPurgeNeedsRoomForACopy(t *testing.T) {
	w := newFilled(t)
	db, release := w.DB()
	defer release()
	p := &purge{DB: db}
	must(t, p.checkRoomForCopy())
	w.leaveRoom(0)
	if err := p.checkRoomForCopy(); err == nil || !strings.Contains(err.Error(), "add disk space") {
		t.Errorf("got %v", err)
	}
}

// RocksDB before 8.11 may fail to delete blob files when no table file refers to any blob file any more.
// On a low disk, that compaction is the way out, and the purge's error says to try again.
func TestAPurgeWithoutRoomCancelsNoOtherCompaction(t *testing.T) {
	w := newFilled(t)
	db, release := w.DB()
	defer release()
	w.leaveRoom(0)
	compacted := make(chan error, 1)
	go func() { compacted <- db.inTurn(t.Context(), db.rewriteVectors) }()
	for len(compacted) == 0 {
		if err := w.Purge(t.Context(), PurgeHooks{}); err == nil || !strings.Contains(err.Error(), "add disk space") {
			t.Errorf("the purge returns %v", err)
			break
		}
	}
	must(t, <-compacted)
}

func TestAPurgeRemovesTheBlobFilesOfTheLastVectors(t *testing.T) {
	for name, deleteAll := range map[string]func(w *filled){
		"each document": func(w *filled) { w.deleteEvery(1) },
		"the collection": func(w *filled) {
			w.change(func(b *Batch) { must(w.t, b.DeleteCollection(w.coll)) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newFilled(t)
			blobFiles := func() []string {
				paths, err := matching(filepath.Join(w.dir, w.Generation()), `\.blob$`)
				must(t, err)
				return paths
			}
			if len(blobFiles()) == 0 {
				t.Fatal("the vectors are in no blob file")
			}
			deleteAll(w)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute) // a purge waits for the files to go
			defer cancel()
			must(t, w.Purge(ctx, PurgeHooks{Step: func(string) {}, ReleaseViews: func() {}}))
			if left := blobFiles(); len(left) > 0 {
				t.Errorf("the purge has left %v", left)
			}
		})
	}
}

// A background compaction replaces the tables of the vectors, but leaves their blob files in use.
func TestAPurgeRewritesBlobFilesThatHaveOutlivedTheirTables(t *testing.T) {
	w := newFilled(t)
	db, release := w.DB()
	defer release()
	old, err := matching(db.dir, `\.blob$`)
	must(t, err)
	p := &purge{DB: db, ctx: t.Context()}
	if p.usesTable(old) || !p.usesBlobFile(old) {
		t.Fatalf("the blob files %v aren't seen as the only old files in use", old)
	}
	must(t, p.rewrite(old))
	eventually(t, "the old blob files are gone", func() bool {
		left, err := matching(db.dir, `\.blob$`)
		must(t, err)
		return len(left) > 0 && !slices.ContainsFunc(left, func(path string) bool { return slices.Contains(old, path) })
	})
}
