package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestOnlyDataFilesThatTheStateHasReplacedAreStale(t *testing.T) {
	d := At(t.TempDir())
	live := filepath.Join(d.State(), "db-1")
	db := filepath.Join(d.Snapshots(), "1-2-3", "db")
	err := errors.Join(os.MkdirAll(db, 0o700), os.MkdirAll(live, 0o700))
	for name, size := range map[string]int{"1.sst": 1, "2.blob": 10, "3.blob": 100, "MANIFEST-4": 1000} {
		err = errors.Join(err, os.WriteFile(filepath.Join(db, name), make([]byte, size), 0o600))
	}
	err = errors.Join(err, os.Link(filepath.Join(db, "3.blob"), filepath.Join(live, "3.blob")))
	// Two mounts of one file system allow no links, so a snapshot may have a copy of a file that is still in use.
	for _, folder := range []string{db, live} {
		err = errors.Join(err, os.WriteFile(filepath.Join(folder, "5.sst"), make([]byte, 10000), 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
	for id, want := range map[string]uint64{"1-2-3": 11, "1-1-1": 0} {
		if got := d.StaleBytes(live, id); got != want {
			t.Errorf("snapshot %s has %d stale bytes, want %d", id, got, want)
		}
	}
}
