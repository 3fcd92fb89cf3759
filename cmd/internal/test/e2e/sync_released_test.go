package e2e

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
)

// A folder that snipctl of 5a00bf7 has synchronised loses nothing, and nothing is stored twice.
//
//test:upgrade
func TestUpgradeOfASyncedFolder(t *testing.T) {
	skipIfShort(t)
	needInodes(t)
	released := proctest.ReleasedProgram(t, "snipctl", "5a00bf7")
	base, stop := nodetest.StartIn(t, t.TempDir())
	defer stop()

	f := &syncedFolder{t, base, "c", filepath.Join(t.TempDir(), "notes")}
	f.notes("%d.md", 60)
	f.notes("node_modules/p/%d.md", 30)
	f.write("a.txt", "Plain", "b.go", "package b\n")
	f.write("rows.csv", numberedRows(1, 3), "ids.jsonl", `{"id":"x","text":"X"}`)
	syncWithReleased := func(want string) {
		f.check(exec.CommandContext(t.Context(), released, f.command("--sync").Args[1:]...), want)
	}
	syncWithReleased("96 0 0 0")
	f.patch("59.md", `{"tag":1}`)
	f.succeed("0 66 0 0")
	f.has("Note number", 90)

	// The release takes back the documents that this version has marked.
	half := f.copyTo("notes", below(30))
	half.run("0 60 0 0", "--sync", "--no-ignore")
	f.comeBack(half)
	syncWithReleased("0 96 0 0")

	f = f.moveTo("moved")
	f.deleteNotes("%d.md", 0, 50)
	f.succeed("0 16 50 0")
	f.wantField("tag", "59.md=1")
	f.has("Note number", 40)
}
