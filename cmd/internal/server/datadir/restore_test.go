package datadir

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Any part of a node's data keeps a restore out, even beside the marker of an earlier restore.
func TestRestoreRefusesEachPartOfANode(t *testing.T) {
	for _, part := range []string{
		"node/identity.json", "log/v1-0000000000000001.log", "state/CURRENT_DB", "snapshots/1-2-3/meta.json",
		"catalog", "catalog.ids", "models.json",
	} {
		dir := t.TempDir()
		path := filepath.Join(dir, part)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		for _, file := range []string{path, At(dir).restoring()} {
			if err := os.WriteFile(file, nil, 0o600); err != nil {
				t.Fatal(err)
			}
			if _, err := BeginRestore(dir); err == nil || !strings.Contains(err.Error(), "is not empty") {
				t.Errorf("with %s: %v", file, err)
			}
		}
		if _, err := os.Stat(path); err != nil {
			t.Error(err)
		}
	}
}
