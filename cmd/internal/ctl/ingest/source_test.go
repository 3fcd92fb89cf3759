package ingest_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/foldertest"
	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
)

func TestNoFileReplacesAnotherSourcesText(t *testing.T) {
	t.Parallel()
	run := startFolderTests(t)
	file := func(f *foldertest.Folder, name string) *foldertest.Folder { return f.At(filepath.Join(f.Dir, name)) }

	run("two tables", func(f *foldertest.Folder) {
		f.Write("tickets.csv", "id,text\n1,refund\n2,invoice\n", "products.csv", "id,text\n3,toaster\n1,kettle\n")
		file(f, "tickets.csv").Run("2 0 0 0")
		mark := fmt.Sprintf(`"file":"tickets.csv","folder":%q`, f.Dir)
		wantText(f.T, string(f.Documents()[0].Metadata), mark)
		for _, flags := range [][]string{nil, {"--sync"}, {"--sync", "--force"}} {
			messages := file(f, "products.csv").Run("0 0 0 1", flags...)
			wantText(f.T, messages, `"tickets.csv"`, f.Dir, "--prefix", "--source", "--replace")
			f.Want("1=refund 2=invoice")
		}
		file(f, "products.csv").Run("2 0 0 0", "--prefix", "p")
		file(f, "products.csv").Run("2 0 0 0", "--replace")
		f.Want("1=kettle 2=invoice 3=toaster p1=kettle p3=toaster")
	})

	run("the conflict is at the end of a large file", func(f *foldertest.Folder) {
		var rows strings.Builder
		for i := range 5500 {
			fmt.Fprintf(&rows, "r%d,row\n", i)
		}
		f.Write("a.csv", "id,text\nlast,one\n", "b.csv", "id,text\n"+rows.String()+"last,two\n")
		file(f, "a.csv").Run("1 0 0 0")
		file(f, "b.csv").Run("0 0 0 1")
		f.Want("last=one")
	})

	run("two folders", func(f *foldertest.Folder) {
		other := f.At(f.T.TempDir())
		f.Write("README.md", "One", "LICENSE.md", "Free")
		other.Write("README.md", "Two", "LICENSE.md", "Free", "o.md", "O")
		f.Run("2 0 0 0")
		other.Run("1 0 0 2")
		f.Want("LICENSE.md=Free README.md=One o.md=O")
		other.Run("1 2 0 0", "--source", f.Dir)
		f.Want("LICENSE.md=Free README.md=Two o.md=O")
	})

	run("an export passes", func(f *foldertest.Folder) {
		f.Write("a.md", "A", "e.ndjson", `{"id":"a.md","snippets":[{"content":"exported"}]}`)
		nodetest.Request(f.T, "PUT", f.URL()+"/docs/a.md", `{"content":"typed"}`)
		file(f, "a.md").Run("0 0 0 1")
		file(f, "e.ndjson").Run("1 0 0 0")
		f.Want("a.md=exported")
	})

	run("the files of a folder share ids, also one after the other", func(f *foldertest.Folder) {
		f.Write("m.csv", "id,text\n1,middle\n")
		f.Run("1 0 0 0")
		f.Write("a.csv", "id,text\n1,first\n")
		f.Run("1 1 0 0")
		f.Write("a.csv", "", "m.csv", "", "z.csv", "id,text\n1,last\n")
		f.Run("1 0 0 0")
		f.Want("1=middle a.csv#1=first z.csv#1=last")
	})

	run("a file by itself stays in its folder's sync", func(f *foldertest.Folder) {
		f.Write("a.csv", "id,text\n1,one\n", "d/b.csv", "id,text\n2,two\n", "c.csv", "id,text\n1,other\n", "k.md", "K")
		f.Succeed("4 0 0 0")
		f.Write("d/b.csv", "id,text\n2,TWO\n3,new\n", "c.csv", "id,text\n1,OTHER\n")
		file(f, "d/b.csv").Run("2 0 0 0")
		file(f, "c.csv").Run("1 0 0 0")
		file(f, "a.csv").Run("0 1 0 0", "--sync")
		f.Want("1=one 2=TWO 3=new c.csv#1=OTHER k.md=K")
		f.Write("d", "", "c.csv", "")
		f.Succeed("0 2 3 0")
	})

	run("a sync leaves a missing file that was imported by itself", func(f *foldertest.Folder) {
		f.Write("a.md", "A", "b.md", "B")
		file(f, "a.md").Run("1 0 0 0")
		f.Write("a.md", "")
		f.Succeed("1 0 0 0")
		f.Want("a.md=A b.md=B")
	})

	for name, earlier := range map[string]string{"marked": "", "unmarked": `{"_import":null}`} {
		run("a new version drops its numbered rows that are "+name, func(f *foldertest.Folder) {
			f.Write("t.csv", foldertest.NumberedRows(1, 4), "own.csv", "id,text\na,one\nb,two\n")
			f.Run("6 0 0 0")
			for i := 1; i <= 4 && earlier != ""; i++ {
				f.Patch(fmt.Sprint("t.csv:", i), earlier)
			}
			f.Write("t.csv", foldertest.NumberedRows(1, 3), "own.csv", "id,text\na,one\n")
			f.Run(map[bool]string{true: "0 4 1 0", false: "3 1 1 0"}[earlier == ""])
			f.Write("t.csv", foldertest.NumberedRows(1, 2))
			file(f, "t.csv").Run("0 2 1 0")
			f.Want("a=one b=two t.csv:1=row 1. t.csv:2=row 2.")
		})
	}

	run("a logo doesn't fail a sync", func(f *foldertest.Folder) {
		f.Write("a.md", "A", "logo.ai", "%PDF-1.5 no text")
		f.Succeed("1 0 0 0")
	})
}
