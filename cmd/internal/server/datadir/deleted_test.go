package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestOnlyDeletedFilesWithDataAreReported(t *testing.T) {
	for name, reported := range map[string]bool{
		"log/1.log":                true,
		"state/db/000007.log":      true,
		"state/db/000008.sst":      true,
		"state/db/MANIFEST-000005": true,
		"state/db/000009.blob":     false,
		"state/db/vectors-1.cache": false,
		"state/db/LOG":             false,
		"snapshots/1/000008.sst":   false,
	} {
		t.Run(name, func(t *testing.T) {
			d, err := Open(t.TempDir())
			if err != nil {
				t.Fatal(err)
			}
			defer d.Close()
			path := filepath.Join(d.Path(), name)
			_ = os.MkdirAll(filepath.Dir(path), 0o700) // Create reports a failure
			file, err := os.Create(path)
			if err := errors.Join(err, d.CheckOpenFiles()); err != nil {
				t.Fatal(err)
			}
			defer file.Close()
			for _, removed := range []string{path, d.Path()} {
				if err := os.RemoveAll(removed); err != nil {
					t.Fatal(err)
				}
				if err := d.CheckOpenFiles(); (err != nil) != reported {
					t.Errorf("without %s: got %v", removed, err)
				}
			}
		})
	}
}
