package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// syncedFolder is a folder, and the collection into which snipctl imports it.
type syncedFolder struct {
	t                     *testing.T
	base, collection, dir string
}

// startFolderTests starts a node, and returns a function that runs a subtest with a new folder and collection.
func startFolderTests(t *testing.T) func(name string, test func(f *syncedFolder)) {
	base, stop := nodetest.StartIn(t, t.TempDir())
	t.Cleanup(func() {
		if err := stop(); err != nil {
			t.Error(err)
		}
	})
	count := 0
	return func(name string, test func(f *syncedFolder)) {
		t.Run(name, func(t *testing.T) {
			count++
			test(&syncedFolder{t, base, fmt.Sprint("c", count), filepath.Join(t.TempDir(), "notes")})
		})
	}
}

// write writes files, given as pairs of path and content. The content "" removes a file.
func (f *syncedFolder) write(files ...string) {
	f.t.Helper()
	for i := 0; i < len(files); i += 2 {
		name := filepath.Join(f.dir, files[i])
		err := os.RemoveAll(name)
		if files[i+1] != "" {
			_ = os.MkdirAll(filepath.Dir(name), 0o700) // WriteFile reports a failure
			err = os.WriteFile(name, []byte(files[i+1]), 0o600)
		}
		if err != nil {
			f.t.Fatal(err)
		}
	}
}

func (f *syncedFolder) command(flags ...string) *exec.Cmd {
	args := append([]string{"--endpoints", f.base, "-o", "json", "import", f.collection, f.dir, "--quiet"}, flags...)
	return exec.CommandContext(f.t.Context(), proctest.Binary(f.t, "snipctl"), args...)
}

// run imports the folder, and checks the report: "written unchanged deleted failed". It returns the messages.
func (f *syncedFolder) run(want string, flags ...string) string {
	f.t.Helper()
	return f.check(f.command(flags...), want)
}

// succeed is run with --sync, which must end with exit code 0.
func (f *syncedFolder) succeed(want string) string {
	f.t.Helper()
	command := f.command("--sync")
	messages := f.check(command, want)
	if !command.ProcessState.Success() {
		f.t.Fatalf("%v\n%s", command.ProcessState, messages)
	}
	return messages
}

// check is run for any command.
func (f *syncedFolder) check(command *exec.Cmd, want string) string {
	f.t.Helper()
	var messages strings.Builder
	command.Stderr = &messages
	out, _ := command.Output()
	var r struct{ Documents, Unchanged, Deleted, Failed int }
	if err := json.Unmarshal(out, &r); err != nil || fmt.Sprint(r.Documents, r.Unchanged, r.Deleted, r.Failed) != want {
		f.t.Fatalf("got %+v, want %s; %v\n%s", r, want, err, &messages)
	}
	return messages.String()
}

func (f *syncedFolder) url() string { return f.base + "/v1/collections/" + f.collection }

// texts returns the documents as "id=text", sorted by id. A suffix that makes an id unique is shortened to "~".
func (f *syncedFolder) texts() string {
	_, body := nodetest.Send(f.t, "GET", f.url()+"/docs?with_snippets=true", "")
	var all []string
	for _, doc := range decode[wire.DocumentList](f.t, body).Items {
		all = append(all, strings.SplitAfter(doc.ID, "~")[0]+"="+doc.Snippets[0].Content)
	}
	return strings.Join(all, " ")
}

func (f *syncedFolder) want(texts string) {
	f.t.Helper()
	if got := f.texts(); got != texts {
		f.t.Fatalf("the collection has\n%s, want\n%s", got, texts)
	}
}

