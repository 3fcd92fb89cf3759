package proctest

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// A cached result would hide a change of the server, which the go command doesn't see as an input of the test.
func TestResultsAreNeverCached(t *testing.T) {
	args := slices.Concat([]string{"test"}, BuildFlags(), []string{"-run", "^TestDataRacesFailTheTest$", "."})
	for range 2 {
		out, err := exec.Command("go", args...).CombinedOutput()
		if err != nil || strings.Contains(string(out), "(cached)") {
			t.Fatalf("%v: %s", err, out)
		}
	}
}
