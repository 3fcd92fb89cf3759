package files

import (
	"strings"
	"testing"
)

func TestAnIgnoreFileThatCantBeReadStopsTheImport(t *testing.T) {
	dir := writeFiles(t, t.TempDir(), ".gitignore", strings.Repeat("secret.md\n", maxIgnoreFile/5), "secret.md", "x")
	if _, err := Open(dir, Options{}); err == nil || !strings.Contains(err.Error(), ".gitignore") {
		t.Errorf("got %v", err)
	}
	if got := idsIn(t, dir, Options{NoIgnore: true}); got != "secret.md" {
		t.Errorf("with NoIgnore: got %s", got)
	}
}
