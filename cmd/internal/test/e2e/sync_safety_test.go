package e2e

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/httpapi/importer"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// notes writes n files, whose names have the number at %d.
func (f *syncedFolder) notes(name string, n int) {
	for i := range n {
		f.write(fmt.Sprintf(name, i), fmt.Sprintf("Note number %d.", i))
	}
}

// move renames a file or subfolder. The names may lead out of the folder.
func (f *syncedFolder) move(from, to string) {
	f.t.Helper()
	to = filepath.Join(f.dir, to)
	_ = os.MkdirAll(filepath.Dir(to), 0o700) // Rename reports a failure
	if err := os.Rename(filepath.Join(f.dir, from), to); err != nil {
		f.t.Fatal(err)
	}
}

// moveTo moves the folder itself, and returns it at its new place.
func (f *syncedFolder) moveTo(name string) *syncedFolder {
	f.move(".", "../"+name)
	return &syncedFolder{f.t, f.base, f.collection, filepath.Join(f.dir, "..", name)}
}

// elsewhere is the name of a folder while a test plays another machine. Nothing looks for it there.
const elsewhere = "../elsewhere/original"

// copyTo plays another machine: the folder is out of sight, and a new one with this name has some of its files.
func (f *syncedFolder) copyTo(name string, arrived func(file string) bool) *syncedFolder {
	f.move(".", elsewhere)
	copied := &syncedFolder{f.t, f.base, f.collection, filepath.Join(f.dir, "..", name)}
	copied.receive(arrived)
	return copied
}

// receive goes on with the copy that copyTo has begun.
func (f *syncedFolder) receive(arrived func(file string) bool) {
	f.t.Helper()
	if err := os.MkdirAll(f.dir, 0o700); err != nil {
		f.t.Fatal(err)
	}
	original := os.DirFS(filepath.Join(f.dir, elsewhere))
	err := fs.WalkDir(original, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || !arrived(name) {
			return err
		}
		content, err := fs.ReadFile(original, name)
		f.create(name, content)
		return err
	})
	if err != nil {
		f.t.Fatal(err)
	}
}

// comeBack ends copyTo: the original is at its path again, and the copy is out of sight.
func (f *syncedFolder) comeBack(copied *syncedFolder) {
	copied.write(".", "")
	f.move(elsewhere, ".")
}

// unmount leaves an empty subfolder. The files are in ../drive.
func (f *syncedFolder) unmount(dir string) {
	f.move(dir, "../drive")
	f.write(dir+"/x", "x", dir+"/x", "")
}

// create writes a file, which may be empty.
func (f *syncedFolder) create(name string, content []byte) {
	f.t.Helper()
	name = filepath.Join(f.dir, name)
	_ = os.MkdirAll(filepath.Dir(name), 0o700) // WriteFile reports a failure
	if err := os.WriteFile(name, content, 0o600); err != nil {
		f.t.Fatal(err)
	}
}

func (f *syncedFolder) truncate(name string) {
	f.t.Helper()
	if err := os.Truncate(filepath.Join(f.dir, name), 0); err != nil {
		f.t.Fatal(err)
	}
}

func (f *syncedFolder) mount(dir string) {
	f.write(dir, "")
	f.move("../drive", dir)
}

func (f *syncedFolder) documents() (all []wire.Document) {
	for cursor, more := "", true; more; more = cursor != "" {
		query := "/docs?with_snippets=true&limit=1000"
		if cursor != "" {
			query += "&cursor=" + url.QueryEscape(cursor)
		}
		page := decode[wire.DocumentList](f.t, nodetest.Request(f.t, "GET", f.url()+query, ""))
		all, cursor = append(all, page.Items...), page.NextCursor
	}
	return all
}

func textOfDocuments(docs ...wire.Document) string {
	var text strings.Builder
	for _, doc := range docs {
		for _, s := range doc.Snippets {
			text.WriteString(s.Content + "\n")
		}
	}
	return text.String()
}

// has checks how often the collection has a text.
func (f *syncedFolder) has(text string, want int) {
	f.t.Helper()
	if got := strings.Count(textOfDocuments(f.documents()...), text); got != want {
		f.t.Fatalf("the collection has %q %d times, want %d", text, got, want)
	}
}

