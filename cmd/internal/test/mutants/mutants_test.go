// Package mutants tests the tests. It builds the server or a package with one deliberate mistake, a mutant,
// and runs tests that should fail. A mutant that no test finds is a failure. So is a test that also fails
// without the mutant.
//
// A mutant is a row of table_test.go. It edits the sources for one build only (`go build -overlay`). Its code
// calls reached(), so that the runner knows that it was executed.
//
//	make mutants                     every mutant; SEED=7 for the same moments again
//	make mutants MUTANT=skip.off     one of them
//
// Two fast mutants also run in `make test-full`.
package mutants

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
)

func TestMain(m *testing.M) { os.Exit(proctest.Main(m)) }

// mutant is one mistake and the checks that should find it.
type mutant struct {
	name   string
	breaks string // the promise that it breaks
	edits  []edit
	helper string  // a file of testdata that is added to the sources
	checks []check // tried in order until one fails
	quick  bool    // also run in `make test-full`, with the last check
}

func TestEveryMutantHasAChecker(t *testing.T) {
	seen := map[string]bool{}
	for _, m := range mutants {
		if seen[m.name] || m.breaks == "" || len(m.edits) == 0 || len(m.checks) == 0 {
			t.Errorf("%s is a duplicate, or has no description, edits or checks", m.name)
		}
		seen[m.name] = true
	}
}

func TestMutants(t *testing.T) {
	if testing.Short() {
		t.Skip("builds tests and runs them")
	}
	s := readSettings(t)
	t.Logf("seed %d", s.seed)
	r := newRunner(t, s)
	var names []string
	for _, m := range mutants {
		if s.all || m.quick {
			names = append(names, m.name)
			t.Run(m.name, func(t *testing.T) { r.run(t, m) })
		}
	}
	if len(r.results) == 0 {
		t.Errorf("no mutant was selected; there are:\n  %s", strings.Join(names, "\n  "))
	}
	text := r.table()
	t.Logf("\n%s", text)
	if s.all && len(r.results) == len(mutants) {
		file := filepath.Join(os.TempDir(), "snipdb-mutants.txt")
		if err := os.WriteFile(file, []byte(text), 0o600); err == nil {
			t.Logf("the table is in %s", file)
		}
	}
}
