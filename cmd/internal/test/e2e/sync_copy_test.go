package e2e

import (
	"fmt"
	"maps"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
)

// below returns a condition for copyTo: the notes with smaller numbers have arrived, in any subfolder.
func below(number int) func(file string) bool {
	return func(file string) bool {
		var n int
		_, err := fmt.Sscanf(path.Base(file), "%d.", &n)
		return err == nil && n < number
	}
}

func except(prefix string) func(file string) bool {
	return func(file string) bool { return !strings.HasPrefix(file, prefix) }
}

func everything(string) bool { return true }

// deleteNotes deletes the files with the numbers from first to before end.
func (f *syncedFolder) deleteNotes(name string, first, end int) {
	for i := first; i < end; i++ {
		f.write(fmt.Sprintf(name, i), "")
	}
}

func (f *syncedFolder) revisions() map[string]string {
	revisions := map[string]string{}
	for _, doc := range f.documents() {
		revisions[doc.ID] = fmt.Sprint(doc.Revision)
	}
	return revisions
}

func TestSyncOfACopy(t *testing.T) {
	run := startFolderTests(t)
	hundredNotes := func(f *syncedFolder) {
		f.notes("%d.md", 100)
		f.succeed("100 0 0 0")
	}

	for where, name := range map[string]string{"at the same path ": "notes", "at another path ": "copy"} {
		run(where+"it grows until it is complete, and then stands for the folder", func(f *syncedFolder) {
			needInodes(f.t)
			hundredNotes(f)
			f.patch("99.md", `{"tag":1}`)
			c := f.copyTo(name, below(40))
			c.write("39.md", "Note num", "new.md", "New")
			wantText(f.t, c.run("2 39 0 0", "--sync"), "incomplete copy", "60 documents are held back")
			c.run("0 41 0 0", "--sync")
			c.receive(below(99))
			wantText(f.t, c.run("1 99 0 0", "--sync"), "1 documents are held back")
			c.create("99.md", nil)
			wantText(f.t, c.run("0 100 0 0", "--sync"), "1 documents are held back")
			c.receive(everything)
			c.succeed("0 101 0 0")
			c.wantField("tag", "99.md=1")
			c.deleteNotes("%d.md", 0, 90)
			c.succeed("0 11 90 0")
		})
		run(where+"the original still deletes most files", func(f *syncedFolder) {
			needInodes(f.t)
			hundredNotes(f)
			c := f.copyTo(name, below(40))
			c.write("0.md", "Edited")
			c.run("1 39 0 0", "--sync")
			c.run("0 40 0 0", "--sync")
			f.comeBack(c)
			f.deleteNotes("%d.md", 5, 100)
			f.succeed("1 4 95 0")
		})
		run(where+"it has hardly begun", func(f *syncedFolder) {
			f.notes("%d.md", 20)
			f.notes("%d.txt", 20)
			f.succeed("40 0 0 0")
			c := f.copyTo(name, below(3))
			c.run(map[string]string{"notes": "0 6 0 0", "copy": "6 0 0 0"}[name], "--sync")
			c.receive(everything)
			c.succeed(map[string]string{"notes": "0 40 0 0", "copy": "0 40 6 0"}[name])
		})
		run(where+"a checkout lacks a table or a small subfolder", func(f *syncedFolder) {
			f.notes("%d.md", 40)
			f.notes("old/%d.md", 8)
			f.write("old/t.csv", numberedRows(1, 50))
			f.succeed("98 0 0 0")
			f.copyTo(name, except("old/")).succeed("0 40 58 0")
		})
	}

	run("a checkout rewrites no unchanged document", func(f *syncedFolder) {
		hundredNotes(f)
		want := f.revisions()
		c := f.copyTo("notes", except("99"))
		c.succeed("0 99 1 0")
		delete(want, "99.md")
		if !maps.Equal(c.revisions(), want) {
			f.t.Error("revisions have changed")
		}
	})

	run("a checkout has renamed most files", func(f *syncedFolder) {
		f.notes("a/%d.md", 30)
		f.write("deleted.md", "Deleted")
		f.succeed("31 0 0 0")
		c := f.copyTo("notes", except("deleted"))
		c.move("a", "b")
		c.succeed("30 0 31 0")
	})

	run("a checkout has files that were always empty", func(f *syncedFolder) {
		f.create("plan.md", nil)
		f.create("plan.txt", nil)
		f.succeed("2 0 0 0")
		f.copyTo("notes", everything).succeed("0 2 0 0")
	})

	run("a small folder", func(f *syncedFolder) {
		f.notes("%d.md", 10)
		f.succeed("10 0 0 0")
		c := f.copyTo("notes", below(0))
		wantText(f.t, c.run("0 0 0 0", "--sync"), "is empty")
		c.receive(below(5))
		c.run("0 5 0 0", "--sync", "--dry-run")
		c.run("0 5 0 0", "--sync")
		c.run("0 5 5 0", "--sync", "--force")
	})

	run("only some subfolders have arrived, and another is still empty", func(f *syncedFolder) {
		f.notes("a/%d.md", 70)
		f.notes("b/%d.md", 15)
		f.notes("c/%d.md", 15)
		f.succeed("100 0 0 0")
		c := f.copyTo("notes", func(file string) bool { return path.Dir(file) == "a" })
		c.write("b/x", "x", "b/x", "")
		wantText(f.t, c.run("0 70 0 0", "--sync"), "30 documents are held back")
	})

	run("a table is cut short", func(f *syncedFolder) {
		f.write("t.csv", numberedRows(1, 10))
		f.notes("%d.md", 10)
		f.succeed("20 0 0 0")
		c := f.copyTo("notes", below(4))
		c.write("t.csv", numberedRows(1, 3))
		wantText(f.t, c.run("0 7 0 0", "--sync"), "copied in full", "13 documents are held back")
		c.receive(everything)
		c.succeed("0 20 0 0")
	})

	run("it was imported without --sync first", func(f *syncedFolder) {
		hundredNotes(f)
		c := f.copyTo("notes", below(40))
		c.run("40 0 0 0")
		c.run("0 40 0 0", "--sync")
	})

	run("it was complete once, and the original has got more files", func(f *syncedFolder) {
		f.write("a.md", "A")
		f.succeed("1 0 0 0")
		f.move(".", "../second/notes")
		f.write("a.md", "A")
		f.notes("%d.md", 30)
		f.succeed("30 1 0 0")
		f.move(".", elsewhere)
		f.move("../second/notes", ".")
		f.run("0 1 0 0", "--sync")
	})

	run("no inode is on record", func(f *syncedFolder) {
		hundredNotes(f)
		f.asReleased()
		f.deleteNotes("%d.md", 98, 100)
		f.succeed("0 98 2 0")
		f.deleteNotes("%d.md", 40, 98)
		f.run("0 40 0 0", "--sync")
	})

	run("only one file has arrived, and is named itself", func(f *syncedFolder) {
		f.notes("%d.md", 3)
		f.succeed("3 0 0 0")
		c := f.copyTo("copy", below(1))
		c.dir = filepath.Join(c.dir, "0.md")
		wantText(f.t, c.run("1 0 0 0", "--sync"), "2 documents are held back")
	})

	run("it was stored a second time, and is recognised before it is complete", func(f *syncedFolder) {
		needInodes(f.t)
		hundredNotes(f)
		c := f.copyTo("copy", below(10))
		c.run("10 0 0 0", "--sync")
		c.receive(below(40))
		wantText(f.t, c.run("0 40 10 0", "--sync"), "60 documents are held back")
		c.has("Note number", 100)
	})

	run("it is watched", func(f *syncedFolder) {
		hundredNotes(f)
		c := f.copyTo("notes", below(40))
		watch := c.command("--watch")
		var messages lockedBuffer
		watch.Stderr = &messages
		if err := watch.Start(); err != nil {
			f.t.Fatal(err)
		}
		defer func() {
			_ = watch.Process.Kill()
			_ = watch.Wait()
		}()
		waitFor := func(message string) {
			proctest.Eventually(f.t, "the watch reports "+message, func() error {
				if !strings.Contains(messages.String(), message) {
					return fmt.Errorf("it has written %q", messages.String())
				}
				return nil
			})
		}
		waitFor("60 documents are held back")
		c.receive(func(file string) bool { return below(95)(file) && !below(40)(file) })
		waitFor("\n5 documents are held back")
		c.has("Note number", 100)
	})
}
