package importer

import (
	"os"
	"path/filepath"
	"testing"
)

// A folder's files are read again if their reader has changed, and only those.
func TestHashesChangeWithTheirReader(t *testing.T) {
	local := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(local, []byte("text"), 0o600); err != nil {
		t.Fatal(err)
	}
	const released = "bd96c5e7f56fe3bfd4e98a2d21e0b6fe" // by f7ad437, for every kind
	for name, changed := range map[string]bool{"a.md": true, "a.pdf": true, "a.html": true, "a.epub": true, "a.go": true, "a.docx": true, "a.pptx": true} {
		if got := new(Options).Hash(File{Path: name, local: local}); got == "" || (got != released) != changed {
			t.Errorf("%s has the hash %q, and had %q", name, got, released)
		}
	}
}
