package repo_test

import (
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/storage/teststep"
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

// stepsIn returns the steps of the Makefile's TEST_STEPS and FULL_STEPS.
func stepsIn(t *testing.T) []string {
	t.Helper()
	lists := regexp.MustCompile(`TEST_STEPS := (.*)\nFULL_STEPS := (.*)`).FindStringSubmatch(read(t, "Makefile"))
	if lists == nil {
		t.Fatal("found no steps in the Makefile")
	}
	return strings.Fields(lists[1] + " " + lists[2])
}

func TestOnlyTheFastStepsUseTheTestCache(t *testing.T) {
	usesCache := func(step, variable string) bool {
		cmd := exec.Command("make", "--dry-run", step, "steps=")
		cmd.Env = []string{"PATH=" + os.Getenv("PATH"), variable}
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", step, err, out)
		}
		return !strings.Contains(string(out), " -count 1 ")
	}
	for _, step := range stepsIn(t) {
		isFast := step == "test-unit" || step == "test-cluster"
		if usesCache(step, "RAPID_SEED=1") != isFast {
			t.Errorf("%s uses the cache: %v", step, !isFast)
		}
		for _, variable := range []string{"CI=true", "RAPID_SEED=7", "RAPID_CHECKS=1000"} {
			if isFast && usesCache(step, variable) {
				t.Errorf("%s uses the cache with %s", step, variable)
			}
		}
	}
}

// A go test command without -run skips the tests of the longer steps (see package teststep), and still passes.
func TestMakefileSelectsItsTestsAndBypassesTheCache(t *testing.T) {
	makefile := strings.ReplaceAll(read(t, "Makefile"), "\\\n", "")
	commands := regexp.MustCompile(`(?m)^[^#\n]*(\bgo test|\$\(GOTEST\)) .*`).FindAllString(makefile, -1)
	if len(commands) == 0 {
		t.Fatal("found no go test in the Makefile")
	}
	for _, command := range commands {
		if !strings.Contains(command, " -count") && !strings.Contains(command, "$(GOTEST)") {
			t.Errorf("this line of the Makefile needs -count: %s", command)
		}
		if !slices.Contains(strings.Fields(command), "-run") && !strings.Contains(command, "$(TESTS)") {
			t.Errorf("this line of the Makefile needs -run: %s", command)
		}
	}
}

// Go's test cache doesn't notice changes to the files that a child process reads. These packages start processes, but
// are allowed to use the cache.
var cachedWithProcesses = map[string]string{
	"cluster":              "go list names the folder of a module that the test binary contains",
	"cluster/raftlog":      "it runs the test binary",
	"httpapi/parser":       "it runs the test binary, and sleep",
	"cmd/snipctl":          "sh splits a string",
	"cmd/internal/notices": "only in test-long",
	"storage/failpoint":    "only in test-long",
	"fsm/backup":           "only in test-clients",
	"httpapi":              "only in test-clients",
}

func TestPackagesThatStartProcessesAreNotCached(t *testing.T) {
	sources := map[string]string{}
	for _, file := range filesThat(t, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
		sources[path.Dir(file)] += read(t, file)
	}
	preventsCaching := regexp.MustCompile(`teststep\.PreventCaching\(|\bMain\(m\)`) // proctest.Main calls it
	for name, source := range sources {
		startsProcesses := strings.Contains(source, `"os/exec"`)
		if startsProcesses && !preventsCaching.MatchString(source) && cachedWithProcesses[name] == "" {
			t.Errorf("%s starts processes: call teststep.PreventCaching, or add it to cachedWithProcesses", name)
		}
	}
}

func TestAPlainGoTestLeavesOutTheLongerSteps(t *testing.T) {
	const teststepPath = module + "storage/teststep"
	all := packages(t)
	hasTeststep := func(imported string) bool {
		return imported == teststepPath || all[imported] != nil && slices.Contains(all[imported].Deps, teststepPath)
	}
	isLonger := func(test teststep.Test) bool { return test.Step != "test-unit" && test.Step != "test-cluster" }
	for name, p := range all {
		imports := slices.Concat(p.TestImports, p.XTestImports)
		if !strings.HasPrefix(name, module) || slices.ContainsFunc(imports, hasTeststep) {
			continue
		}
		tests, err := teststep.Find(p.Dir, nil)
		if err != nil {
			t.Fatal(err)
		}
		if slices.ContainsFunc(tests, isLonger) {
			t.Errorf("%s has tests of longer steps, so it needs a steps_test.go like that of storage", name)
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

// The program "steps" assigns each test to exactly one step. So every test runs once, provided that each step runs the
// tests assigned to it.
func TestEveryStepRunsItsTests(t *testing.T) {
	for _, step := range append(stepsIn(t), "test-arm64") {
		out, err := exec.Command("make", "--dry-run", step, "steps=<$1>").CombinedOutput()
		if err != nil || strings.Count(string(out), "<run ") != 1 || !strings.Contains(string(out), "<run "+step+">") {
			t.Errorf("%s must pass $(TESTS) to go test once: %v\n%s", step, err, out)
		}
	}
}

// Scripts of users may call any target of the last release.
func TestReleasedTargetsAndScriptsStay(t *testing.T) {
	release, err := exec.Command("make", "--silent", "--no-print-directory", "last-release").Output()
	if err != nil {
		t.Fatal(err)
	}
	git := func(args ...string) string {
		out, err := exec.Command("git", args...).Output()
		if err != nil {
			t.Skipf("this copy of the source lacks the last release: %v", err)
		}
		return string(out)
	}
	commit := strings.TrimSpace(string(release))
	makefile := read(t, "Makefile")
	for _, target := range regexp.MustCompile(`(?m)^[a-z0-9-]+:`).FindAllString(git("show", commit+":Makefile"), -1) {
		if !strings.Contains(makefile, "\n"+target) {
			t.Errorf("the Makefile lacks the released target %s", target)
		}
	}
	for name := range strings.FieldsSeq(git("ls-tree", "-r", "--name-only", commit, "deploy")) {
		if _, err := os.Stat(name); err != nil && path.Ext(name) == ".sh" {
			t.Errorf("a released script is gone: %v", err)
		}
	}
}
