package ingest_test

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/foldertest"
)

const (
	salaries = "Salaries are reviewed every spring by the board"
	pumps    = "The pump in hall three is checked once a week"
	keys     = "Spare keys hang behind the reception desk"
	bicycles = "Bicycles may be left in our yard overnight"
)

// label gives documents their ids as a tag, and an expiry.
func label(f *foldertest.Folder, ids ...string) {
	for _, id := range ids {
		body := fmt.Sprintf(`{"metadata":{"tag":%q},"expires_at":"2100-01-01T00:00:00Z"}`, id)
		f.Request("PATCH", "/docs/"+url.PathEscape(id), body)
	}
}

// wantExpiring checks which documents have an expiry.
func wantExpiring(f *foldertest.Folder, want string) {
	f.T.Helper()
	var got []string
	for _, doc := range f.Documents() {
		if doc.ExpiresAt != nil {
			got = append(got, doc.ID)
		}
	}
	if strings.Join(got, " ") != want {
		f.T.Fatalf("%v expire, want %s", got, want)
	}
}

func tableOf(rows ...string) string { return "text\n" + strings.Join(rows, "\n") + "\n" }

func succeed(f *foldertest.Folder, flags ...string) {
	f.T.Helper()
	if result := f.Importer(f, flags...); result.Err != nil {
		f.T.Fatal(result.Messages)
	}
}

