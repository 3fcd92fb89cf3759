package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestRootGivesOnlyTheNodesFilesToItsUser(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can give files away")
	}
	const service = 61001
	t.Chdir(t.TempDir())
	check := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	check(os.Chown(".", service, service), os.Mkdir("disk", 0o700), os.Chown("disk", service, service))
	dir, err := BeginRestore("data")
	check(err, os.Remove("data/log"), os.Symlink("../disk", "data/log"))
	check(os.Remove("data/state"), os.Symlink("../private", "data/state"), os.Symlink("../private/key", "data/catalog"))
	want := map[string]int{
		"data/snapshots/1/meta.json": service,
		"data/models.json":           service,
		"disk/segment":               service,
		"data/notes.txt":             0,
		"data/node/lost+found/1":     0,
		"private/key":                0,
	}
	for file := range want {
		check(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, nil, 0o600))
	}
	check(dir.Close())
	for _, made := range []string{"data", "data/LOCK", "data/RESTORING", "data/node", "data/snapshots/1"} {
		want[made] = service
	}
	for file, uid := range want {
		info, err := os.Stat(file)
		check(err)
		if got := ownerOf(info).uid; got != uid {
			t.Errorf("%s belongs to %d, want %d", file, got, uid)
		}
	}
}

func TestOnlyErrorsAboutTheNodesFilesAdviseChown(t *testing.T) {
	for text, want := range map[string]bool{
		"IO error: While opening /data/state/CURRENT: Permission denied": true,
		"open /data/snapshots/1/meta.json: permission denied":            true,
		"listen tcp :443: bind: permission denied":                       false,
		"write /data/log/1: no space left on device":                     false,
	} {
		if err := At("/data").Explain(errors.New(text)); strings.Contains(err.Error(), "chown") != want {
			t.Error(err)
		}
	}
}
