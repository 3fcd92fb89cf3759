package mutants

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// check is a test that should fail with a mutant.
type check struct {
	name string   // in the report
	pkg  string   // of the test
	run  string   // the pattern for go test -run
	env  []string // of the test
	// processes: the mutant is in the server that the test starts, not in the test binary.
	processes bool
	// failed returns the checkers that failed, from the output.
	failed func(out string) []string
	// by lists the checkers that may catch the mutant. Others may fail for other reasons, such as a slow
	// machine. None means all.
	by []string
}

// The bounds of a run.
const (
	// chaosTime is the duration of a chaos run without its checks.
	chaosTime = 20 * time.Second
	checkWait = 6 * time.Minute
)

// chaos is a chaos run with these kinds of faults.
func chaos(faults string, by ...string) check { return chaosFor(chaosTime, faults, by...) }

// chaosFor is a chaos run of another duration.
func chaosFor(d time.Duration, faults string, by ...string) check {
	return check{
		name:      "chaos " + faults,
		pkg:       "cmd/internal/test/chaos",
		run:       "^TestChaos$",
		processes: true,
		failed:    failedInChaos,
		by:        by,
		env:       []string{"SNIPDB_CHAOS_DURATION=" + d.String(), "SNIPDB_CHAOS_FAULTS=" + faults},
	}
}

// crash is a row of the crash matrix.
func crash(row string, by ...string) check {
	return crashRow("crash matrix "+row, "TestCrashMatrix", "SNIPDB_CRASH_MATRIX=1", row, by)
}

// power is a row of the power cuts.
func power(row string, by ...string) check {
	return crashRow("power cut "+row, "TestPowerCut", "SNIPDB_POWER_CUT=1", row, by)
}

func crashRow(name, test, all, row string, by []string) check {
	return check{
		name:      name,
		pkg:       "cmd/internal/test/crashmatrix",
		run:       "^" + test + "$/^" + regexp.QuoteMeta(row) + "$",
		env:       []string{all},
		processes: true,
		failed:    failedInCrash,
		by:        by,
	}
}

// comparison is the comparison of two shards that have small thresholds with one shard.
func comparison(by ...string) check {
	return check{
		name:      "comparison of two shards with one",
		pkg:       "cmd/internal/test/e2e/shards",
		run:       "^TestTwoShardsRespondLikeOne$",
		processes: true,
		failed:    failedInCrash, // which reports its violations in the same form
		by:        by,
	}
}

// unit is a set of unit tests of a package. Each test is a checker.
func unit(pkg, tests string) check {
	return check{name: pkg + " " + tests, pkg: pkg, run: "^(" + tests + ")", failed: failedTests}
}

// Patterns for failures. Lines of t.Log and t.Error start alike, so the patterns need the text of the error.
var (
	failedTest = regexp.MustCompile(`(?m)^--- FAIL: (\w+)`)
	crashLine  = regexp.MustCompile(`(?m)^ +\w+\.go:\d+: violation ([a-z_]+): `)
	// From package proctest.
	startLine = regexp.MustCompile(`(?m)^ +\w+\.go:\d+: proctest: \S+ ended before it was ready`)
	readyLine = regexp.MustCompile(`(?m)^ +\w+\.go:\d+: \S+ is ready: not after`)
	// A chaos run ends with the number of violations, followed by an indented line for each.
	chaosEnd  = regexp.MustCompile(`(?m)^ +\w+\.go:\d+: seed \d+: \d+ violations\n((?: {8}.*\n?)*)`)
	chaosLine = regexp.MustCompile(`(?m)^ {10}([a-z_]+): `)
)

func failedTests(out string) []string { return names(failedTest.FindAllStringSubmatch(out, -1)) }

func failedInCrash(out string) []string {
	found := crashLine.FindAllStringSubmatch(out, -1)
	if startLine.MatchString(out) {
		found = append(found, []string{"", "start"})
	}
	if readyLine.MatchString(out) {
		found = append(found, []string{"", "ready"})
	}
	return names(found)
}

func failedInChaos(out string) []string {
	var found [][]string
	for _, end := range chaosEnd.FindAllStringSubmatch(out, -1) {
		found = append(found, chaosLine.FindAllStringSubmatch(end[1], -1)...)
	}
	return names(found)
}

