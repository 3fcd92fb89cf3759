package files

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/httpapi/files/internal/officetest"
)

func collect(t *testing.T, s Source) []Item {
	t.Helper()
	var items []Item
	for item := range s.Items {
		items = append(items, item)
	}
	return items
}

func TestGodoc(t *testing.T) {
	source, err := Godoc("testdata/tree", Options{Prefix: "go/"}, false)
	if err != nil {
		t.Fatal(err)
	}
	items := collect(t, source)
	if len(items) != 2 || source.Share(1) != 0.5 {
		t.Fatalf("got %d items, want 2: %+v", len(items), items)
	}
	doc := items[0].Doc
	if doc.ID != "go/example.org/tree" || doc.Title != "package example.org/tree" {
		t.Errorf("id %q, title %q", doc.ID, doc.Title)
	}
	want := []string{
		"Package tree is a small tree.\n\nIt has two paragraphs.",
		"tree.MaxDepth\n\nMaxDepth bounds a tree.",
		"tree.MaxDepth\n\nconst MaxDepth = 10",
		"tree.Node\n\nNode is one node.",
		"tree.Node\n\ntype Node struct {\n\t// Value is what it holds.\n\tValue int\n" +
			"\t// contains filtered or unexported fields\n}",
		"tree.New\n\nNew makes a node.",
		"tree.New\n\nfunc New(value int) *Node",
		"tree.Node.Walk\n\nWalk visits each node.",
		"tree.Node.Walk\n\nfunc (n *Node) Walk(visit func(*Node) bool) error\n\nIt stops at the first error,\n" +
			"e.g. one of visit.",
	}
	if len(doc.Content) != len(want) {
		t.Fatalf("got %d snippets, want %d: %+v", len(doc.Content), len(want), doc.Content)
	}
	for i, text := range doc.Content {
		if text != want[i] {
			t.Errorf("snippet %d:\n got %q\nwant %q", i, text, want[i])
		}
	}
	got := string(doc.Metadata)
	if got != `{"kind":"go-package","name":"tree","synopsis":"Package tree is a small tree."}` {
		t.Errorf("metadata %s", got)
	}
	if !errors.Is(items[1].Err, ErrSkip) {
		t.Errorf("a package without comments: got %v, want ErrSkip", items[1].Err)
	}
}

func TestGodocWithInternalPackages(t *testing.T) {
	source, err := Godoc("testdata/tree", Options{}, true)
	if err != nil {
		t.Fatal(err)
	}
	items := collect(t, source)
	if len(items) != 3 || items[2].Doc.ID != "example.org/tree/sub/internal/deep" {
		t.Fatalf("got %+v", items)
	}
}

func TestGodocWithoutPackages(t *testing.T) {
	if _, err := Godoc(t.TempDir(), Options{}, false); err == nil {
		t.Error("no error for a folder without packages")
	}
}

func TestGodocInsideAModule(t *testing.T) {
	source, err := Godoc("testdata/tree/sub/internal", Options{}, true)
	if err != nil {
		t.Fatal(err)
	}
	if items := collect(t, source); len(items) != 1 || items[0].Doc.ID != "example.org/tree/sub/internal/deep" {
		t.Fatalf("got %+v", items)
	}
}

func TestFolder(t *testing.T) {
	source, err := Open("testdata/text", Options{Prefix: "p/", Target: 1000})
	if err != nil {
		t.Fatal(err)
	}
	items := collect(t, source)
	if len(items) != 2 || items[0].Doc.ID != "p/a.md" || items[1].Doc.ID != "p/notes/b.txt" {
		t.Fatalf("got %+v", items)
	}
	a := items[0].Doc
	if a.Title != "First title" || len(a.Content) != 2 || string(a.Metadata) != `{"format":"markdown","path":"a.md"}` {
		t.Errorf("got %+v", a)
	}
	if _, err := Open("testdata/absent", Options{}); err == nil {
		t.Error("no error for a missing folder")
	}
}

func stream(t *testing.T, text string, o Options) []Item {
	t.Helper()
	source, err := Stream(strings.NewReader(text), o)
	if err != nil {
		t.Fatal(err)
	}
	return collect(t, source)
}

func TestNDJSON(t *testing.T) {
	items := stream(t, "\uFEFF"+`{"id":"a","content":"x"}

not json
{"id":"b","contents":"x"}
{"content":"no id"}
{"id":"c","content":["x","y"]} {"id":"d"}
{"id":"f","content":"cut off
{"id":"e","content":"last line has no end"}`, Options{})
	var got []string
	for _, item := range items {
		text := item.Doc.ID
		if item.Err != nil {
			text = "error"
		}
		got = append(got, text+":"+string(rune('0'+item.Number)))
	}
	if want := "a:1 error:3 b:4 error:5 error:6 error:7 e:8"; strings.Join(got, " ") != want {
		t.Errorf("got %v, want %s", got, want)
	}
}

func TestDivide(t *testing.T) {
	text := strings.Repeat("x", 10_000)
	item := Item{Number: 7}
	item.Doc.ID = "big"
	for range 120 {
		item.Doc.Content = append(item.Doc.Content, text)
	}
	doc, err := item.Divide()
	snippets := len(doc.First.Snippets)
	for _, group := range doc.Rest {
		snippets += len(group)
	}
	if err != nil || doc.Number != 7 || doc.Snippets != 120 || snippets != 120 || len(doc.Rest) != 3 {
		t.Errorf("%d of %d snippets in 1 + %d requests: %v", snippets, doc.Snippets, len(doc.Rest), err)
	}
	item.Doc.Content[3] = strings.Repeat(text, 105)
	if _, err := item.Divide(); err == nil || !strings.Contains(err.Error(), "snippet 3 has") {
		t.Errorf("a text that is too large: %v", err)
	}
}

func TestExcludedFilesOfAnArchiveAreNotRead(t *testing.T) {
	const text = "Some words."
	packed := officetest.ZipOf(t, "a.md", text, "b.txt", text, "drafts/old/c.md", text, "guide/drafts/d.md", text)
	dir := writeFiles(t, t.TempDir(), "all.zip", packed)
	o := Options{Exclude: []string{"*.txt", "/drafts/"}}
	if got, want := idsIn(t, filepath.Join(dir, "all.zip"), o), "a.md guide/drafts/d.md"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	o.Exclude[1] = "drafts/"
	if got, want := idsIn(t, dir, o), "all.zip/a.md"; got != want {
		t.Errorf("in a folder: got %q, want %q", got, want)
	}
}