// movedTextScenarios are about texts that change their places, their words, or both.
func movedTextScenarios(isUpload bool, run func(name string, test func(f *foldertest.Folder))) {
	run("a file is stored although the one that has its former text is refused", func(f *foldertest.Folder) {
		f.Write("log.md", "January", "pay.md", salaries)
		succeed(f, "--sync")
		label(f, "log.md", "pay.md")
		f.Request("PUT", "/docs/old.md", `{"content":"Typed"}`)
		f.Request("PUT", "/docs/copy.md", `{"content":"Typed"}`)
		f.Write("old.md", "January", "log.md", "February", "copy.md", salaries, "pay.md", salaries+" alone")
		for range 2 {
			f.Importer(f, "--sync")
			wantText(f.T, f.Texts(), "log.md=February log.md~=January", "pay.md="+salaries+" alone")
		}
		f.Request("DELETE", "/docs/old.md", "")
		f.Request("DELETE", "/docs/copy.md", "")
		succeed(f, "--sync")
		f.WantField("tag", `copy.md="pay.md" old.md="log.md" pay.md="pay.md"`)
		wantExpiring(f, "copy.md old.md pay.md")
	})

	run("a parked text finds its file without a sync", func(f *foldertest.Folder) {
		f.Write("log.md", "January")
		succeed(f)
		label(f, "log.md")
		f.Request("PUT", "/docs/old.md", `{"content":"Typed"}`)
		f.Write("old.md", "January", "log.md", "February")
		f.Importer(f)
		f.Unmount(".")
		f.Run("0 0 0 0", "--sync")
		f.Mount(".")
		f.Request("DELETE", "/docs/old.md", "")
		succeed(f)
		f.Want("log.md=February old.md=January")
		f.WantField("tag", `old.md="log.md"`)
	})

	run("files swap their names without a sync", func(f *foldertest.Folder) {
		f.Write("a.md", salaries, "b.md", pumps, "t.csv", tableOf("one", "two"), "u.csv", tableOf("three"))
		succeed(f)
		label(f, "a.md", "t.csv:2", "u.csv:1")
		f.Write("b.md", salaries, "a.md", pumps, "u.csv", tableOf("one", "two"), "t.csv", tableOf("three"))
		succeed(f)
		f.Want("a.md=" + pumps + " b.md=" + salaries + " t.csv:1=three u.csv:1=one u.csv:2=two")
		f.WantField("tag", `b.md="a.md" t.csv:1="u.csv:1" u.csv:2="t.csv:2"`)
		wantExpiring(f, "b.md t.csv:1 u.csv:2")
	})

	run("files swap their names at the quota", func(f *foldertest.Folder) {
		f.Write("a.md", salaries, "b.md", pumps)
		succeed(f, asOwner...)
		label(f, "a.md", "b.md")
		f.Quota(`"documents":2`)
		f.Write("b.md", salaries, "a.md", pumps)
		succeed(f, asOwner...)
		f.WantField("tag", `a.md="b.md" b.md="a.md"`)
	})

	run("a table's last row is replaced", func(f *foldertest.Folder) {
		f.Write("t.csv", tableOf(pumps, salaries), "u.csv", tableOf("third", "fourth"))
		succeed(f, "--sync")
		label(f, "t.csv:2", "u.csv:2")
		f.Write("t.csv", tableOf(pumps, bicycles), "u.csv", tableOf("third", "4th"))
		succeed(f, "--sync")
		f.WantField("tag", `u.csv:2="u.csv:2"`)
		wantExpiring(f, "") // the last word may be another row too
		f.Has("fourth", 0)
		f.Has(salaries, 0)

		label(f, "t.csv:2")
		f.Write("t.csv", tableOf(pumps, "Bicycles may now stand beside the gate"))
		succeed(f, "--sync")
		f.WantField("tag", `t.csv:2="t.csv:2" u.csv:2="u.csv:2"`)
	})

	for _, labelled := range [][]string{{"1"}, {"b.csv#1"}, {"1", "b.csv#1"}} {
		run(fmt.Sprint("earlier tables share an id, and swap names ", labelled), func(f *foldertest.Folder) {
			a, b := "id,text\n1,"+salaries+"\n", "id,text\n1,"+pumps+"\n"
			f.Write("a.csv", a, "b.csv", b)
			succeed(f, "--sync")
			f.AsReleased(isUpload)
			label(f, labelled...)
			f.Write("a.csv", b, "b.csv", a)
			succeed(f, "--sync")
			f.Want("1=" + pumps + " b.csv#1=" + salaries)
			f.WantField("tag", map[string]string{
				"[1]": `b.csv#1="1"`, "[b.csv#1]": `1="b.csv#1"`, "[1 b.csv#1]": `1="b.csv#1" b.csv#1="1"`,
			}[fmt.Sprint(labelled)])
		})
	}

	for writes := range int32(4) {
		run(fmt.Sprint("earlier tables swap names, and a sync ends after write ", writes), func(f *foldertest.Folder) {
			a, b := "id,text\n1,"+salaries+"\n", "id,text\n1,"+pumps+"\n"
			f.Write("a.csv", a, "b.csv", b)
			succeed(f, "--sync")
			f.AsReleased(isUpload)
			label(f, "1", "b.csv#1")
			f.Write("a.csv", b, "b.csv", a)
			f.Importer(f.RefusingWrite(writes+1), "--sync")
			succeed(f, "--sync")
			f.Want("1=" + pumps + " b.csv#1=" + salaries)
			f.WantField("tag", `1="b.csv#1" b.csv#1="1"`)
		})
	}

	run("earlier tables with equal rows get other equal rows", func(f *foldertest.Folder) {
		before, now := tableOf(salaries, pumps), tableOf(salaries+" alone", pumps+" alone")
		f.Write("a.csv", before, "b.csv", before)
		succeed(f, "--sync")
		f.AsReleased(isUpload)
		f.Patch("a.csv:1", `{"a":1}`)
		f.Patch("b.csv:2", `{"b":2}`)
		f.Write("a.csv", now, "b.csv", now)
		succeed(f, "--sync")
		f.WantField("a", "a.csv:1=1")
		f.WantField("b", "b.csv:2=2")
	})

	run("a row moves into an earlier table", func(f *foldertest.Folder) {
		f.Write("a.csv", tableOf("one", "two", salaries), "b.csv", tableOf("three", "four", pumps))
		succeed(f, "--sync")
		f.AsReleased(isUpload)
		label(f, "a.csv:3", "b.csv:3")
		f.Write("a.csv", tableOf(pumps, "one", "two"), "b.csv", tableOf(salaries, "three", "four"))
		succeed(f, "--sync")
		f.WantField("tag", `a.csv:4="b.csv:3" b.csv:4="a.csv:3"`)
	})

	run("notes are renamed and edited", func(f *foldertest.Folder) {
		f.Write("a.md", salaries, "b.md", pumps, "c.md", keys, "stays.md", "Stays")
		succeed(f, asOwner...)
		label(f, "a.md", "b.md", "c.md")
		f.Write("a.md", "", "b.md", "", "c.md", "", "w.md", bicycles)
		f.Write("x.md", salaries+". Bonuses too.", "y.md", strings.Replace(pumps, "week", "month", 1))
		succeed(f, asOwner...)
		f.WantField("tag", `x.md="a.md" y.md="b.md"`)
		wantExpiring(f, "x.md") // the other may be a new note from the same template

		f.Quota(`"documents":4`)
		f.Write("x.md", "", "v.md", "No room", "z.md", salaries+". Bonuses too. Pensions too.")
		f.Run("1 3 1 1", asOwner...)
		f.WantField("tag", `y.md="b.md" z.md="a.md"`)
	})

	run("rows move between tables", func(f *foldertest.Folder) {
		f.Write("a.csv", tableOf("one", salaries, "two"), "b.csv", tableOf("three", "four", pumps))
		succeed(f, "--sync")
		label(f, "a.csv:2", "b.csv:3")
		f.Write("a.csv", tableOf(pumps, "one", "two"), "b.csv", tableOf(salaries+" alone", "three", "four"))
		succeed(f, "--sync")
		f.WantField("tag", `a.csv:4="b.csv:3" b.csv:4="a.csv:2"`)
		wantExpiring(f, "a.csv:4 b.csv:4")
		f.Has(salaries, 1)
		f.Has(pumps, 1)
	})

	run("a row gets metadata while its renamed and edited table is stored", func(f *foldertest.Folder) {
		f.Write("a.csv", "id,text\n1,one\n", "n.md", "Note")
		succeed(f, "--sync")
		f.Write("a.csv", "", "b.csv", "id,text\n1,uno\n", "n.md", "Edited")
		succeed(f.BeforeFirstWrite(func() { f.Patch("1", `{"tag":1}`) }), "--sync")
		f.WantField("tag", "1=1")
	})

	run("a row is moved and edited", func(f *foldertest.Folder) {
		f.Write("t.csv", tableOf(pumps, salaries, keys))
		succeed(f, "--sync")
		label(f, "t.csv:1")
		f.Write("t.csv", tableOf(bicycles, salaries, keys, strings.Replace(pumps, "three", "four", 1)))
		f.Run("2 2 0 0", "--sync")
		wantText(f.T, f.Texts(), "t.csv:1=The pump in hall four")
		f.WantField("tag", `t.csv:1="t.csv:1"`)
		wantExpiring(f, "t.csv:1")
	})
}

