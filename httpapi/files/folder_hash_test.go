package files

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// A folder's files are read again if their reader has changed, and their former hashes still identify them.
func TestHashesChangeWithTheirReader(t *testing.T) {
	local := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(local, []byte("text"), 0o600); err != nil {
		t.Fatal(err)
	}
	const released = "bd96c5e7f56fe3bfd4e98a2d21e0b6fe" // at format level 6, for every kind
	for _, name := range []string{"a.md", "a.pdf", "a.html", "a.epub", "a.go", "a.ipynb", "a.docx", "a.pptx"} {
		o, file := new(Options), File{Path: name, local: local}
		hash, all := o.Hash(file), o.Hashes(file)
		if hash == released || slices.Index(all, hash) != 0 || !slices.Contains(all, released) {
			t.Errorf("%s has the hash %q, and had %q, which should include %q", name, hash, all, released)
		}
	}
}
