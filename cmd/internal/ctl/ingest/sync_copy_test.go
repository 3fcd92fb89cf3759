package ingest_test

import (
	"fmt"
	"maps"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/foldertest"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
)

func except(prefix string) func(file string) bool {
	return func(file string) bool { return !strings.HasPrefix(file, prefix) }
}

func everything(string) bool { return true }

func TestSyncOfACopy(t *testing.T) {
	t.Parallel()
	run := startFolderTests(t)
	hundredNotes := func(f *foldertest.Folder) {
		f.Notes("%d.md", 100)
		f.Succeed("100 0 0 0")
	}

	for where, name := range map[string]string{"at the same path ": "notes", "at another path ": "copy"} {
		run(where+"it grows until it is complete, and then stands for the folder", func(f *foldertest.Folder) {
			foldertest.NeedInodes(f.T)
			hundredNotes(f)
			f.Patch("99.md", `{"tag":1}`)
			c := f.CopyTo(name, foldertest.Below(40))
			c.Write("39.md", "Note num", "new.md", "New")
			wantText(f.T, c.Run("2 39 0 0", "--sync"), "incomplete copy", "60 documents are held back")
			c.Run("0 41 0 0", "--sync")
			c.Receive(foldertest.Below(99))
			wantText(f.T, c.Run("1 99 0 0", "--sync"), "1 documents are held back")
			c.Create("99.md", nil)
			wantText(f.T, c.Run("0 100 0 0", "--sync"), "1 documents are held back")
			c.Receive(everything)
			c.Succeed("0 101 0 0")
			c.WantField("tag", "99.md=1")
			c.DeleteNotes("%d.md", 0, 90)
			c.Succeed("0 11 90 0")
		})
		run(where+"the original still deletes most files", func(f *foldertest.Folder) {
			foldertest.NeedInodes(f.T)
			hundredNotes(f)
			c := f.CopyTo(name, foldertest.Below(40))
			c.Write("0.md", "Edited")
			c.Run("1 39 0 0", "--sync")
			c.Run("0 40 0 0", "--sync")
			f.ComeBack(c)
			f.DeleteNotes("%d.md", 5, 100)
			f.Succeed("1 4 95 0")
		})
		run(where+"it has hardly begun", func(f *foldertest.Folder) {
			f.Notes("%d.md", 20)
			f.Notes("%d.txt", 20)
			f.Succeed("40 0 0 0")
			c := f.CopyTo(name, foldertest.Below(3))
			c.Run(map[string]string{"notes": "0 6 0 0", "copy": "6 0 0 0"}[name], "--sync")
			c.Receive(everything)
			c.Succeed(map[string]string{"notes": "0 40 0 0", "copy": "0 40 6 0"}[name])
		})
		run(where+"a checkout lacks a table or a small subfolder", func(f *foldertest.Folder) {
			f.Notes("%d.md", 40)
			f.Notes("old/%d.md", 8)
			f.Write("old/t.csv", foldertest.NumberedRows(1, 50))
			f.Succeed("98 0 0 0")
			f.CopyTo(name, except("old/")).Succeed("0 40 58 0")
		})
	}

	run("a checkout rewrites no unchanged document", func(f *foldertest.Folder) {
		hundredNotes(f)
		want := f.Revisions()
		c := f.CopyTo("notes", except("99"))
		c.Succeed("0 99 1 0")
		delete(want, "99.md")
		if !maps.Equal(c.Revisions(), want) {
			f.T.Error("revisions have changed")
		}
	})

	run("a checkout has renamed most files", func(f *foldertest.Folder) {
		f.Notes("a/%d.md", 30)
		f.Write("deleted.md", "Deleted")
		f.Succeed("31 0 0 0")
		c := f.CopyTo("notes", except("deleted"))
		c.Move("a", "b")
		c.Succeed("30 0 31 0")
	})

	run("a checkout has files that were always empty", func(f *foldertest.Folder) {
		f.Create("plan.md", nil)
		f.Create("plan.txt", nil)
		f.Succeed("2 0 0 0")
		f.CopyTo("notes", everything).Succeed("0 2 0 0")
	})

	run("a small folder", func(f *foldertest.Folder) {
		f.Notes("%d.md", 10)
		f.Succeed("10 0 0 0")
		c := f.CopyTo("notes", foldertest.Below(0))
		wantText(f.T, c.Run("0 0 0 0", "--sync"), "is empty")
		c.Receive(foldertest.Below(5))
		c.Run("0 5 0 0", "--sync", "--dry-run")
		c.Run("0 5 0 0", "--sync")
		c.Run("0 5 5 0", "--sync", "--force")
	})

	run("only some subfolders have arrived, and another is still empty", func(f *foldertest.Folder) {
		f.Notes("a/%d.md", 70)
		f.Notes("b/%d.md", 15)
		f.Notes("c/%d.md", 15)
		f.Succeed("100 0 0 0")
		c := f.CopyTo("notes", func(file string) bool { return path.Dir(file) == "a" })
		c.Write("b/x", "x", "b/x", "")
		wantText(f.T, c.Run("0 70 0 0", "--sync"), "30 documents are held back")
	})

	run("a table is cut short", func(f *foldertest.Folder) {
		f.Write("t.csv", foldertest.NumberedRows(1, 10))
		f.Notes("%d.md", 10)
		f.Succeed("20 0 0 0")
		c := f.CopyTo("notes", foldertest.Below(4))
		c.Write("t.csv", foldertest.NumberedRows(1, 3))
		wantText(f.T, c.Run("0 7 0 0", "--sync"), "copied in full", "13 documents are held back")
		c.Receive(everything)
		c.Succeed("0 20 0 0")
	})

	run("it was imported without --sync first", func(f *foldertest.Folder) {
		hundredNotes(f)
		c := f.CopyTo("notes", foldertest.Below(40))
		c.Run("40 0 0 0")
		c.Run("0 40 0 0", "--sync")
	})

	run("it was complete once, and the original has got more files", func(f *foldertest.Folder) {
		f.Write("a.md", "A")
		f.Succeed("1 0 0 0")
		f.Move(".", "../second/notes")
		f.Write("a.md", "A")
		f.Notes("%d.md", 30)
		f.Succeed("30 1 0 0")
		f.Move(".", foldertest.Elsewhere)
		f.Move("../second/notes", ".")
		f.Run("0 1 0 0", "--sync")
	})

	run("no inode is on record", func(f *foldertest.Folder) {
		hundredNotes(f)
		f.AsReleased()
		f.DeleteNotes("%d.md", 98, 100)
		f.Succeed("0 98 2 0")
		f.DeleteNotes("%d.md", 40, 98)
		f.Run("0 40 0 0", "--sync")
	})

	run("only one file has arrived, and is named itself", func(f *foldertest.Folder) {
		f.Notes("%d.md", 3)
		f.Succeed("3 0 0 0")
		c := f.CopyTo("copy", foldertest.Below(1))
		c.Dir = filepath.Join(c.Dir, "0.md")
		wantText(f.T, c.Run("1 0 0 0", "--sync"), "2 documents are held back")
	})

	run("it was stored a second time, and is recognised before it is complete", func(f *foldertest.Folder) {
		foldertest.NeedInodes(f.T)
		hundredNotes(f)
		c := f.CopyTo("copy", foldertest.Below(10))
		c.Run("10 0 0 0", "--sync")
		c.Receive(foldertest.Below(40))
		wantText(f.T, c.Run("0 40 10 0", "--sync"), "60 documents are held back")
		c.Has("Note number", 100)
	})

	run("it is watched", func(f *foldertest.Folder) {
		hundredNotes(f)
		c := f.CopyTo("notes", foldertest.Below(40))
		messages := watch(c)
		waitFor := func(message string) {
			proctest.Eventually(f.T, "the watch reports "+message, func() error {
				if !strings.Contains(messages.String(), message) {
					return fmt.Errorf("it has written %q", messages.String())
				}
				return nil
			})
		}
		waitFor("60 documents are held back")
		c.Receive(func(file string) bool { return foldertest.Below(95)(file) && !foldertest.Below(40)(file) })
		waitFor("\n5 documents are held back")
		c.Has("Note number", 100)
	})
}
