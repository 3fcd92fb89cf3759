package offline

import (
	"strings"
	"testing"
	"time"
)

func TestOnlyARestoreWarnsOfLaterWrites(t *testing.T) {
	later := archiveEnd{index: 20, at: time.Unix(20, 0)}
	ends := map[string]archiveEnd{"c1": later, "c2": later}
	for forExport, want := range map[bool]int{false: 2, true: 0} {
		f := restoreFlags{forExport: forExport}
		var out strings.Builder
		f.printLeftOut(&out, ends, "c1", 10, map[string]string{"b": "c2"})
		if got := strings.Count(out.String(), "warning:"); got != want {
			t.Errorf("for an export %v: %d warnings, want %d:\n%s", forExport, got, want, out.String())
		}
	}
}
