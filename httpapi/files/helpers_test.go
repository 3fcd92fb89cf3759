package files

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// remarked is like read, with a last line for what is left out.
func remarked(t *testing.T, name, content string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), name)
	writeFiles(t, filepath.Dir(file), name, content)
	source, err := Open(file, Options{})
	if err != nil {
		t.Fatal(err)
	}
	got := describe(source)
	if len(source.LeftOut) > 0 {
		got += "\nleft out: " + strings.TrimPrefix(fmt.Sprint(source.LeftOut), "map")
	}
	return got
}

// writeFiles writes files, given as pairs of path and content, below dir, and returns dir.
func writeFiles(t *testing.T, dir string, files ...string) string {
	t.Helper()
	for i := 0; i < len(files); i += 2 {
		name := filepath.Join(dir, files[i])
		err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, []byte(files[i+1]), 0o600))
		if err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// idsIn returns the ids of a folder's documents, or their errors.
func idsIn(t *testing.T, dir string, o Options) string {
	t.Helper()
	source, err := Open(dir, o)
	if err != nil {
		t.Fatal(err)
	}
	var ids []string
	for item := range source.Items {
		if item.Err != nil {
			item.Doc.ID = item.Err.Error()
		}
		ids = append(ids, item.Doc.ID)
	}
	return strings.Join(ids, " ")
}
