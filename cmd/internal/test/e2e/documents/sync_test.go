package documents

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/foldertest"
	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// The rules of --sync are tested in package ingest. These tests are about the program: its flags, messages, exit codes
// and signals.

// newFolder returns a folder that snipctl imports.
func newFolder(t *testing.T, base, collection, dir string) *foldertest.Folder {
	withSnipctl := func(f *foldertest.Folder, flags ...string) foldertest.Result {
		return resultOfImport(importCommand(f, flags...))
	}
	return &foldertest.Folder{T: t, Base: base, Collection: collection, Dir: dir, Importer: withSnipctl}
}

func importCommand(f *foldertest.Folder, flags ...string) *exec.Cmd {
	args := append([]string{"--endpoints", f.Base, "-o", "json", "import", f.Collection, f.Dir, "--quiet"}, flags...)
	return exec.CommandContext(f.T.Context(), proctest.Binary(f.T, "snipctl"), args...)
}

// syncWith synchronises the folder with another build of snipctl.
func syncWith(program string, f *foldertest.Folder) foldertest.Result {
	return resultOfImport(exec.CommandContext(f.T.Context(), program, importCommand(f, "--sync").Args[1:]...))
}

func resultOfImport(command *exec.Cmd) foldertest.Result {
	var messages strings.Builder
	command.Stderr = &messages
	out, err := command.Output()
	result := foldertest.Result{Messages: messages.String()}
	result.Err = errors.Join(err, json.Unmarshal(out, &result.Report))
	return result
}

func TestFlagsAndMessagesOfASync(t *testing.T) {
	t.Parallel()
	f := newFolder(t, nodetest.Serve(t), "c", filepath.Join(t.TempDir(), "project"))
	f.Write("a.md", "A", "venv/site-packages/p.md", "P")
	f.Notes("node_modules/p/%d.md", 30)
	WantText(t, f.Run("1 0 0 0"), "node_modules has installed packages", "site-packages has", "--no-ignore")
	f.Run("31 1 0 0", "--sync", "--no-ignore")
	WantText(t, f.Succeed("0 1 0 0"), "(30×): documents from node_modules stay")

	f.Unmount("node_modules")
	out := Shell{T: t, Base: f.Base}.Run(1, "", "import c --sync --no-ignore "+f.Dir)
	WantText(t, out, "30 documents are held back; --force")
	WantText(t, f.Run("0 1 31 0", "--sync", "--force", "--dry-run"), "would delete")
	f.Run("0 1 31 0", "--sync", "--force")

	f.Write("c.yaml", "c: 1", "t.csv", "text,n\nrow,\"1,234\"\n")
	f.Run("2 1 0 0", "--sync", "--config-files", "--decimals", "point")

	f.Write("drafts/d.md", "D", "x.log", "X")
	labelled := []string{"--sync", "--config-files", "--decimals", "point", "--exclude", "drafts/", "--exclude", "*.log"}
	f.Run("3 0 0 0", append(labelled, "--metadata", `{"commit":1}`)...)
	f.Run("0 3 0 0", append(labelled, "--metadata", `{"commit":1}`)...)
	f.WantField("commit", "a.md=1 c.yaml=1 t.csv:1=1")
	f.Run("3 0 0 0", labelled...)
	f.WantField("commit", "")

	other := f.At(t.TempDir())
	other.Write("a.md", "Another")
	WantText(t, other.Run("0 0 0 1"), f.Dir, "--replace")
	other.Run("1 0 0 0", "--replace")

	f.Write("two.txt", "The first paragraph.\n\nAnd the second one.")
	f.Dir = filepath.Join(f.Dir, "two.txt")
	f.Run("1 0 0 0", "--target", "20")
	f.Has("paragraph.\nAnd", 1) // the file was split into two snippets, which Has joins with a newline
}

// A text file has no hash of snipctl's, so an upload that recorded none either would seem unchanged for ever.
func TestASyncNoticesTheEditOfAnUploadedText(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	f := newFolder(t, "http://"+proctest.Start(t, proctest.Options{Nodes: 1}).Nodes[0].HTTPAddr, "c", t.TempDir())
	nodetest.Request(t, "POST", f.URL()+"/files?name=a.txt&in_folder=true&source=notes", "Old")
	f.Write("a.txt", "New")
	f.Run("1 0 0 0", "--sync", "--source", "notes")
	f.Want("a.txt=New")
}

func TestTheRouteSyncOnTwoShards(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	c := proctest.Start(t, proctest.Options{Nodes: 1})
	url := "http://" + c.AddShard("b", 1)[0].HTTPAddr + "/v1/collections/c"
	const files = 16 // enough to reach both shards
	queries := []string{"source=wiki", "source=wiki&id_prefix=ann/&owner_type=user&owner_id=ann"}
	for _, query := range queries {
		for i := range files {
			nodetest.Request(t, "POST", fmt.Sprintf("%s/files?in_folder=true&name=%d.md&%s", url, i, query), "Note")
		}
	}
	for _, query := range queries {
		response := nodetest.Request(t, "POST", url+"/sync?"+query, `{"files":[{"path":"0.md"}],"delete":true}`)
		var result wire.SyncResult
		if err := json.Unmarshal(response, &result); err != nil || result.Deleted != files-1 {
			t.Errorf("%s: %s, %v", query, response, err)
		}
	}
}

func TestAWatchEndsWithCtrlC(t *testing.T) {
	t.Parallel()
	f := newFolder(t, nodetest.Serve(t), "c", t.TempDir())
	f.Write("a.md", "A", "c.md", "C") // a sync deletes nothing if all files are missing
	command := importCommand(f, "--watch")
	if err := command.Start(); err != nil {
		t.Fatal(err)
	}
	f.WaitFor("a.md=A c.md=C")
	f.Write("a.md", "", "b.md", "B")
	f.WaitFor("b.md=B c.md=C")
	_ = command.Process.Signal(os.Interrupt) // if this fails, so does Wait below
	if err := command.Wait(); err != nil {
		t.Errorf("after Ctrl-C: %v", err)
	}
}

func TestSyncWithShardsAndAnOwnersToken(t *testing.T) {
	BuildPrograms(t)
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
		f := newFolder(t, n.URL, "c", filepath.Join(t.TempDir(), "notes"))
		f.Write("a.md", "A", "b.md", "B", "t.csv", "id,text\n"+rows.String())
		f.Run("1202 0 0 0", flags...)
		flags = append(flags, "--source", "notes") // the next sync must record the name in all shards
		f.Run("0 1202 0 0", flags...)
		f = f.MoveTo("moved")
		f.Write("t.csv", "")
		f.Run("0 2 1200 0", flags...)
	}
}
