package exportfile

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/snipdb/snipdb/httpapi/wire"
)

func exportOneLine(w io.Writer) error {
	_, err := io.WriteString(w, `{"id":"a","snippets":[]}`+"\n")
	return err
}

func TestOnlyItsUserMayReadAnExport(t *testing.T) {
	for _, earlier := range []string{".unrelated", "", PartialSuffix} {
		name := filepath.Join(t.TempDir(), "notes.ndjson")
		files := []string{name, name + SettingsSuffix}
		for _, file := range files {
			if err := errors.Join(os.WriteFile(file+earlier, nil, 0o666), os.Chmod(file+earlier, 0o666)); err != nil {
				t.Fatal(err)
			}
		}
		err := WriteDocuments(name, 0, exportOneLine)
		if err := errors.Join(err, WriteSettings(name, &wire.Collection{}, io.Discard)); err != nil {
			t.Fatal(err)
		}
		for _, file := range files {
			info, err := os.Stat(file)
			if err != nil {
				t.Fatal(err)
			}
			if info.Mode() != 0o600 {
				t.Errorf("after a file with the suffix %q, %s has the mode %v", earlier, info.Name(), info.Mode())
			}
		}
	}
}
