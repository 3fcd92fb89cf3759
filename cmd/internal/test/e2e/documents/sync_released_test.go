package documents

import (
	"path/filepath"
	"testing"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/foldertest"
	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
)

// The current snipctl syncs a folder that an earlier release has synced before. No document is lost or stored twice.
func TestUpgradeOfASyncedFolder_Older(t *testing.T) {
	OnlyIn(t, "upgrade")
	BuildPrograms(t)
	released := proctest.ReleasedProgram(t, "snipctl", "5a00bf7")
	base, stop := nodetest.StartIn(t, t.TempDir())
	defer stop()

	f := newFolder(t, base, "c", filepath.Join(t.TempDir(), "notes"))
	f.Notes("%d.md", 60)
	f.Notes("node_modules/p/%d.md", 30)
	f.Write("a.txt", "Plain", "b.go", "package b\n")
	f.Write("rows.csv", foldertest.NumberedRows(1, 3), "ids.jsonl", `{"id":"x","text":"X"}`)
	syncWithReleased := func(want string) {
		f.Check(syncWith(released, f), want)
	}
	syncWithReleased("96 0 0 0")
	f.Patch("59.md", `{"tag":1}`)
	f.Succeed("0 66 0 0")
	f.Has("Note number", 90)

	half := f.CopyTo("notes", foldertest.Below(30))
	half.Run("0 60 0 0", "--sync", "--no-ignore")
	f.ComeBack(half)
	syncWithReleased("0 96 0 0")

	source := f.Dir
	f = f.MoveTo("moved")
	f.DeleteNotes("%d.md", 0, 20)
	f.Run("0 46 20 0", "--sync", "--source", source)
	f.WantField("tag", "59.md=1")
	f.Has("Note number", 70)
}
