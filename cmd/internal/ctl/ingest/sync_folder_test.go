package ingest_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/foldertest"
	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestSyncOfAFolder(t *testing.T) {
	t.Parallel()
	base := nodetest.Serve(t)
	folder := func(t *testing.T, collection string, files ...string) *foldertest.Folder {
		f := newFolder(t, base, collection, t.TempDir())
		f.Write(files...)
		return f
	}

	t.Run("follows changes", func(t *testing.T) {
		f := folder(t, "changes", "a.md", "A", "d/b.txt", "B", "t.csv", "id,text\n1,one\n2,two\n3,three\n")
		f.Run("5 0 0 0")
		f.Run("0 5 0 0", "--sync")
		f.Write("a.md", "", "r.md", "A", "t.csv", "id,text\n1,one\n2,TWO\n")
		wantText(t, f.Run("2 2 2 0", "--sync", "--dry-run"), "would import r.md", "would delete 3")
		f.Run("2 2 2 0", "--sync")
		f.Want("1=one 2=TWO d/b.txt=B r.md=A")

		// A new file doesn't take the ids of an unchanged one.
		f.Write("first.csv", "id,text\n1,other\n")
		f.Run("1 4 0 0", "--sync")
		f.Write("t.csv", "")
		f.Run("0 3 2 0", "--sync")
		f.Want("d/b.txt=B first.csv#1=other r.md=A")

		f.Write("r.md", "a\x00\x01")
		f.Run("0 2 0 1", "--sync")
		f.Want("d/b.txt=B first.csv#1=other r.md=A")

		// A document that was deleted from the collection is imported again.
		f.Write("r.md", "A")
		nodetest.Request(t, "DELETE", f.URL()+"/docs/r.md", "")
		f.Run("1 2 0 0", "--sync")

		moved := filepath.Join(t.TempDir(), "moved")
		if err := os.Rename(f.Dir, moved); err != nil {
			t.Fatal(err)
		}
		source := f.Dir
		f.Dir = moved
		f.Write("d", "")
		f.Run("0 2 1 0", "--sync", "--source", source)
		f.Want("first.csv#1=other r.md=A")
	})

	t.Run("leaves what came from elsewhere", func(t *testing.T) {
		f := folder(t, "shared", "a.md", "A", "b.md", "B", "c.md", "C")
		other := folder(t, "shared", "a.md", "other", "o.md", "O")
		nodetest.Request(t, "PUT", f.URL()+"/docs/b.md", `{"content":"typed"}`)
		nodetest.Request(t, "PUT", f.URL()+"/docs/c.md", `{"content":"old","metadata":{"path":"c.md"}}`)
		nodetest.Request(t, "PUT", f.URL()+"/docs/x.md", `{"content":"X","metadata":{"path":"x.md"}}`)
		other.Run("2 0 0 0")
		f.Run("0 0 0 3", "--sync")
		f.Want("a.md=other b.md=typed c.md=old o.md=O x.md=X")
		other.Run("2 0 0 0", "--sync", "--prefix", "p/")
		other.Write("a.md", "", "o.md", "")
		other.Run("0 0 2 0", "--sync", "--force")
		f.Write("b.md", "", "c.md", "old") // an equal document is taken over
		f.Run("2 0 0 0", "--sync")
		f.Want("a.md=A b.md=typed c.md=old p/a.md=other p/o.md=O x.md=X")
	})

	t.Run("doesn't take a folder for another one that has the same names", func(t *testing.T) {
		gone, f := folder(t, "names", "README.md", "one", "o.md", "O"), folder(t, "names", "README.md", "two")
		gone.Run("2 0 0 0", "--sync")
		if err := os.RemoveAll(gone.Dir); err != nil {
			t.Fatal(err)
		}
		f.Run("0 0 0 1", "--sync")
		f.Want("README.md=one o.md=O")
	})

	t.Run("takes an empty folder for a missing drive", func(t *testing.T) {
		f := folder(t, "empty", "t.csv", "text\n"+strings.Repeat("x\n", 21))
		f.Run("21 0 0 0", "--sync")
		f.Write("t.csv", "")
		wantText(t, f.Run("0 0 0 0", "--sync"), "21 documents are held back")
	})

	t.Run("skips installed packages, and keeps those that are stored", func(t *testing.T) {
		f := newFolder(t, base, "packages", filepath.Join(t.TempDir(), "project"))
		f.Write("a.md", "A", "venv/site-packages/p.md", "P")
		f.Notes("node_modules/p/%d.md", 30)
		f.Run("1 0 0 0")
		f.Run("31 1 0 0", "--sync", "--no-ignore")
		wantText(t, f.Succeed("0 1 0 0"), "(30×): documents from node_modules stay")

		checkout := f.CopyTo("project", func(name string) bool { return name == "a.md" })
		checkout.Succeed("0 1 0 0")
		f.ComeBack(checkout)
		f.Succeed("0 1 0 0")
		f.Write("venv", "")
		f.Run("0 1 31 0", "--sync", "--force")

		f.Dir = filepath.Join(f.Dir, "node_modules")
		f.Succeed("30 0 0 0")
	})

	t.Run("forces only the first run of a watch", func(t *testing.T) {
		f := folder(t, "forced", "a.md", "A")
		watch(f, "--force")
		for _, step := range [][]string{{"a.md"}, {"b.md", ".gitignore", "a.md", "b.md", "B"}, {"c.md", "c.md", "C"}} {
			f.Write(step[1:]...)
			proctest.Eventually(t, "the collection follows the folder", func() error {
				if got := f.Texts(); !strings.Contains(got, step[0]) {
					return fmt.Errorf("it has %s, want %s", got, step[0])
				}
				return nil
			})
		}
		f.Want("a.md=A b.md=B c.md=C")
	})

	t.Run("watches", func(t *testing.T) {
		f := folder(t, "watched", "a.md", "A", "c.md", "C", "t.csv", "id,text\n1,one\n")
		watch(f)
		f.WaitFor("1=one a.md=A c.md=C")
		f.Write("a.md", "", "d/b.md", "B")
		f.WaitFor("1=one c.md=C d/b.md=B")
	})
}

