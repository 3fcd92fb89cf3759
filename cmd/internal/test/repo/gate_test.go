package repo_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// .ci/steps decides whether CI is green. Here it runs the targets of a small Makefile.
func TestStepsReportFailuresAndSkips(t *testing.T) {
	steps, err := filepath.Abs(".ci/steps")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	const makefile = `
passes: ; @true
fails: ; @false
names: ; @echo "pkg TestY" >>"$$GATE_FAILED"; false
skips: ; @echo "pkg TestX: no browser" >>"$$GATE_SKIPPED"
offline: ; @echo "govulncheck: no network" >>"$$GATE_SKIPPED"
`
	if err := os.WriteFile(filepath.Join(dir, "Makefile"), []byte(makefile), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, row := range []struct {
		ci, targets string
		fails       bool
		summary     string // a pattern
	}{
		{"true", "passes", false, `passes +passed.*\nNothing was skipped`},
		{"", "fails passes", true, `fails +FAILED.*\npasses +passed`},
		{"", "names passes", true, `names +FAILED.*\n  pkg TestY\n.*names.json.\npasses +passed.*\nNothing`},
		{"", "fails skips", true, `pkg TestX: no browser`},
		{"", "skips passes", false, `pkg TestX: no browser`},
		{"true", "offline", false, `govulncheck: no network`},
		{"true", "offline skips", true, `pkg TestX: no browser\nFAILED`},
	} {
		cmd := exec.Command(steps, strings.Fields(row.targets)...)
		cmd.Dir = dir
		cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "CI=" + row.ci}
		out, err := cmd.CombinedOutput()
		_, summary, _ := strings.Cut(string(out), "== summary")
		if (err != nil) != row.fails || !regexp.MustCompile(row.summary).MatchString(summary) {
			t.Errorf("CI=%s .ci/steps %s: %v\n%s", row.ci, row.targets, err, out)
		}
	}
}

// Go's test cache doesn't see changes of the programs that a test runs, so only `make quick` may use it. The two
// tiers use cmd/internal/test/gotest, whose own test shows that it doesn't.
func TestOnlyQuickUsesTheTestCache(t *testing.T) {
	others := regexp.MustCompile(`(?m)^quick:.*\n(\t.*\n)*`).ReplaceAllString(read(t, "Makefile"), "")
	commands := regexp.MustCompile(`(?m)^[^#\n]*\bgo test .*`).FindAllString(others, -1)
	if len(commands) == 0 {
		t.Fatal("found no go test in the Makefile")
	}
	for _, command := range commands {
		if !strings.Contains(command, " -count") {
			t.Errorf("this line of the Makefile needs -count: %s", command)
		}
	}
}

// If a test that the Makefile selects by name is renamed, a target silently stops running it.
func TestMakefileNamesExistingTests(t *testing.T) {
	var sources strings.Builder
	for _, file := range filesThat(t, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
		sources.WriteString(read(t, file))
	}
	for _, name := range namedTest.FindAllString(read(t, "Makefile"), -1) {
		if !strings.Contains(sources.String(), "\nfunc "+name) {
			t.Errorf("the Makefile names %s, but no test's name begins like that", name)
		}
	}
}

// The command steps gives each test one step. So every test runs once if each step runs the tests that it is given.
func TestEveryStepRunsItsTests(t *testing.T) {
	lists := regexp.MustCompile(`TEST_STEPS := (.*)\nFULL_STEPS := (.*)`).FindStringSubmatch(read(t, "Makefile"))
	if lists == nil {
		t.Fatal("found no steps in the Makefile")
	}
	for step := range strings.FieldsSeq(lists[1] + " " + lists[2] + " test-arm64") {
		out, err := exec.Command("make", "--dry-run", step, "steps=<$1>").CombinedOutput()
		if err != nil || strings.Count(string(out), "<run ") != 1 || !strings.Contains(string(out), "<run "+step+">") {
			t.Errorf("%s must pass $(TESTS) to go test once: %v\n%s", step, err, out)
		}
	}
}
