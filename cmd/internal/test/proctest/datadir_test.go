package proctest

import (
	"os"
	"path/filepath"
	"testing"
)

func TestLeftovers(t *testing.T) {
	n := &Node{Dir: t.TempDir()}
	for _, name := range []string{"state/db-1", "state/CURRENT_DB", "snapshots/1-2-3"} {
		if err := os.MkdirAll(filepath.Join(n.Dir, name), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	if found := n.Leftovers(); len(found) != 0 {
		t.Fatal(found)
	}
	for _, name := range []string{
		"state/db-2", "state/restore-1", "snapshots/checkpoint-1.tmp", "snapshots/1-3-4", "node/vote.tmp",
	} {
		path := filepath.Join(n.Dir, name)
		if err := os.MkdirAll(path, 0o700); err != nil {
			t.Fatal(err)
		}
		if found := n.Leftovers(); len(found) == 0 {
			t.Errorf("%s is not reported", name)
		}
		if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
	}
}