func (f *syncedFolder) quota(format string, args ...any) {
	nodetest.Request(f.t, "PUT", f.url(), `{"quota":{`+fmt.Sprintf(format, args...)+`}}`)
}

func (f *syncedFolder) usage() wire.Usage {
	return decode[wire.UsageList](f.t, nodetest.Request(f.t, "GET", f.url()+"/usage", "")).Items[0]
}

func (f *syncedFolder) patch(id, metadata string) {
	nodetest.Request(f.t, "PATCH", f.url()+"/docs/"+url.PathEscape(id), `{"metadata":`+metadata+`}`)
}

// wantField checks the values of a metadata field, given as "id=value", sorted by id.
func (f *syncedFolder) wantField(name, want string) {
	f.t.Helper()
	var got []string
	for _, doc := range f.documents() {
		if value := decode[map[string]json.RawMessage](f.t, doc.Metadata)[name]; value != nil {
			got = append(got, doc.ID+"="+string(value))
		}
	}
	if strings.Join(got, " ") != want {
		f.t.Fatalf("%s is %v, want %s", name, got, want)
	}
}

// asReleased removes what f7ad437 didn't write into the origins.
func (f *syncedFolder) asReleased() {
	nodetest.Request(f.t, "PATCH", f.url()+"/docs?filter="+url.QueryEscape(`{"_import.source":{"$exists":true}}`),
		`{"metadata":{"_import":{"inode":null,"fields":null}}}`)
}

// needInodes skips a test unless the file system records when a folder was created. Without that, a sync takes every
// folder for a copy, and holds more back.
func needInodes(t *testing.T) {
	t.Helper()
	var info unix.Statx_t
	err := unix.Statx(unix.AT_FDCWD, t.TempDir(), 0, unix.STATX_BTIME, &info)
	if err != nil || info.Mask&unix.STATX_BTIME == 0 || info.Btime.Sec == 0 {
		t.Skip("this file system doesn't record when a folder was created; set TMPDIR to one that does, such as ext4")
	}
}

// refusingBatch returns the folder with a proxy in front of the node, which refuses the nth batch and all later ones.
func (f *syncedFolder) refusingBatch(n int32) *syncedFolder {
	node, _ := url.Parse(f.base) // the tests have used it
	var batches atomic.Int32
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/batch") && batches.Add(1) >= n {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		_ = http.NewResponseController(w).EnableFullDuplex() // an import responds while it reads
		httputil.NewSingleHostReverseProxy(node).ServeHTTP(w, r)
	}))
	f.t.Cleanup(proxy.Close)
	return &syncedFolder{f.t, proxy.URL, f.collection, f.dir}
}

// numberedRows returns a table without ids, whose rows have the numbers from first to last.
func numberedRows(first, last int) string {
	var text strings.Builder
	text.WriteString("text\n")
	for i := first; i <= last; i++ {
		fmt.Fprintf(&text, "row %d.\n", i)
	}
	return text.String()
}

var asOwner = []string{"--sync", "--owner", "user/u1"}

// unreadableEnd makes a file no text.
const unreadableEnd = "\x00\x01"