func TestTheCorrectionOfAFileThatAnEarlierReleaseStoredByItselfStays(t *testing.T) {
	t.Parallel()
	startFolderTests(t)("notes", func(f *foldertest.Folder) {
		f.Write("a.md", "A", "b.md", "Edited", "c.md", "Undated")
		ages := map[string]time.Duration{"a.md": time.Hour, "b.md": -time.Hour, "c.md": time.Since(time.Unix(1, 0))}
		for name, age := range ages {
			if err := os.Chtimes(filepath.Join(f.Dir, name), time.Time{}, time.Now().Add(-age)); err != nil {
				t.Fatal(err)
			}
			for _, text := range []string{"Imported", "Corrected"} {
				f.Request("PUT", "/docs/"+name, fmt.Sprintf(
					`{"content":%q,"created_at":%s,"metadata":{"_import":{"folder":%q,"file":%q}}}`, text,
					map[string]string{"Imported": `"2020-01-01T00:00:00Z"`, "Corrected": "null"}[text], f.Dir, name))
			}
			succeed(f.At(filepath.Join(f.Dir, name)))
		}
		succeed(f, "--sync")
		f.Want("a.md=Corrected b.md=Edited c.md=Undated")
		f.Write("a.md", "Again")
		succeed(f, "--sync")
		f.Want("a.md=Again b.md=Edited c.md=Undated")
	})
}
