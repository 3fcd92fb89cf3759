package crashmatrix

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
)

// table is a set of rows that one make target runs. `go test -run` selects rows by name.
type table struct {
	target string
	all    string // the variable with which every row runs, and not only the quick ones
	rows   []row
}

// settings are the variables of a run.
type settings struct {
	seed        uint64
	part, parts int    // every parts-th row, beginning with number part
	keep        string // the folder for the data of failed rows
	always      bool   // keep the data of all rows
}

func readSettings(t *testing.T, folder string) settings {
	t.Helper()
	s := settings{seed: 1, part: 1, parts: 1, keep: proctest.Keep()}
	if text := os.Getenv("SNIPDB_CRASH_SEED"); text != "" {
		var err error
		if s.seed, err = strconv.ParseUint(text, 10, 64); err != nil {
			t.Fatalf("SNIPDB_CRASH_SEED: %v", err)
		}
	}
	if text := os.Getenv("SNIPDB_CRASH_PART"); text != "" {
		if _, err := fmt.Sscanf(text, "%d/%d", &s.part, &s.parts); err != nil || s.part < 1 || s.part > s.parts {
			t.Fatalf("SNIPDB_CRASH_PART is %q; it must be like 2/5", text)
		}
	}
	s.always = s.keep != ""
	if !s.always {
		s.keep = filepath.Join(os.TempDir(), fmt.Sprintf("snipdb-%s-%d", folder, s.seed))
	}
	return s
}

// repeat returns the command that runs one row again. In make, $$ is a dollar sign.
func (t table) repeat(name string, seed uint64) string {
	return fmt.Sprintf("make %s SEED=%d POINT='^%s$$'", t.target, seed, regexp.QuoteMeta(name))
}

// runAll runs the rows and logs the table.
func (t table) runAll(test *testing.T, run func(t *testing.T, s settings, r *result)) {
	s := readSettings(test, t.target)
	test.Logf("seed %d", s.seed)
	start := time.Now()
	var results []*result
	var names []string
	for i, r := range t.rows {
		if i%s.parts != s.part-1 || os.Getenv(t.all) != "1" && !r.quick {
			continue
		}
		names = append(names, r.name())
		test.Run(r.name(), func(test *testing.T) {
			result := &result{row: r, table: t, seed: s.seed + uint64(i), started: time.Now()}
			results = append(results, result)
			run(test, s, result)
		})
	}
	if len(results) == 0 {
		test.Errorf("no row was selected; there are:\n  %s", strings.Join(names, "\n  "))
	}
	test.Logf("\n%s", report(results, s.seed, time.Since(start)))
	_ = os.Remove(s.keep) // only if it is empty
}

// Shell and make pass the pattern of a row on unchanged.
func TestRepeatCommandSelectsItsRow(t *testing.T) {
	for _, table := range []table{matrixTable, powerTable} {
		name := table.rows[len(table.rows)-1].name()
		cmd := exec.Command("sh", "-c", table.repeat(name, 7)+" -n")
		cmd.Dir = "../../../.."
		cmd.Env = []string{"PATH=" + os.Getenv("PATH")}
		out, err := cmd.CombinedOutput()
		if want := "$/^" + regexp.QuoteMeta(name) + "$'"; err != nil || !strings.Contains(string(out), want) {
			t.Errorf("make %s: %v, without %s in it:\n%s", table.target, err, want, out)
		}
	}
}
