package ingest_test

import (
	"archive/zip"
	"bytes"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/foldertest"
)

// lookalikeScenarios are about documents that share an id, a text or a file's name with others.
func lookalikeScenarios(run func(name string, test func(f *foldertest.Folder))) {
	run("rows with ids stay if a quota refuses their new file name", func(f *foldertest.Folder) {
		f.Write("k.csv", "id,text\n1,one\n2,two\n", "other.md", "Other")
		f.Run("3 0 0 0", asOwner...)
		f.Quota(`"bytes":%d`, f.Usage().Bytes)
		f.Move("k.csv", "a-much-longer-name.csv")
		if f.Importer(f, asOwner...).Err == nil {
			f.T.Error("the sync has succeeded")
		}
		f.Want("1=one 2=two other.md=Other")
	})

	run("added metadata doesn't go to another owner's row with the same id", func(f *foldertest.Folder) {
		f.Request("PUT", "", `{"ids":"per_owner"}`)
		f.Write("t.jsonl", ownedRow("ann", "1", "a")+ownedRow("bob", "1", "b")+ownedRow("ann", "2", "c"))
		f.Run("3 0 0 0", "--sync")
		f.Request("PATCH", "/docs/1?owner_type=user&owner_id=ann", `{"metadata":{"tag":1}}`)
		f.Request("PATCH", "/docs/2?owner_type=user&owner_id=ann", `{"metadata":{"tag":2}}`)
		f.Write("t.jsonl", ownedRow("bob", "1", "b")+ownedRow("eve", "1", "e")+ownedRow("eve", "2", "edited"))
		f.Importer(f, "--sync")
		f.WantField("tag", "2=2")
	})

	run("added metadata follows the equal rows of several owners to a new file name", func(f *foldertest.Folder) {
		f.Write("t.jsonl", ownedRow("ann", "", "yes")+ownedRow("bob", "", "yes"))
		f.Run("2 0 0 0", "--sync")
		f.Patch("t.jsonl:1", `{"tag":"ann"}`)
		f.Write("t.jsonl", ownedRow("bob", "", "yes")+ownedRow("ann", "", "yes")+ownedRow("ann", "", "yes"))
		f.Run("1 2 0 0", "--sync")
		f.Move("t.jsonl", "u.jsonl")
		f.Run("3 0 3 0", "--sync")
		f.WantField("tag", `u.jsonl:2="ann"`)
	})

	run("added metadata stays with a text that gets another id in its file", func(f *foldertest.Folder) {
		f.Write("t.csv", "text\none\ntwo\n", "a.zip", zipOf(f.T, "old.md", "Note"))
		f.Run("3 0 0 0", "--sync")
		f.Patch("t.csv:2", `{"tag":1}`)
		f.Patch("a.zip/old.md", `{"tag":2}`)
		f.Write("t.csv", "id,text\nx,one\ny,two\n", "a.zip", zipOf(f.T, "new.md", "Note"))
		f.Run("3 0 3 0", "--sync")
		f.WantField("tag", "a.zip/new.md=2 y=1")
	})

	run("added metadata follows the files of an archive that swap their names", func(f *foldertest.Folder) {
		f.Write("a.zip", zipOf(f.T, "a.md", "A", "b.md", "B", "c.md", "C", "d.md", "D"))
		f.Run("4 0 0 0", "--sync")
		f.Patch("a.zip/a.md", `{"tag":"A"}`)
		f.Patch("a.zip/c.md", `{"tag":"C"}`)
		f.Patch("a.zip/d.md", `{"tag":"D"}`)
		f.Write("a.zip", zipOf(f.T, "a.md", "B", "b.md", "A", "c.md", "New", "d.md", "C", "e.md", "D"))
		f.Run("5 0 0 0", "--sync")
		f.WantField("tag", `a.zip/b.md="A" a.zip/d.md="C" a.zip/e.md="D"`)
	})

	run("an added expiry follows the files of an earlier release that swap their names", func(f *foldertest.Folder) {
		f.Write("a.md", "A", "b.md", "B")
		f.Run("2 0 0 0", "--sync")
		f.AsReleased(true)
		f.Request("PATCH", "/docs/a.md", `{"expires_at":"2100-01-01T00:00:00Z"}`)
		f.Request("PATCH", "/docs/b.md", `{"expires_at":"2100-01-01T00:00:00Z"}`)
		f.Write("a.md", "B", "b.md", "A")
		f.Importer(f, "--sync")
		f.Want("a.md=B b.md=A")
		for _, doc := range f.Documents() {
			if doc.ExpiresAt == nil {
				f.T.Errorf("%s has lost its expiry", doc.ID)
			}
		}
	})

	run("added metadata stays with a file that is copied and then edited", func(f *foldertest.Folder) {
		const policy = "Salaries are reviewed every spring by the board, and nobody else may see the figures. "
		const minutes = "We met on Monday to plan a summer party near that lake where Tom keeps his old boat."
		f.Write("pay.md", policy, "log.md", minutes, "t.csv", "text\none\ntwo\n")
		f.Run("4 0 0 0", "--sync")
		f.Patch("pay.md", `{"tag":1}`)
		f.Patch("log.md", `{"tag":2}`)
		f.Patch("t.csv:2", `{"tag":3}`)
		f.Write("pay-old.md", policy, "pay.md", policy+"Bonuses too.", "u.csv", "text\none\ntwo\n",
			"t.csv", "text\none\ntwo\nthree\n",
			"log-old.md", minutes, "log.md", "Nothing was decided on Friday, because half of us were ill or away.")
		f.Importer(f, "--sync")
		f.WantField("tag", "log-old.md=2 pay-old.md=1 pay.md=1 t.csv:2=3 u.csv:2=3")
	})

	run("an earlier upload without a source stays if a folder's file has only its name", func(f *foldertest.Folder) {
		f.Request("PUT", "/docs/1", `{"content":"uploaded","metadata":{"_import":{"file":"t.csv"}}}`)
		f.Write("t.csv", "id,text\n7,synced\n")
		f.Run("1 0 0 0", "--sync")
		f.Write("t.csv", "id,text\n7,edited\n")
		f.Run("1 0 0 0", "--sync")
		f.Want("1=uploaded 7=edited")
	})
}

func TestAnUnchangedArchiveIsReadAgainWithOtherRulesForItsFiles(t *testing.T) {
	t.Parallel()
	startFolderTests(t)("zip", func(f *foldertest.Folder) {
		f.Write("a.zip", zipOf(f.T, "a.md", "A", "b.md", "B", "c.yaml", "c: 1"))
		f.Run("1 0 0 0", "--exclude=b.md")
		f.Run("1 1 0 0")
		f.Run("1 2 0 0", "--config-files")
	})
}

// ownedRow returns a JSON line. The id may be "".
func ownedRow(owner, id, text string) string {
	row := fmt.Sprintf(`{"id":%q,"text":%q,"owner":{"type":"user","id":%q}}`+"\n", id, text, owner)
	return strings.Replace(row, `"id":"",`, "", 1)
}

// zipOf returns an archive of files, given as names and contents.
func zipOf(t *testing.T, files ...string) string {
	var archive bytes.Buffer
	w := zip.NewWriter(&archive)
	for i := 0; i < len(files); i += 2 {
		file, err := w.Create(files[i])
		if err == nil {
			_, err = io.WriteString(file, files[i+1])
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return archive.String()
}
