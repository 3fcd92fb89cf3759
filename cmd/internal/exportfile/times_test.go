package exportfile

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestTheTimesOfAnEarlierReleaseStayWithTheirExport(t *testing.T) {
	name := filepath.Join(t.TempDir(), "docs.ndjson")
	const line = `{"id":"b","saved_at":"1970-01-01T00:00:07.000Z"}` + "\n"
	for _, file := range []string{name + TimesSuffix, name + TimesSuffix + PartialSuffix} {
		if err := os.WriteFile(file, []byte(line), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := WriteDocuments(name, 10, exportOneLine); err == nil || !strings.Contains(err.Error(), "without --after") {
		t.Errorf("continuing the export would lose the times of its first part, and the error is %v", err)
	}
	if times, err := ReadTimes(name + TimesSuffix); err != nil || !maps.Equal(times, Times{"b": 7000}) {
		t.Errorf("the times are %v: %v", times, err)
	}

	if err := WriteDocuments(name, 0, exportOneLine); err != nil {
		t.Fatal(err)
	}
	if files, _ := filepath.Glob(name + "*"); !slices.Equal(files, []string{name}) {
		t.Errorf("a new export leaves the files %q", files)
	}
}
