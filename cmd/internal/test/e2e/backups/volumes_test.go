package backups

import (
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/fsm/backup"
)

// plant creates files that aren't snipdb's, a year old. At the end of the test, they must still be there. Only root
// can look into a lost+found meanwhile.
func plant(t *testing.T, dir string, names ...string) {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	longAgo := time.Now().AddDate(-1, 0, 0)
	for _, name := range names {
		path := filepath.Join(dir, name)
		folder := filepath.Dir(path)
		must(os.MkdirAll(folder, 0o700))
		must(os.WriteFile(path, nil, 0o600))
		must(os.Chtimes(path, longAgo, longAgo))
		if filepath.Base(folder) == "lost+found" {
			must(os.Chmod(folder, 0))
		}
		t.Cleanup(func() {
			must(os.Chmod(folder, 0o700))
			if _, err := os.Stat(path); err != nil {
				t.Errorf("somebody else's file is gone: %v", err)
			}
		})
	}
}

// onNewVolumes are the files of a data directory that is a new volume, as is each of its folders.
var onNewVolumes = []string{
	"lost+found/#12", ".cache/huggingface/hub/model", "models/model.safetensors", "old/state/CURRENT_DB",
	"node/lost+found/#12", "log/lost+found/#12", "log/.snapshot/hourly", "state/lost+found/#12",
	"snapshots/lost+found/#12",
}

// A node, its purge and its backups work among other people's files, and delete none of them, however like snipdb's
// own their names are.
func TestOtherFilesOnVolumesAreLeftAlone(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	plant(t, dir, onNewVolumes...)
	plant(t, dir, "log/aquota.user", "state/restore-notes.txt", "state/db-1.copy/CURRENT", "snapshots/notes.tmp",
		"snapshots/1-1-1.copy/meta.json")
	store := t.TempDir()
	plant(t, store, "lost+found/#12", "data/lost+found/#12", "data/report.csv", "backups/lost+found/#12")

	base, stop := nodetest.StartIn(t, dir)
	nodes := []*proctest.Node{{URL: base}}
	nodetest.Request(t, http.MethodPut, base+Docs+"/a", `{"content":"x"}`)
	BackupTask(t, nodes, store, "create")
	BackupTask(t, nodes, store, "prune", "--keep", "1")
	if code, out := Snipctl(t, nodes, "purge"); code != 0 {
		t.Errorf("purge: exit code %d\n%s", code, out)
	}
	if err := stop(); err != nil {
		t.Fatal(err)
	}
	for _, command := range []string{"inspect", "recover"} {
		if out, err := RunSnipdb(t, command, "--data-dir", dir); err != nil {
			t.Errorf("%s: %v\n%s", command, err, out)
		}
	}

	restored := t.TempDir()
	plant(t, restored, onNewVolumes...)
	restore := []string{"--from", "file://" + store, "--data-dir", restored, "--node-id", "n1"}
	damaged := largestFile(t, store)
	flipByte(t, damaged)
	if _, err := restoreInProcess(t, restore...); !errors.Is(err, backup.ErrDamaged) {
		t.Errorf("restore of a damaged backup: %v", err)
	}
	flipByte(t, damaged)
	if _, err := restoreInProcess(t, restore...); err != nil {
		t.Fatal(err)
	}
	base, stop = nodetest.StartIn(t, restored)
	nodetest.Request(t, http.MethodGet, base+Docs+"/a", "")
	if err := stop(); err != nil {
		t.Error(err)
	}
}
