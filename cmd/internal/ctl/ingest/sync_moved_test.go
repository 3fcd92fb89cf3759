package ingest_test

import (
	"encoding/json"
	"fmt"
	"net/url"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/foldertest"
	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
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

// wantQuestion checks that a sync refuses so many files for some labelled documents, which stay. Neither --force nor
// --replace answers the question.
func wantQuestion(f *foldertest.Folder, refused int, ids ...string) {
	f.T.Helper()
	for _, flags := range [][]string{{"--sync"}, {"--sync", "--force", "--replace"}} {
		result := f.Importer(f, flags...)
		if result.Report.Failed != refused || !strings.Contains(result.Messages, "To go on without what was added") {
			f.T.Fatalf("with %v, %d files must be refused:\n%s", flags, refused, result.Messages)
		}
		for _, id := range ids {
			wantText(f.T, result.Messages, strconv.Quote(id))
			wantText(f.T, string(f.Request("GET", "/docs/"+url.PathEscape(id), "")), `"tag":`)
		}
	}
}

// wantDropped checks that an import with --drop-added succeeds, and drops the labels of so many documents.
func wantDropped(f *foldertest.Folder, documents int, flags ...string) {
	f.T.Helper()
	result := f.Importer(f, append([]string{"--drop-added"}, flags...)...)
	if result.Err != nil || result.Report.Dropped != documents {
		f.T.Fatalf("%+v, want %d dropped:\n%s", result.Report, documents, result.Messages)
	}
}

// movedTextScenarios are about labelled texts that change their places, their words, or both.
func movedTextScenarios(isUpload bool, run func(name string, test func(f *foldertest.Folder))) {
	run("a note is renamed and edited", func(f *foldertest.Folder) {
		f.Write("a.md", salaries, "b.md", pumps, "c.md", keys)
		succeed(f, "--sync")
		label(f, "a.md", "b.md", "c.md")
		f.Write("a.md", "", "x.md", salaries+" alone", "b.md", "Edited", "c.md", "", "z.md", keys)
		wantQuestion(f, 1, "a.md")
		f.Want("a.md=" + salaries + " b.md=Edited z.md=" + keys)
		wantDropped(f, 1, "--sync")
		f.WantField("tag", `b.md="b.md" z.md="c.md"`)
		wantExpiring(f, "b.md z.md")
		f.Has(salaries, 1)
	})

	run("deleting the old document answers the question", func(f *foldertest.Folder) {
		f.Write("t.csv", tableOf(pumps, salaries, keys))
		succeed(f, "--sync")
		label(f, "t.csv:2")
		f.Write("t.csv", tableOf(pumps, bicycles, keys))
		wantQuestion(f, 1, "t.csv:2")
		f.Has(bicycles, 0)
		f.Request("DELETE", "/docs/t.csv:2", "")
		f.Succeed("1 2 0 0")
	})

	run("labelled documents go if nothing arrives", func(f *foldertest.Folder) {
		f.Write("a.md", "A", "b.md", "B", "t.csv", tableOf("one", "two"), "k.csv", "id,text\n1,one\n2,two\n")
		succeed(f, "--sync")
		label(f, "a.md", "t.csv:1", "1", "2")
		f.Write("a.md", "", "b.md", "Edited", "t.csv", tableOf("two"), "k.csv", "id,text\n2,edited\n3,new\n")
		f.Succeed("3 1 3 0")
		f.WantField("tag", `2="2"`)
	})

	run("more labelled notes are held back than a handover names", func(f *foldertest.Folder) {
		f.Write("stays.md", "Stays")
		f.Notes("old/%d.md", 45)
		succeed(f, "--sync")
		for i := range 45 {
			label(f, fmt.Sprintf("old/%d.md", i))
		}
		f.Write("old", "", "new.md", "New")
		wantQuestion(f, 1, "old/0.md")
		result := f.Importer(f, "--sync", "--drop-added")
		if result.Report.HeldBack != 45 || result.Report.Failed > 0 {
			f.T.Fatalf("the option doesn't answer only the question: %+v", result.Report)
		}
		wantDropped(f, 45, "--sync", "--force")
	})

	for name, files := range map[string][]string{
		"swap their names":            {"a.md", pumps, "b.md", salaries},
		"are rotated":                 {"a.md", bicycles, "old.md", salaries},
		"are copied, and then edited": {"a.md", salaries + " alone", "copy.md", salaries},
	} {
		run("labelled notes "+name, func(f *foldertest.Folder) {
			f.Write("a.md", salaries, "b.md", pumps)
			succeed(f, "--sync")
			label(f, "a.md")
			f.Write(files...)
			wantQuestion(f, 2, "a.md")
			f.Want("a.md=" + salaries + " b.md=" + pumps)
			wantDropped(f, 1, "--sync")
			f.WantField("tag", "")
			f.Has(files[1], 1)
		})
	}

	run("a note is renamed over another", func(f *foldertest.Folder) {
		f.Write("draft.md", "Draft", "final.md", "Final", "next.md", "Next", "n.md", "Note")
		succeed(f, "--sync")
		label(f, "draft.md", "next.md")
		f.Move("draft.md", "final.md")
		succeed(f, "--sync")
		f.WantField("tag", `final.md="draft.md" next.md="next.md"`)
		f.Move("next.md", "final.md")
		wantQuestion(f, 1, "final.md", "next.md")
	})

	run("a note is renamed and copied, or only its line ends change", func(f *foldertest.Folder) {
		f.Write("a.md", salaries, "b.md", pumps+"\n", "n.md", "Note")
		succeed(f, "--sync")
		label(f, "a.md", "b.md")
		f.Write("a.md", "", "x.md", salaries, "y.md", salaries, "b.md", "", "z.md", pumps+"\r\n")
		f.Succeed("3 1 2 0")
		f.WantField("tag", `x.md="a.md" y.md="a.md" z.md="b.md"`)
	})

	run("without a sync, both documents keep the labels", func(f *foldertest.Folder) {
		f.Write("a.md", salaries, "b.md", pumps)
		succeed(f)
		label(f, "a.md", "b.md")
		f.Write("a.md", "", "x.md", salaries, "b.md", "", "y.md", bicycles)
		succeed(f)
		f.WantField("tag", `a.md="a.md" b.md="b.md" x.md="a.md"`)
	})

	for _, flags := range [][]string{{"--sync"}, nil} {
		run(fmt.Sprint("rows move between tables ", flags), func(f *foldertest.Folder) {
			f.Write("a.csv", tableOf("one", salaries, keys), "b.csv", tableOf("three", "four", pumps))
			succeed(f, flags...)
			label(f, "a.csv:2", "a.csv:3", "b.csv:3")
			f.Write("a.csv", tableOf(pumps, "one", keys), "b.csv", tableOf(salaries, "three", "four", "five"))
			succeed(f, flags...)
			f.WantField("tag", `a.csv:3="a.csv:3" a.csv:4="b.csv:3" b.csv:3="a.csv:2"`)
			wantExpiring(f, "a.csv:3 a.csv:4 b.csv:3")

			f.Write("a.csv", tableOf(pumps, "one"), "b.csv", tableOf("three", "four", "five"))
			succeed(f, flags...)
			f.Want("a.csv:1=one a.csv:4=" + pumps + " b.csv:1=three b.csv:2=four b.csv:4=five")
		})
	}

	run("a row is edited and moves to another table", func(f *foldertest.Folder) {
		f.Write("a.csv", tableOf("one"), "b.csv", tableOf("two", salaries))
		succeed(f, "--sync")
		label(f, "b.csv:2")
		f.Write("a.csv", tableOf("one", salaries+" alone"), "b.csv", tableOf("two"))
		wantQuestion(f, 1, "b.csv:2")
		f.Has("alone", 0)

		f.Write("b.csv", tableOf("two", salaries)) // the row has only been copied
		succeed(f, "--sync")
		f.WantField("tag", `b.csv:2="b.csv:2"`)
		f.Succeed("0 4 0 0")
	})

	run("a row with an id is edited and moves to another table", func(f *foldertest.Folder) {
		f.Write("a.csv", "id,text\n1,one\n", "b.csv", "id,text\n2,two\n3,three\n")
		succeed(f, "--sync")
		label(f, "3")
		f.Write("a.csv", "id,text\n1,one\n3,edited\n", "b.csv", "id,text\n2,two\n")
		succeed(f, "--sync")
		f.Want("1=one 2=two 3=edited")
		f.WantField("tag", `3="3"`)
	})

	const ids = "id,text\n"
	for name, c := range map[string]struct {
		labelled string
		files    []string
		refused  int
	}{
		"a table replaces another": {"b.csv#1", []string{"b.csv", "", "d.csv", ids + "1,other\n"}, 1},
		"two tables replace another": {
			"b.csv#1", []string{"b.csv", "", "d.csv", ids + "1,other\n", "e.csv", ids + "1,other too\n"}, 2,
		},
		"a table replaces the first": {"1", []string{"a.csv", "", "d.csv", ids + "1,other\n"}, 1},
		"a table gains the id that another loses": {
			"b.csv#1", []string{"b.csv", ids + "2,two\n", "c.csv", ids + "3,three\n1,other\n"}, 1,
		},
	} {
		run("tables share ids, and "+name, func(f *foldertest.Folder) {
			f.Write("a.csv", ids+"1,"+pumps+"\n", "b.csv", ids+"1,"+salaries+"\n2,two\n", "c.csv", ids+"3,three\n")
			succeed(f, "--sync")
			label(f, c.labelled)
			f.Write(c.files...)
			wantQuestion(f, c.refused, c.labelled)
			f.Has("other", 0)
			wantDropped(f, 1, "--sync")
			f.WantField("tag", "")
			f.Has("other", c.refused)
		})
	}

	run("labels follow equal rows and unique ids, although tables share ids", func(f *foldertest.Folder) {
		f.Write("a.csv", ids+"1,one\n", "b.csv", ids+"1,uno\n2,two\n")
		succeed(f, "--sync")
		label(f, "2")
		f.Write("b.csv", "", "c.csv", ids+"1,uno\n2,edited\n")
		succeed(f, "--sync")
		label(f, "c.csv#1")
		f.Write("c.csv", "", "d.csv", ids+"1,uno\n2,edited\n3,three\n")
		succeed(f, "--sync")
		f.WantField("tag", `2="2" d.csv#1="c.csv#1"`)
	})

	for name, files := range map[string][]string{
		"in its table":        {"a.csv", ids + "9," + salaries + "\n2,two\n"},
		"that another had":    {"a.csv", ids + "2," + salaries + "\n"},
		"in another table":    {"a.csv", ids + "2,two\n", "b.csv", ids + "3,three\n9," + salaries + "\n"},
		"in a renamed table":  {"a.csv", "", "c.csv", ids + "9," + salaries + "\n2,two\n"},
		"and a further field": {"a.csv", "id,text,n\n9," + salaries + ",1\n2,two,2\n"},
	} {
		run("a row gets another id "+name, func(f *foldertest.Folder) {
			f.Write("a.csv", ids+"1,"+salaries+"\n2,two\n", "b.csv", ids+"3,three\n")
			succeed(f, "--sync")
			label(f, "1")
			f.Write(files...)
			wantQuestion(f, 1, "1")
			wantDropped(f, 1, "--sync")
			f.WantField("tag", "")
			f.Has(salaries, 1)
		})
	}

	for name, text := range map[string]string{"x.md": salaries + " alone", "t.csv": tableOf("one", salaries+" alone")} {
		run("a row with an id is edited and moves to "+name, func(f *foldertest.Folder) {
			f.Write("k.csv", ids+"1,"+salaries+"\n2,two\n", "t.csv", tableOf("one"))
			succeed(f, "--sync")
			label(f, "1")
			f.Write("k.csv", ids+"2,two\n", name, text)
			wantQuestion(f, 1, "1")
			wantDropped(f, 1, "--sync")
			f.WantField("tag", "")
			f.Has("alone", 1)
		})
	}

	run("a row with an id moves to another table while a note arrives", func(f *foldertest.Folder) {
		f.Write("k.csv", ids+"1,one\n2,two\n", "l.csv", ids+"3,three\n")
		succeed(f, "--sync")
		label(f, "1")
		f.Write("k.csv", ids+"2,two\n", "l.csv", ids+"3,three\n1,edited\n", "new.md", "New")
		succeed(f, "--sync")
		f.WantField("tag", `1="1"`)
	})

	for name, rest := range map[string]string{"changed": ids + "1,one\n", "missing": ""} {
		run("a row of a "+name+" table waits for its refused file despite the option", func(f *foldertest.Folder) {
			f.Write("a.csv", ids+"1,one\n2,two\n", "n.md", "Note")
			succeed(f, "--sync")
			label(f, "2")
			f.Request("PUT", "/docs/9", `{"content":"Typed"}`)
			f.Write("a.csv", rest, "b.tsv", "id\ttext\n2\ttwo\n9\tnine\n")
			if result := f.Importer(f, "--sync", "--drop-added"); result.Report.Failed != 1 {
				f.T.Fatalf("the new file isn't refused:\n%s", result.Messages)
			}
			f.WantField("tag", `2="2"`)
			f.Request("DELETE", "/docs/9", "")
			wantDropped(f, 0, "--sync")
			f.WantField("tag", `2="2"`)
		})
	}

	run("tables swap their names", func(f *foldertest.Folder) {
		f.Write("t.csv", tableOf("one", "two"), "u.csv", tableOf("three"))
		succeed(f, "--sync")
		label(f, "t.csv:2", "u.csv:1")
		f.Write("u.csv", tableOf("one", "two"), "t.csv", tableOf("three"))
		succeed(f, "--sync")
		f.Has("one", 1)
		f.WantField("tag", `t.csv:1="u.csv:1" u.csv:3="t.csv:2"`)
	})

	run("files without labels swap their names at the quota", func(f *foldertest.Folder) {
		f.Write("a.md", salaries, "b.md", pumps, "t.csv", tableOf("one", "two"), "u.csv", tableOf("three", "two"))
		succeed(f, asOwner...)
		f.Quota(`"documents":6`)
		f.Write("b.md", salaries, "a.md", pumps, "u.csv", tableOf("one", "two"), "t.csv", tableOf("three", "two"))
		succeed(f, asOwner...)
		f.Want("a.md=" + pumps + " b.md=" + salaries + " t.csv:2=two t.csv:3=three u.csv:1=one u.csv:2=two")
	})

	run("a row gets metadata while its renamed and edited table is stored", func(f *foldertest.Folder) {
		f.Write("a.csv", "id,text\n1,one\n", "n.md", "Note")
		succeed(f, "--sync")
		f.Write("a.csv", "", "b.csv", "id,text\n1,uno\n", "n.md", "Edited")
		succeed(f.BeforeFirstWrite(func() { f.Patch("1", `{"tag":1}`) }), "--sync")
		f.WantField("tag", "1=1")
	})

	for _, ext := range []string{".md", ".txt"} {
		run("an emptied file keeps its labels "+ext, func(f *foldertest.Folder) {
			a, b, c := "a"+ext, "b"+ext, "c"+ext
			f.Write(a, salaries, b, pumps, c, keys, "n.md", "Note")
			succeed(f, "--sync")
			label(f, a, b)
			f.Truncate(a)
			f.Write(b, "\n")
			f.Truncate(c)
			f.Succeed("2 1 1 0")
			f.Succeed("0 3 0 0")
			f.Want(a + "= " + b + "= n.md=Note")
			f.Write(a, bicycles, b, keys)
			f.Succeed("2 1 0 0")
			f.WantField("tag", fmt.Sprintf("%s=%[1]q %s=%[2]q", a, b))
			wantExpiring(f, a+" "+b)
		})
	}

	run("a table is renamed to another format", func(f *foldertest.Folder) {
		f.Write("t.csv", tableOf(pumps, salaries), "n.md", "Note")
		succeed(f, "--sync")
		label(f, "t.csv:2")
		f.Move("t.csv", "t.txt")
		wantQuestion(f, 1, "t.csv:2")
		wantDropped(f, 1, "--sync")
	})

	run("rows differ only in a line like the importer's", func(f *foldertest.Folder) {
		f.Write("t.csv", tableOf(pumps, "File: menu.pdf is public"))
		succeed(f, "--sync")
		label(f, "t.csv:2")
		f.Write("t.csv", tableOf(pumps, "File: salaries.pdf is secret"))
		wantQuestion(f, 1, "t.csv:2")
	})

	run("a new row has the text of two rows of a missing table", func(f *foldertest.Folder) {
		f.Write("a.csv", "text,n\n"+keys+",1\n"+keys+",2\n", "n.md", "Note")
		succeed(f, "--sync")
		label(f, "a.csv:1")
		f.Write("a.csv", "", "b.csv", "text,n\n"+keys+",3\n")
		wantQuestion(f, 1, "a.csv:1")
	})

	run("an earlier release's row has only its text in common with a new one", func(f *foldertest.Folder) {
		f.Write("t.csv", "text,n\n"+keys+",1\n"+pumps+",2\n")
		succeed(f, "--sync")
		f.AsReleased(isUpload)
		f.Patch("t.csv:1", `{"tag":1}`)
		f.Write("t.csv", "text,n\n"+keys+",3\n"+pumps+",2\n")
		wantQuestion(f, 1, "t.csv:1")
		f.Write("t.csv", "text,n\n"+pumps+",2\n"+keys+",1\n")
		succeed(f, "--sync")
		f.WantField("tag", "t.csv:1=1")
	})

	run("an earlier release's upload without a source has other rows", func(f *foldertest.Folder) {
		f.Write("t.csv", tableOf(salaries, pumps))
		succeed(f, "--sync")
		f.AsReleased(true)
		f.Patch("t.csv:1", `{"tag":1,"_import":{"folder":null}}`)
		f.Patch("t.csv:2", `{"_import":{"folder":null}}`)
		f.Write("t.csv", tableOf(bicycles, pumps))
		wantQuestion(f, 1, "t.csv:1")
		wantDropped(f, 1, "--sync")
		f.WantField("tag", "")
	})

	run("a text that the last release has parked stays until its file takes it", func(f *foldertest.Folder) {
		f.Write("log.md", "January")
		succeed(f, "--sync")
		origin := foldertest.OriginOf(f.Documents()[0])
		origin.File, origin.Sum = "log.md/", ""
		origin.For = snippet.OriginBinding("log.md~movingAAAA", snippet.Owner{}, false)
		parked, _ := json.Marshal(map[string]any{"content": "January", "title": "log.md", "metadata": map[string]any{
			"_import": origin, "format": "markdown", "path": "log.md", "tag": 1,
		}})
		f.Write("log.md", "February")
		succeed(f, "--sync")
		f.Request("PUT", "/docs/log.md~movingAAAA", string(parked))
		f.Request("PUT", "/docs/old.md", `{"content":"Typed"}`)
		f.Write("old.md", "January")
		f.Run("0 1 0 1", "--sync", "--force")
		f.Request("DELETE", "/docs/old.md", "")
		succeed(f)
		f.Want("log.md=February old.md=January")
		f.WantField("tag", "old.md=1")
	})

	run("an expiry of an earlier release's document may be a label", func(f *foldertest.Folder) {
		f.Write("a.md", "A", "b.md", "B")
		succeed(f, "--sync")
		f.AsReleased(isUpload)
		label(f, "a.md", "b.md")
		f.Write("a.md", "Edited")
		wantQuestion(f, 1, "a.md")
		wantDropped(f, 1, "--sync")
		f.WantField("tag", `a.md="a.md" b.md="b.md"`)
		wantExpiring(f, "b.md")
	})

	run("completing the origins of an earlier release keeps saved_at", func(f *foldertest.Folder) {
		f.Write("a.md", "A")
		succeed(f, "--sync")
		f.AsReleased(isUpload)
		savedAt := func() string {
			list := nodetest.Decode[wire.DocumentList](f.T, f.Request("GET", "/docs?with_saved_at=true", ""))
			return fmt.Sprint(list.Items[0].SavedAt)
		}
		before := savedAt()
		f.Succeed("0 1 0 0")
		if after := savedAt(); after != before || foldertest.OriginOf(f.Documents()[0]).For == "" {
			f.T.Errorf("saved_at was %s, and is %s: %s", before, after, f.Documents()[0].Metadata)
		}
	})
}

func TestLabelsStayWithRowsIfTheCallersMetadataChanges(t *testing.T) {
	t.Parallel()
	startFolderTests(t)("rows", func(f *foldertest.Folder) {
		f.Write("t.csv", "text,n\none,1\ntwo,2\n")
		succeed(f, "--sync", "--commit=1")
		label(f, "t.csv:2")
		f.Write("t.csv", "text,n\nzero,0\none,1\ntwo,2\n")
		succeed(f, "--sync", "--commit=2")
		f.WantField("tag", `t.csv:2="t.csv:2"`)
	})
}

func TestOptionsThatChangeTheIDsOfAMarkdownFileLoseNoLabels(t *testing.T) {
	t.Parallel()
	run := startFolderTests(t)
	for _, c := range []struct{ flag, id, before, after string }{
		{"--kind=table", "a.md:2", tableOf(pumps, keys), tableOf(pumps, bicycles)},
		{"--id=slug", "one", "---\nslug: one\n---\n" + keys, "---\nslug: two\n---\n" + bicycles},
	} {
		run(c.flag, func(f *foldertest.Folder) {
			f.Write("a.md", c.before, "n.txt", tableOf(salaries))
			succeed(f, "--sync", c.flag)
			label(f, c.id)
			f.Write("a.md", c.after)
			wantText(f.T, f.Run("0 1 0 1", "--sync", c.flag), strconv.Quote(c.id), "--drop-added")
			f.Write("a.md", "", "b.md", c.after)
			wantText(f.T, f.Run("0 1 0 1", "--sync", c.flag), strconv.Quote(c.id), "--drop-added")
		})
	}
}

func TestFilesThatAnEarlierReleaseStoredByThemselves(t *testing.T) {
	t.Parallel()
	startFolderTests(t)("notes", func(f *foldertest.Folder) {
		importOne := func(name, stored, fields string, flags ...string) foldertest.Result {
			f.Write(name, "Imported")
			f.Request("PUT", "/docs/"+name, fmt.Sprintf(`{"content":%q,"title":%q,"created_at":"2020-01-01T00:00:00Z",`+
				`"metadata":{%s"format":"markdown","path":%[2]q,"_import":{"folder":%[4]q,"file":%[2]q}}}`,
				stored, name, fields, f.Dir))
			return f.Importer(f.At(filepath.Join(f.Dir, name)), flags...)
		}
		f.Check(importOne("same.md", "Imported", ""), "0 1 0 0")
		wantText(t, f.Check(importOne("corrected.md", "Corrected", ""), "1 0 0 0"), `overwritten: "corrected.md"`)
		wantText(t, f.Check(importOne("field.md", "Imported", `"tag":1,`), "0 0 0 1"), `"field.md"`, "--drop-added")
		f.Check(importOne("dropped.md", "Imported", `"tag":1,`, "--drop-added"), "1 0 0 0")
		f.WantField("tag", "field.md=1")
	})
}

func TestASyncOfAnExportRefusesDocumentsThatItHasNotStored(t *testing.T) {
	t.Parallel()
	startFolderTests(t)("export", func(f *foldertest.Folder) {
		f.Request("PUT", "/docs/a", `{"content":"A"}`)
		f.Request("PUT", "/docs/b", `{"content":"B"}`)
		export := f.At(filepath.Join(f.Dir, "e.ndjson"))
		f.Write("e.ndjson", string(f.Request("GET", "/export", "")))
		wantText(t, export.Run("0 0 0 1", "--sync"), "no sync of this export has stored")

		export.Collection += "-copy"
		export.Succeed("2 0 0 0")
		export.Request("PUT", "/docs/typed", `{"content":"Typed"}`)
		f.Request("DELETE", "/docs/a", "")
		f.Write("e.ndjson", string(f.Request("GET", "/export", "")))
		export.Succeed("0 1 1 0")
		export.Want("b=B typed=Typed")
	})
}

func TestTheHitsOfASyncedExportCiteTheFilesOfTheirOriginals(t *testing.T) {
	t.Parallel()
	startFolderTests(t)("cited", func(f *foldertest.Folder) {
		f.Request("POST", "/files?name=faq.csv", "id,text\nq1,Book trains in second class.\n")
		from := f
		for _, name := range []string{"copy", "copy-of-the-copy"} {
			f.Write(name+".ndjson", string(from.Request("GET", "/export", "")))
			from = f.At(filepath.Join(f.Dir, name+".ndjson"))
			from.Collection += "-" + name
			from.Run("1 0 0 0", "--sync", "--prefix", name+"/")
			from.Run("0 1 0 0", "--sync", "--prefix", name+"/")
			wantText(t, string(from.Request("POST", "/search", `{"text":"trains"}`)), `"file":"faq.csv"`)
		}
	})
}