// names returns the first groups of the matches, sorted and without duplicates.
func names(matches [][]string) []string {
	found := map[string]bool{}
	for _, m := range matches {
		found[m[1]] = true
	}
	return slices.Sorted(maps.Keys(found))
}

// caught divides the failed checkers into those that may catch the mutant and the others.
func (c check) caught(out string) (by, beside []string) {
	for _, name := range c.failed(out) {
		if len(c.by) == 0 || slices.Contains(c.by, name) {
			by = append(by, name)
		} else {
			beside = append(beside, name)
		}
	}
	return by, beside
}

func TestCaught(t *testing.T) {
	const ofChaos = "--- FAIL: TestChaos (30.00s)\n    chaos_test.go:62: seed 7\n" +
		"    chaos_test.go:77: \n        seed  7\n          fresh: a line of the table\n" +
		"    chaos_test.go:80: seed 7: 2 violations\n          %s: of key\n          progress: no write\n" +
		"    proctest.go:400: the end of the log of n1:\n          session: what a node says\nFAIL\n"
	const ofCrash = "--- FAIL: TestCrashMatrix (3.00s)\n    --- FAIL: TestCrashMatrix/x (3.00s)\n        %s\n" +
		"        proctest.go:400: the end of the log of n1:\n            violation content: what a node says\nFAIL\n"
	c := chaos("ring", "fresh", "session")
	x := crash("x", "content", "start")
	rows := []struct {
		check      check
		out        string
		by, beside string
	}{
		{c, fmt.Sprintf(ofChaos, "fresh"), "[fresh]", "[progress]"},
		{c, fmt.Sprintf(ofChaos, "leaks"), "[]", "[leaks progress]"},
		{c, "--- FAIL: TestChaos (1.00s)\n    run.go:9: no leader\n", "[]", "[]"},
		{x, fmt.Sprintf(ofCrash, "verify_test.go:1: violation content: n1: of 9 documents 1 are lost"), "[content]", "[]"},
		{x, fmt.Sprintf(ofCrash, "verify_test.go:1: violation nodes: n2 differs from n1"), "[]", "[nodes]"},
		{x, fmt.Sprintf(ofCrash, "run_test.go:1: proctest: n1 ended before it was ready: exit status 1"), "[start]", "[]"},
		{x, fmt.Sprintf(ofCrash, "run_test.go:1: n1 is ready: not after 1m0s: EOF"), "[]", "[ready]"},
		{x, fmt.Sprintf(ofCrash, "replay_test.go:1: no digest: the snapshot of n1 is of index 9"), "[]", "[]"},
		{unit("fsm", "TestX"), "--- FAIL: TestX (0.00s)\n    x_test.go:1: no\n", "[TestX]", "[]"},
	}
	for _, r := range rows {
		if by, beside := r.check.caught(r.out); fmt.Sprint(by) != r.by || fmt.Sprint(beside) != r.beside {
			t.Errorf("%s is caught by %v, and %v failed too; want %s and %s:\n%s",
				r.check.name, by, beside, r.by, r.beside, r.out)
		}
	}
}

func TestMutantsNameExistingCheckers(t *testing.T) {
	for _, r := range mutants {
		for _, c := range r.checks {
			if c.processes && len(c.by) == 0 {
				t.Errorf("%s: %s has no list of checkers", r.name, c.name)
			}
			text := source(t, c.pkg) + source(t, "cmd/internal/test/workload")
			for _, test := range regexp.MustCompile(`Test\w+`).FindAllString(c.run, -1) {
				if !strings.Contains(text, "func "+test) {
					t.Errorf("%s: %s has no test %s", r.name, c.pkg, test)
				}
			}
			for _, name := range c.by {
				ours := c.pkg == "cmd/internal/test/crashmatrix" && (name == "start" || name == "ready")
				if !ours && !strings.Contains(text, `"`+name+`"`) {
					t.Errorf("%s: %s has no checker %s", r.name, c.name, name)
				}
			}
		}
	}
}

// source returns the source code of a package.
func source(t *testing.T, pkg string) string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(root, pkg, "*.go"))
	if err != nil || len(files) == 0 {
		t.Fatalf("%s: %v, %d files", pkg, err, len(files))
	}
	var text strings.Builder
	for _, file := range files {
		content, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		text.Write(content)
	}
	return text.String()
}
