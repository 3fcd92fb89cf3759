package exportfile

import (
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/snipdb/snipdb/httpapi/client"
)

const (
	plain    = `{"id":"a","metadata":{"a":[],"saved_at":"x"},"snippets":[]}` + "\n"
	chat     = `{"id":"b","snippets":[{"content":"hi"}]}` + "\n"
	withTime = `{"id":"b","snippets":[{"content":"hi"}],"saved_at":"1970-01-01T00:00:07.000Z"}` + "\n"
)

// sends returns an Export that writes the lines, and then returns end as its error.
func sends(end error, lines ...string) Export {
	return func(w io.Writer, _ client.ExportQuery) (sum client.ExportSummary, _ error) {
		for _, line := range lines {
			if _, err := w.Write([]byte(line)); err != nil {
				return sum, err
			}
		}
		return sum, end
	}
}

func wantExport(t *testing.T, name, wantLines string, wantTimes Times) {
	t.Helper()
	lines, _ := os.ReadFile(name)
	times, err := ReadTimes(name + TimesSuffix)
	if wantTimes == nil && errors.Is(err, os.ErrNotExist) {
		err = nil
	}
	if string(lines) != wantLines || !maps.Equal(times, wantTimes) || err != nil {
		t.Errorf("the export is\n%swith the times %v: %v", lines, times, err)
	}
	if left, _ := filepath.Glob(name + "*" + PartialSuffix); len(left) > 0 {
		t.Errorf("%v are left", left)
	}
}

func TestTimesAreBesideTheLinesOfTheirExport(t *testing.T) {
	name := filepath.Join(t.TempDir(), "docs.ndjson")
	write := func(keep int, export Export) error {
		_, err := WriteDocuments(name, int64(keep), client.ExportQuery{}, export, io.Discard)
		return err
	}
	broken := errors.New("broken")
	for _, export := range []Export{sends(broken, withTime), sends(broken)} {
		if err := write(0, export); !errors.Is(err, broken) {
			t.Fatal(err)
		}
	}
	if err := write(len(chat), sends(nil, plain)); err != nil {
		t.Fatal(err)
	}
	wantExport(t, name, chat+plain, Times{"b": 7000})

	if err := write(0, sends(nil, plain)); err != nil {
		t.Fatal(err)
	}
	wantExport(t, name, plain, nil)
}
