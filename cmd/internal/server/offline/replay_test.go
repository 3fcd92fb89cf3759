package offline

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/server/datadir"
	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/storage"
	"github.com/snipdb/snipdb/storage/snippet"
)

const docs = "/v1/collections/c/docs"

// runReplay runs `snipdb inspect --replay` in this process.
func runReplay(t *testing.T, path string, to uint64) *replay {
	t.Helper()
	r, err := inspect(path, true, to, nodetest.Log(t))
	if err != nil {
		t.Fatal(err)
	}
	return r.Replay
}

// Replaying the log gives the node's state. If the state was changed without the log, replay reports each
// different row.
func TestReplayFindsChangesWithoutLogEntries(t *testing.T) {
	path, before := t.TempDir(), storage.LiveObjects()
	base, stop := nodetest.StartIn(t, path)
	for i := range 20 {
		nodetest.Request(t, http.MethodPut, fmt.Sprintf("%s%s/d%d", base, docs, i%15), `{"content":["one","two"]}`)
	}
	if err := stop(); err != nil {
		t.Fatal(err)
	}
	same := runReplay(t, path, 0)
	if !same.Compared || same.Different != 0 || same.Entries < 20 || same.Rows < 60 || len(same.Digest) != 64 {
		t.Errorf("replay of an unchanged state: %+v", same)
	}
	if earlier := runReplay(t, path, same.Index-3); earlier.Compared || earlier.Digest == same.Digest ||
		earlier.Digest == "" {
		t.Errorf("replay to an earlier entry: %+v", earlier)
	}
	if later := runReplay(t, path, same.Index+1000); later.Impossible == "" {
		t.Errorf("replay to an entry after the log's end: %+v", later)
	}

	changeState(t, path)
	r := runReplay(t, path, 0)
	all := strings.Join(r.Differences, "\n")
	if len(r.Problems) == 0 || len(same.Problems) > 0 {
		t.Errorf("problems before the change: %q; after it: %q", same.Problems, r.Problems)
	}
	if r.Different < 3 || !strings.Contains(all, "only the node has meta:") ||
		!strings.Contains(all, "another value in snippet_meta:") || !strings.Contains(all, `the node lacks listing:`) {
		t.Errorf("the changed state: %d rows: %s", r.Different, all)
	}
	if !strings.Contains(r.verdict(), "DIFFERENT") {
		t.Errorf("the verdict is %q", r.verdict())
	}
	if left := storage.LiveObjects() - before; left != 0 {
		t.Errorf("%d C objects were not freed", left)
	}
}

// changeState changes a stopped node's state without a log entry: it adds a row, changes one, and deletes a
// document.
func changeState(t *testing.T, path string) {
	t.Helper()
	options := storage.DefaultOptions()
	shared, err := storage.NewShared(options)
	if err != nil {
		t.Fatal(err)
	}
	defer shared.Close()
	store, err := storage.OpenStore(datadir.At(path).State(), options, shared)
	if err != nil {
		t.Fatal(err)
	}
	db, release := store.DB()
	b := db.NewBatch()
	defer func() {
		b.Destroy()
		release()
		if err := store.Close(); err != nil {
			t.Error(err)
		}
	}()
	name := strings.Split(docs, "/")[3]
	c, err := b.Collection(name)
	if err != nil || c == nil {
		t.Fatalf("collection %s: %v %v", name, c, err)
	}
	b.PutSystem("stray", []byte("x"))
	for i, id := range []string{"d1", "d2"} {
		d, err := b.Document(c.ID, id)
		if err != nil || d == nil {
			t.Fatalf("document %s: %v %v", id, d, err)
		}
		if i == 0 {
			var s *snippet.Snippet
			if s, err = b.Snippet(c.ID, d, 0, false); err == nil {
				s.Content = "eno"
				err = b.PutSnippet(c.ID, d, s, false)
			}
		} else {
			err = b.DeleteDocument(c.ID, d)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := db.Commit(b, db.Position()); err != nil {
		t.Fatal(err)
	}
}
