package exportfile

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestOnlyItsUserMayReadAnExport(t *testing.T) {
	export := func(w io.Writer, _ client.ExportQuery) (client.ExportSummary, error) {
		_, err := io.WriteString(w, `{"id":"a","snippets":[],"saved_at":"2020-01-01T00:00:00Z"}`+"\n")
		return client.ExportSummary{}, err
	}
	for _, earlier := range []string{".unrelated", "", PartialSuffix} {
		name := filepath.Join(t.TempDir(), "notes.ndjson")
		files := []string{name, name + TimesSuffix, name + SettingsSuffix}
		for _, file := range files {
			if err := errors.Join(os.WriteFile(file+earlier, nil, 0o666), os.Chmod(file+earlier, 0o666)); err != nil {
				t.Fatal(err)
			}
		}
		_, err := WriteDocuments(name, 0, client.ExportQuery{}, export, io.Discard)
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