func TestSyncDeletesOnlyWhatIsGone(t *testing.T) {
	run := startFolderTests(t)

	for _, released := range []bool{false, true} {
		begin := func(f *syncedFolder) {
			f.notes("drafts/%d.md", 30)
			if f.run("30 0 0 0", "--sync"); released {
				f.asReleased()
			}
		}
		run(fmt.Sprint("a move is remembered ", released), func(f *syncedFolder) {
			begin(f)
			archive := f.moveTo("archive")
			archive.run("0 30 0 0", "--sync")
			f.write("today.md", "Fresh")
			f.run("1 0 0 0", "--sync", "--force")
			archive.move("drafts", "done")
			archive.run("30 0 30 0", "--sync")
			f.has("Note number", 30)
			f.has("Fresh", 1)
		})
		run(fmt.Sprint("another folder takes the path first ", released), func(f *syncedFolder) {
			begin(f)
			archive := f.moveTo("archive")
			f.write("today.md", "Fresh")
			wantText(f.t, f.run("1 0 0 0", "--sync"), "another folder now", "30 documents are held back; --force")
			f.run("0 1 0 0", "--sync")
			archive.run("0 30 0 0", "--sync")
			f.run("0 1 0 0", "--sync", "--force")
			f.has("Note number", 30)
		})
		run(fmt.Sprint("all files are renamed ", released), func(f *syncedFolder) {
			begin(f)
			f.write("drafts", "")
			f.notes("drafts/n%d.txt", 30)
			f.run("30 0 30 0", "--sync")
		})
	}

	run("a copy is a folder of its own", func(f *syncedFolder) {
		other := &syncedFolder{f.t, f.base, f.collection, f.t.TempDir()}
		for _, folder := range []*syncedFolder{f, other} {
			folder.notes("%d.md", 3)
		}
		f.run("3 0 0 0", "--sync")
		other.run("3 0 0 0", "--sync")
		f.run("0 3 0 0", "--sync")
	})

	run("a folder takes the path of another imported one", func(f *syncedFolder) {
		other := &syncedFolder{f.t, f.base, f.collection, filepath.Join(f.dir, "../other")}
		f.notes("%d.md", 30)
		other.write("o.md", "O")
		f.run("30 0 0 0", "--sync")
		other.run("1 0 0 0", "--sync")
		f.moveTo("archive")
		other.moveTo("notes").run("0 1 0 0", "--sync")
	})

	run("a folder moves at the quota, and then lacks a drive", func(f *syncedFolder) {
		needInodes(f.t)
		f.write("a.md", "A")
		f.notes("mnt/%d.md", 30)
		f.run("31 0 0 0", asOwner...)
		f.quota(`"bytes":%d`, f.usage().Bytes)
		f = f.moveTo("a-longer-path")
		f.write("mnt/0.md", "0")
		wantText(f.t, f.run("1 30 0 0", asOwner...), "is not recorded in all documents")
		f.unmount("mnt")
		f.run("0 1 0 0", asOwner...)
	})

	run("a similar folder doesn't take the documents of a drive that isn't mounted", func(f *syncedFolder) {
		other := &syncedFolder{f.t, f.base, f.collection, f.t.TempDir()}
		f.write("LICENSE.md", "Free", "README.md", "About the drive", "plan.md", "The plan")
		other.write("LICENSE.md", "Free", "README.md", "About the other")
		f.run("3 0 0 0", "--sync")
		f.moveTo("drive")
		f.write("x", "x", "x", "")
		other.run("2 0 0 0", "--sync")
		f.has("About the drive", 1)
		f.has("The plan", 1)
	})

	run("a copy takes the folder's path, and both are synchronised", func(f *syncedFolder) {
		needInodes(f.t)
		f.notes("%d.md", 3)
		f.run("3 0 0 0", "--sync")
		backup := f.moveTo("backup")
		f.notes("%d.md", 3)
		f.write("new.md", "Written since")
		f.run("1 3 0 0", "--sync")
		backup.run("0 3 0 0", "--sync")
		f.has("Written since", 1)
	})

	run("a copy takes the folder's path, and loses most files", func(f *syncedFolder) {
		f.notes("%d.md", 30)
		f.run("30 0 0 0", "--sync")
		f.moveTo("backup")
		f.notes("%d.md", 3)
		wantText(f.t, f.run("0 3 0 0", "--sync"), "27 documents are held back")
		f.run("0 3 0 0", "--sync")
		f.has("Note number", 30)
	})

	run("a drive below the folder", func(f *syncedFolder) {
		needInodes(f.t)
		f.write("a.md", "A", "b.md", "B")
		f.notes("mnt/d/%d.md", 40)
		f.run("42 0 0 0", "--sync")
		f.unmount("mnt")
		f.write("b.md", "")
		wantText(f.t, f.run("0 1 1 0", "--sync"), "mnt is empty", "--force")
		f.write("mnt/other.md", "Another drive")
		f.run("1 1 0 0", "--sync")
		f.run("0 2 0 0", "--sync")
		f.mount("mnt")
		f.write("mnt/d/0.md", "")
		f.run("0 40 2 0", "--sync")
		f.unmount("mnt")
		f.run("0 1 39 0", "--sync", "--force")
		f.mount("mnt")
		f.run("39 1 0 0", "--sync")
		f.write("mnt", "")
		f.run("0 1 39 0", "--sync")
	})

	run("files that exist but aren't read", func(f *syncedFolder) {
		f.write("a.md", "A", "ignored.md", "I", "linked/l.md", "L", "empty.json", `{"text":"E"}`, "c.yaml", "c: 1")
		f.write("g.go", "package g\n", "blank.go", "package g\n")
		f.run("7 0 0 0", "--sync", "--config-files")
		f.write("g.go", "// Code generated by hand. DO NOT EDIT.\n\npackage g\n", "blank.go", "\n")
		f.write(".gitignore", "ignored.md", "empty.json", "[]")
		f.move("linked", "../linked")
		if err := os.Symlink("../linked", filepath.Join(f.dir, "linked")); err != nil {
			f.t.Fatal(err)
		}
		f.run("0 1 2 0", "--sync")
		f.run("0 1 4 0", "--sync", "--force")
	})

	run("a file is renamed and can't be read", func(f *syncedFolder) {
		needInodes(f.t)
		const text = "The gate opens at six in the morning, except on Sundays."
		f.write("a.md", text, "b.md", "Unrelated", "c.md", "C")
		f.run("3 0 0 0", "--sync")
		f.write("a.md", "", "b.md", "", "gate.md", text+unreadableEnd)
		f.run("0 1 1 1", "--sync")
		f.has(text, 1)
		f.write("gate.md", text)
		f.run("1 1 1 0", "--sync")
	})

	run("a table is renamed and edited, and can't be read", func(f *syncedFolder) {
		needInodes(f.t)
		f.write("a.csv", "text,n\nfirst row text,1\n", "note.md", "Unrelated", "c.md", "C")
		f.run("3 0 0 0", "--sync")
		f.write("a.csv", "", "note.md", "", "b.csv", "text,n\nfirst row text,1\nnew row text,\"1,234\"\n")
		wantText(f.t, f.run("0 1 1 1", "--sync"), `"b.csv"`, "--force")
		f.has("first row text", 1)
		f.run("2 1 1 0", "--sync", "--decimals", "point")
	})

	run("a file is renamed, and one of its records can't be read", func(f *syncedFolder) {
		f.write("a.jsonl", `{"text":"one"}`+"\n"+`{"text":"two"}`+"\n")
		f.run("2 0 0 0", "--sync")
		f.write("a.jsonl", "", "b.jsonl", `{"text":"one"}`+"\n"+`{"text":"two",}`+"\n")
		f.run("1 0 1 1", "--sync")
		f.run("0 1 0 1", "--sync")
		f.run("0 1 1 1", "--sync", "--force")
	})

	run("several small drives, and files that have shrunk to nothing", func(f *syncedFolder) {
		needInodes(f.t)
		f.write("a.md", "A", "t.csv", numberedRows(1, 15), "u.csv", numberedRows(16, 45))
		f.notes("m1/%d.md", 15)
		f.notes("m2/%d.md", 15)
		f.run("76 0 0 0", "--sync")
		f.truncate("u.csv")
		wantText(f.t, f.run("0 46 0 0", "--sync"), "u.csv is empty", "30 documents are held back")
		f.write("rotated.csv", numberedRows(16, 45))
		f.run("30 46 30 0", "--sync")
		f.unmount("m1")
		f.truncate("t.csv")
		f.run("0 46 0 0", "--sync")
		f.write("t.csv", "", "m2", "", "m2/x", "x", "m2/x", "")
		wantText(f.t, f.run("0 31 15 0", "--sync"), "m1 is empty", "m2 is empty")
		f.mount("m1")
		f.run("0 46 15 0", "--sync") // few go
	})

	for _, name := range []string{"%d.md", "other%d.md"} {
		run("a small folder is renamed, and a new one has "+name, func(f *syncedFolder) {
			needInodes(f.t)
			f.notes("%d.md", 3)
			f.run("3 0 0 0", "--sync")
			f.patch("1.md", `{"tag":1}`)
			archive := f.moveTo("archive")
			for i := range 3 {
				f.write(fmt.Sprintf(name, i), "Fresh")
			}
			wantText(f.t, f.run("3 0 0 0", "--sync"), "another folder now")
			f.run("0 3 0 0", "--sync")
			archive.run("0 3 0 0", "--sync")
			f.run("0 3 0 0", "--sync", "--force")
			f.wantField("tag", "1.md=1")
			f.has("Note number", 3)
		})
	}

	run("renames at the quota", func(f *syncedFolder) {
		const text = "Plums are ripe in late summer, and keep for a week."
		f.write("pears.md", "Pears", "plums.md", text, "t.csv", "text\n"+strings.Repeat("row\n", 1200))
		f.run("1202 0 0 0", asOwner...)
		f.quota(`"documents":1202`)
		f.move("pears.md", "p.md")
		f.move("t.csv", "u.csv") // more than a batch
		f.write("plums.md", "", "fruit.md", text+" Edited.", "a-new.md", "No room")
		wantText(f.t, f.run("1202 0 1202 1", asOwner...), "a-new.md")
		f.write("a-new.md", "", "u.csv", "text\nrow\n", "v.md", "Room")
		f.run("1 3 1199 0", asOwner...)

		f.quota(`"bytes":%d`, f.usage().Bytes)
		f.write("fruit.md", "", "a-longer-name.md", text+" Edited, and longer.")
		wantText(f.t, f.run("0 3 0 1", asOwner...), `stay until "a-longer-name.md" is stored`, "the write adds 44\n")
		f.has(text, 1)
	})

	run("a large rename at the quota breaks off", func(f *syncedFolder) {
		f.write("t.csv", numberedRows(1, 1200))
		f.run("1200 0 0 0", asOwner...)
		f.quota(`"documents":1200`)
		f.move("t.csv", "u.csv")
		_ = f.refusingBatch(2).command(asOwner...).Run() // it fails
		f.has("row ", 1200)
	})

	run("a file takes the name of another at the quota", func(f *syncedFolder) {
		f.write("log.md", "January", "other.md", "Other", "t.csv", numberedRows(1, 3))
		f.run("5 0 0 0", asOwner...)
		f.quota(`"documents":5`)
		f.write("old.md", "January", "log.md", "February", "other.md", "Edited")
		f.run("1 3 0 2", asOwner...)
		f.want("log.md=January other.md=Edited t.csv:1=row 1. t.csv:2=row 2. t.csv:3=row 3.")
		f.write("t.csv", numberedRows(2, 3)) // a later file makes room
		f.run("4 1 1 0", asOwner...)
		f.want("log.md=February old.md=January other.md=Edited t.csv:1=row 2. t.csv:2=row 3.")
	})

	for _, rows := range []int{5, 1100} { // one batch, and more
		run(fmt.Sprint("rows get other numbers at the quota ", rows), func(f *syncedFolder) {
			f.write("t.csv", numberedRows(1, rows))
			f.run(fmt.Sprint(rows, " 0 0 0"), asOwner...)
			f.quota(`"documents":%d`, rows)
			f.patch(fmt.Sprint("t.csv:", rows), `{"tag":1}`)
			f.write("t.csv", numberedRows(0, rows))
			f.run(fmt.Sprint("0 0 0 ", rows+1), asOwner...)
			f.has(fmt.Sprintf("row %d.", rows), 1)

			f.quota(`"documents":1`) // an owner beyond the quota may write what doesn't grow
			f.write("t.csv", numberedRows(2, rows))
			f.run(fmt.Sprint(rows-1, " 0 1 0"), asOwner...)
			f.wantField("tag", fmt.Sprintf("t.csv:%d=1", rows-1))
		})
	}

	run("added metadata follows a file that takes another's name, or gives up its own", func(f *syncedFolder) {
		f.write("draft.md", "Draft", "final.md", "Final", "log.md", "January")
		f.run("3 0 0 0", "--sync")
		f.patch("draft.md", `{"tag":1}`)
		f.patch("final.md", `{"tag":2,"other":2}`)
		f.patch("log.md", `{"tag":3}`)
		f.move("draft.md", "final.md")
		f.write("old.md", "January", "log.md", "February")
		wantText(f.t, f.run("3 0 1 0", "--sync"), "has moved with its text")
		f.wantField("tag", "final.md=1 old.md=3")
		f.wantField("other", "final.md=2")
		f.write("old.md", "February", "log.md", "January")
		f.run("2 1 0 0", "--sync")
		f.wantField("tag", "final.md=1 log.md=3")
	})

	run("added metadata doesn't go to another row", func(f *syncedFolder) {
		f.write("t.csv", "text,state\nfirst,open\nsecond,open\nthird,open\nfourth,open\n")
		f.run("4 0 0 0", "--sync")
		for i := 1; i <= 4; i++ {
			f.patch(fmt.Sprint("t.csv:", i), fmt.Sprintf(`{"tag":%d}`, i))
		}
		f.write("t.csv", "text,state\nsecond,closed\nthird,open\nfourth,open\n")
		f.run("3 0 1 0", "--sync")
		f.wantField("tag", "t.csv:1=2 t.csv:2=3 t.csv:3=4")
		f.write("t.csv", "text,state\n2nd,closed\nthird,open\n4th,open\nfifth,open\n")
		f.run("3 1 0 0", "--sync")
		f.wantField("tag", "t.csv:1=2 t.csv:2=3 t.csv:3=4")
		f.write("t.csv", "text,state\n3rd,open\n4th,open\nfifth,open\n") // either row may be the one that is left
		wantText(f.t, f.run("3 0 1 0", "--sync"), "added metadata is dropped")
		f.wantField("tag", "t.csv:2=4")
	})

	run("added metadata follows a row of a compressed table", func(f *syncedFolder) {
		f.write("t.csv.gz", gzipOf(f.t, numberedRows(1, 3)))
		f.run("3 0 0 0", "--sync")
		f.patch("t.csv:2", `{"tag":2}`)
		f.write("t.csv.gz", gzipOf(f.t, numberedRows(2, 3)))
		f.run("2 0 1 0", "--sync")
		f.wantField("tag", "t.csv:1=2")
	})

	run("added metadata follows a renamed file that an earlier release read differently", func(f *syncedFolder) {
		const page = "<p>10<sup>6</sup></p>"
		f.write("a.html", page, "t.csv", "text,town\npays late,Leeds\n")
		f.notes("unchanged/%d.md", 4) // so that the folder, which has no inode on record, lacks few of its files
		f.run("6 0 0 0", "--sync")
		files, err := importer.List(f.dir, importer.Options{})
		if err != nil {
			f.t.Fatal(err)
		}
		options := importer.Options{Target: importer.DefaultTarget, Encoding: importer.DefaultEncoding}
		hashes := options.Hashes(files[0])
		for i, doc := range f.documents()[:2] {
			nodetest.Request(f.t, "PUT", f.url()+"/docs/"+doc.ID,
				fmt.Sprintf(`{"content":%q,"metadata":%s}`, []string{"106", "pays late"}[i], doc.Metadata))
			f.patch(doc.ID, fmt.Sprintf(`{"tag":%d,"_import":{"hash":%q}}`, i, []string{hashes[1], "other"}[i]))
		}
		f.asReleased()
		f.move("a.html", "b.html")
		f.move("t.csv", "u.csv")
		f.run("2 4 2 0", "--sync")
		f.wantField("tag", "b.html=0 u.csv:1=1")
	})

	run("an unchanged text gets the lines that it has now", func(f *syncedFolder) {
		wantLines := func(lines string) {
			f.run("1 0 0 0", "--sync")
			wantText(f.t, string(f.documents()[0].Metadata), `"lines":"`+lines+`"`)
			f.wantField("tag", "n.txt=1")
			f.run("0 1 0 0", "--sync")
		}
		f.write("n.txt", "Words")
		f.run("1 0 0 0", "--sync")
		f.patch("n.txt", `{"tag":1,"_import":{"lines":null}}`) // as f7ad437 wrote it
		wantLines("1")
		f.write("n.txt", "\n\nWords")
		wantLines("3")
		f.patch("n.txt", `{"large":"`+strings.Repeat("x", 40<<10)+`","_import":{"lines":null}}`) // no room for lines
		f.run("0 1 0 0", "--sync")
	})

	run("a second copy with added metadata stays", func(f *syncedFolder) {
		f.write("a.md", "A")
		f.run("1 0 0 0", asOwner...)
		nodetest.Request(f.t, "PUT", f.url()+"/docs/a.md~token", fmt.Sprintf(
			`{"content":"A","owner":{"type":"user","id":"u1"},"metadata":%s}`, f.documents()[0].Metadata))
		f.patch("a.md~token", `{"tag":1,"_import":{"source":"token","owner":null}}`)
		wantText(f.t, f.run("0 1 0 0", asOwner...), "second copies")
		f.patch("a.md~token", `{"tag":null}`)
		f.run("0 1 1 0", asOwner...)
	})

	run("added metadata stays", func(f *syncedFolder) {
		f.write("a.md", "---\nold: 1\nboth: 1\n---\nA", "n.txt", "Words", "t.csv", "text\none\ntwo\nthree\n")
		f.run("5 0 0 0", "--sync")
		f.patch("a.md", `{"tag":1,"both":2}`)
		f.patch("n.txt", `{"tag":2}`)
		f.patch("t.csv:1", `{"tag":3}`)
		f.patch("t.csv:3", `{"tag":4}`)
		f.write("a.md", "---\nboth: 3\n---\nEdited", "t.csv", "text\nzero\none\ntwo\nthree\n")
		f.move("n.txt", "renamed.txt")
		f.run("6 0 1 0", "--sync")
		f.wantField("tag", "a.md=1 renamed.txt=2 t.csv:2=3 t.csv:4=4")
		f.wantField("old", "")
		f.wantField("both", "a.md=3")
		f.asReleased()
		f.write("a.md", "Again", "t.csv", "text\nzero\nONE\ntwo\n")
		f.run("2 3 1 0", "--sync")
		f.wantField("tag", "a.md=1 renamed.txt=2 t.csv:2=3")
	})
}