func TestSyncOfAFolder(t *testing.T) {
	model := newModelServer(t)
	base, stop := runningWith(t, model.config("words"), t.TempDir(), &lockedBuffer{})
	defer stop()
	folder := func(t *testing.T, collection string, files ...string) *syncedFolder {
		f := &syncedFolder{t, base, collection, t.TempDir()}
		f.write(files...)
		return f
	}

	t.Run("follows changes", func(t *testing.T) {
		f := folder(t, "changes", "a.md", "A", "d/b.txt", "B", "t.csv", "id,text\n1,one\n2,two\n3,three\n")
		f.run("5 0 0 0")
		f.run("0 5 0 0", "--sync")
		f.write("a.md", "", "r.md", "A", "t.csv", "id,text\n1,one\n2,TWO\n")
		wantText(t, f.run("2 2 2 0", "--sync", "--dry-run"), "would import r.md", "would delete 3")
		f.run("2 2 2 0", "--sync")
		f.want("1=one 2=TWO d/b.txt=B r.md=A")

		// A new file doesn't take the ids of an unchanged one.
		f.write("first.csv", "id,text\n1,other\n")
		f.run("1 4 0 0", "--sync")
		f.write("t.csv", "")
		f.run("0 3 2 0", "--sync")
		f.want("d/b.txt=B first.csv#1=other r.md=A")

		f.write("r.md", "a\x00\x01")
		f.run("0 2 0 1", "--sync")
		f.want("d/b.txt=B first.csv#1=other r.md=A")

		// What is missing in the collection comes back.
		f.write("r.md", "A")
		nodetest.Request(t, "DELETE", f.url()+"/docs/r.md", "")
		f.run("1 2 0 0", "--sync")

		moved := filepath.Join(t.TempDir(), "moved")
		if err := os.Rename(f.dir, moved); err != nil {
			t.Fatal(err)
		}
		f.dir = moved
		f.write("d", "")
		f.run("0 2 1 0", "--sync")
		f.want("first.csv#1=other r.md=A")
	})

	t.Run("leaves what came from elsewhere", func(t *testing.T) {
		needInodes(t)
		f := folder(t, "shared", "a.md", "A", "b.md", "B", "c.md", "C")
		other := folder(t, "shared", "a.md", "other", "o.md", "O")
		nodetest.Request(t, "PUT", f.url()+"/docs/b.md", `{"content":"typed"}`)
		nodetest.Request(t, "PUT", f.url()+"/docs/c.md", `{"content":"old","metadata":{"path":"c.md"}}`)
		nodetest.Request(t, "PUT", f.url()+"/docs/x.md", `{"content":"X","metadata":{"path":"x.md"}}`)
		other.run("2 0 0 0")
		f.run("3 0 0 0", "--sync")
		f.run("0 3 0 0", "--sync")
		f.want("a.md=other a.md~=A b.md=typed b.md~=B c.md=C o.md=O x.md=X")
		other.run("2 0 0 0", "--sync", "--prefix", "p/")
		other.write("a.md", "", "o.md", "")
		other.run("0 0 2 0", "--sync")
		f.write("b.md", "")
		f.run("0 2 1 0", "--sync")
		f.want("a.md~=A b.md=typed c.md=C p/a.md=other p/o.md=O x.md=X")
	})

	t.Run("doesn't take a folder for another one that has the same names", func(t *testing.T) {
		gone, f := folder(t, "names", "README.md", "one", "o.md", "O"), folder(t, "names", "README.md", "two")
		gone.run("2 0 0 0", "--sync")
		if err := os.RemoveAll(gone.dir); err != nil {
			t.Fatal(err)
		}
		f.run("1 0 0 0", "--sync")
		f.want("README.md=one README.md~=two o.md=O")
	})

	t.Run("takes an empty folder for a missing drive", func(t *testing.T) {
		f := folder(t, "empty", "t.csv", "text\n"+strings.Repeat("x\n", 21))
		f.run("21 0 0 0", "--sync")
		f.write("t.csv", "")
		wantText(t, f.run("0 0 0 0", "--sync"), "its 21 documents stay")
	})

	t.Run("skips installed packages, and keeps those that are stored", func(t *testing.T) {
		needInodes(t)
		f := &syncedFolder{t, base, "packages", filepath.Join(t.TempDir(), "project")}
		f.write("a.md", "A", "venv/site-packages/p.md", "P")
		f.notes("node_modules/p/%d.md", 30)
		wantText(t, f.run("1 0 0 0"), "node_modules has installed packages", "site-packages has", "--no-ignore")
		f.run("31 1 0 0", "--sync", "--no-ignore")
		wantText(t, f.succeed("0 1 0 0"), "(30×): documents from node_modules stay")

		checkout := f.copyTo("checkout", func(name string) bool { return name == "a.md" })
		checkout.succeed("0 1 0 0")
		f.comeBack(checkout)
		f.succeed("0 1 0 0")
		f.write("venv", "")
		f.succeed("0 1 1 0")
		f.run("0 1 30 0", "--sync", "--force")

		f.dir = filepath.Join(f.dir, "node_modules")
		f.succeed("30 0 0 0")
	})

	t.Run("embeds only what has changed in a long file", func(t *testing.T) {
		var book strings.Builder
		for i := range 600 {
			fmt.Fprintf(&book, "## Part %d\n\n%s\n\n", i, strings.Repeat("word ", 170))
		}
		f := folder(t, "long", "f.md", book.String())
		f.run("1 0 0 0", "--sync", "--embedder", "words")
		waitEmbedded(t, f.url(), 0)
		f.write("f.md", "## New\n\nword\n\n"+book.String())
		f.run("1 0 0 0", "--sync")
		waitEmbedded(t, f.url(), 0)
		if texts, again := model.times(); texts != 601 || again != 0 {
			t.Errorf("the model got %d texts, %d of them twice", texts, again)
		}
	})

	t.Run("forces only the first run of a watch", func(t *testing.T) {
		f := folder(t, "forced", "a.md", "A")
		command := f.command("--watch", "--force")
		if err := command.Start(); err != nil {
			t.Fatal(err)
		}
		defer func() { _, _ = command.Process.Kill(), command.Wait() }()
		for _, step := range [][]string{{"a.md"}, {"b.md", ".gitignore", "a.md", "b.md", "B"}, {"c.md", "c.md", "C"}} {
			f.write(step[1:]...)
			proctest.Eventually(t, "the collection follows the folder", func() error {
				if got := f.texts(); !strings.Contains(got, step[0]) {
					return fmt.Errorf("it has %s, want %s", got, step[0])
				}
				return nil
			})
		}
		f.want("a.md=A b.md=B c.md=C")
	})

	t.Run("watches", func(t *testing.T) {
		f := folder(t, "watched", "a.md", "A", "c.md", "C", "t.csv", "id,text\n1,one\n")
		command := f.command("--watch")
		if err := command.Start(); err != nil {
			t.Fatal(err)
		}
		for _, want := range []string{"1=one a.md=A c.md=C", "1=one c.md=C d/b.md=B"} {
			proctest.Eventually(t, "the collection follows the folder", func() error {
				if got := f.texts(); got != want {
					return fmt.Errorf("it has %s, want %s", got, want)
				}
				return nil
			})
			f.write("a.md", "", "d/b.md", "B")
		}
		_ = command.Process.Signal(os.Interrupt) // Wait reports a failure
		if err := command.Wait(); err != nil {
			t.Errorf("after Ctrl-C: %v", err)
		}
	})
}

//test:shards
func TestSyncWithShardsAndAnOwnersToken(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := proctest.Start(t, proctest.Options{Nodes: 1, TLS: true})
	c.AddShard("b", 1)
	n := c.Nodes[0]
	_, root := n.Credentials()
	agent := newToken(n, wire.TokenInput{Role: "write", Owner: &wire.Owner{Type: "agent", ID: "a1"}})
	var rows strings.Builder // more than a page of a listing, in all shards
	for i := range 1200 {
		fmt.Fprintf(&rows, "%d,row %d\n", i, i)
	}
	for prefix, token := range map[string]string{"root/": root, "agent/": agent} {
		flags := []string{"--sync", "--prefix", prefix, "--token", token, "--certs-dir", c.CertsDir()}
		f := &syncedFolder{t, n.URL, "c", filepath.Join(t.TempDir(), "notes")}
		f.write("a.md", "A", "b.md", "B", "t.csv", "id,text\n"+rows.String())
		f.run("1202 0 0 0", flags...)
		f = f.moveTo("moved") // which is recorded in all shards
		f.run("0 1202 0 0", flags...)
		f.write("t.csv", "")
		f.run("0 2 1200 0", flags...)
	}
}