func TestSyncEmbedsOnlyWhatHasChangedInALongFile(t *testing.T) {
	t.Parallel()
	var embedded sync.Map
	var texts atomic.Int32
	model := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var in struct{ Input []string }
		if err := json.NewDecoder(r.Body).Decode(&in); err != nil {
			t.Error(err)
		}
		var vectors []string
		for i, text := range in.Input {
			if _, again := embedded.LoadOrStore(text, true); again {
				t.Errorf("the model got %.20q twice", text)
			}
			texts.Add(1)
			vectors = append(vectors, fmt.Sprintf(`{"index":%d,"embedding":[1,2]}`, i))
		}
		fmt.Fprintf(w, `{"data":[%s]}`, strings.Join(vectors, ","))
	}))
	t.Cleanup(model.Close)
	yaml := fmt.Sprintf("embedders: {words: {url: %q, model: words, dimensions: 2}}", model.URL+"/v1/embeddings")
	config, _, err := nodetest.LoadConfig(t, yaml, nil, "--node-id", "n1", "--data-dir", t.TempDir(),
		"--http-addr", "127.0.0.1:0", "--raft-addr", "127.0.0.1:0", "--profile", "small")
	if err != nil {
		t.Fatal(err)
	}
	base, stop := nodetest.Start(t, config, nodetest.Log(t))
	defer stop()

	var book strings.Builder
	for i := range 600 {
		fmt.Fprintf(&book, "## Part %d\n\n%s\n\n", i, strings.Repeat("word ", 170))
	}
	f := newFolder(t, base, "long", t.TempDir())
	isEmbedded := func() error {
		c := nodetest.Decode[wire.Collection](t, nodetest.Request(t, "GET", f.URL(), ""))
		if c.Embedding == nil || c.Embedding.Pending > 0 {
			return fmt.Errorf("%+v", c.Embedding)
		}
		return nil
	}
	f.Write("f.md", book.String())
	f.Run("1 0 0 0", "--sync", "--embedder", "words")
	proctest.Eventually(t, "the snippets are embedded", isEmbedded)
	f.Write("f.md", "## New\n\nword\n\n"+book.String())
	f.Run("1 0 0 0", "--sync")
	proctest.Eventually(t, "the snippets are embedded", isEmbedded)
	if got := texts.Load(); got != 601 {
		t.Errorf("the model got %d texts", got)
	}
}