// longText returns a text that --target 20 splits into so many snippets. version has the word for each 10,000 of them.
func longText(snippets int, version ...string) string {
	var text strings.Builder
	for i := range snippets {
		fmt.Fprintf(&text, "%s paragraph %05d\n\n", version[i/10_000], i)
	}
	return text.String()
}

func TestImportOfATextThatIsContinued(t *testing.T) {
	skipIfShort(t)
	base, stop := nodetest.StartIn(t, t.TempDir())
	defer stop()
	f := &syncedFolder{t, base, "long", t.TempDir()}
	nodetest.Request(t, "PUT", f.url(), `{"analyzer":"none"}`)
	plain := []string{"--owner", "user/u1", "--target", "20"}
	sync := append([]string{"--sync"}, plain...)
	f.write("big.txt", longText(20_100, "aa", "aaaa", "aa"))
	f.run("3 0 0 0", sync...)
	f.quota(`"bytes":%d`, f.usage().Bytes)

	// A longer version that doesn't fit replaces nothing, although its beginning is unchanged.
	f.write("big.txt", longText(30_000, "aa", "cc", "cc"))
	f.run("0 1 0 2", sync...)
	f.has("aa paragraph", 20_100)

	// A version with fewer parts that doesn't fit deletes nothing, and replaces nothing although its last part fits.
	f.write("big.txt", strings.Repeat(strings.Repeat("b", 38)+"\n\n", 12_000))
	f.run("0 0 0 2", sync...)
	f.has("aa paragraph", 20_100)

	// This one fits only after the last part is deleted.
	f.write("big.txt", longText(20_000, "d", "ddddd"))
	f.run("2 0 1 0", sync...)
	f.has("d paragraph", 20_000)
	f.has("paragraph", 20_000)

	f.write("big.txt", "Big no more")
	f.dir = filepath.Join(f.dir, "big.txt")
	wantText(t, f.run("1 0 1 0", plain...), "continued a text that is shorter now")
	f.want("big.txt=Big no more")
}
