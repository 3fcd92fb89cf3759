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
	const makefile = `
passes: ; @true
fails: ; @false
names: ; @echo "pkg TestY" >>"$$GATE_FAILED"; false
skips: ; @echo "pkg TestX: no browser" >>"$$GATE_SKIPPED"
offline: ; @echo "govulncheck: no network" >>"$$GATE_SKIPPED"
`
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
		for _, background := range []string{"", "passes", "fails names skips offline", row.targets} {
			out, err := runSteps(t, makefile, row.ci, background, row.targets)
			_, summary, _ := strings.Cut(out, "== summary")
			if (err != nil) != row.fails || !regexp.MustCompile(row.summary).MatchString(summary) {
				t.Errorf("CI=%s .ci/steps --background %q %s: %v\n%s", row.ci, background, row.targets, err, out)
			}
		}
	}
}

// The two targets meet at a named pipe, so neither can end unless the other one runs too.
func TestBackgroundStepsRunBesideTheOthers(t *testing.T) {
	const makefile = `
$(shell mkfifo pipe 2>/dev/null)
behind: ; @timeout 60 sh -c 'echo >pipe' && echo "behind at $$(nice)"
ahead: ; @timeout 60 cat pipe >/dev/null && echo "ahead at $$(nice)"
`
	out, err := runSteps(t, makefile, "", "behind", "behind ahead")
	niceness := regexp.MustCompile(`^== ahead\nahead at (.+)\n== behind\nbehind at (.+)\n`).FindStringSubmatch(out)
	if err != nil || niceness == nil {
		t.Fatalf("%v\n%s", err, out)
	}
	const lowestPriority = "19" // this test may itself run with it
	if ahead, behind := niceness[1], niceness[2]; ahead == behind && ahead != lowestPriority {
		t.Errorf("the background step has no lower priority:\n%s", out)
	}
}

// runSteps runs .ci/steps in a folder that has only a Makefile, and returns its output.
func runSteps(t *testing.T, makefile, ci, background, targets string) (string, error) {
	t.Helper()
	steps, err := filepath.Abs(".ci/steps")
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(steps, append([]string{"--background", background}, strings.Fields(targets)...)...)
	cmd.Dir = t.TempDir()
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "CI=" + ci}
	if err := os.WriteFile(filepath.Join(cmd.Dir, "Makefile"), []byte(makefile), 0o600); err != nil {
		t.Fatal(err)
	}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// stepsIn returns the steps in lists of the Makefile, such as TEST_STEPS.
func stepsIn(t *testing.T, lists ...string) (steps []string) {
	t.Helper()
	for _, list := range lists {
		line := regexp.MustCompile(`(?m)^` + list + ` +:= (.*)`).FindStringSubmatch(read(t, "Makefile"))
		if line == nil {
			t.Fatalf("found no %s in the Makefile", list)
		}
		steps = append(steps, strings.Fields(line[1])...)
	}
	return steps
}

// dryRun returns the commands of make targets, with one variable in the environment. In place of the arguments that
// select the tests of some steps, they have <run STEP...>.
func dryRun(t *testing.T, variable string, targets ...string) string {
	t.Helper()
	cmd := exec.Command("make", append([]string{"--dry-run", "steps=<$1>"}, targets...)...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), variable}
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("make %s: %v\n%s", targets, err, out)
	}
	return string(out)
}

// selectedSteps matches a command of dryRun that runs tests, and captures their steps.
var selectedSteps = regexp.MustCompile(`(?m)^.*<run ([^>]*)>`)

var fastSteps = []string{"test-unit", "test-timed", "test-cluster"}

func TestOnlyTheFastStepsUseTheTestCache(t *testing.T) {
	steps := append(stepsIn(t, "TEST_STEPS", "FULL_STEPS", "E2E_PARTS"), "test-older")
	for variable, want := range map[string][]string{
		"RAPID_SEED=1":      fastSteps,
		"CI=true":           nil,
		"RAPID_SEED=7":      nil,
		"RAPID_CHECKS=1000": nil,
	} {
		commands := selectedSteps.FindAllStringSubmatch(dryRun(t, variable, steps...), -1)
		var cached []string
		for _, command := range commands {
			if !strings.Contains(command[0], " -count 1 ") {
				cached = append(cached, command[1])
			}
		}
		if len(commands) != len(steps) || !slices.Equal(cached, want) {
			t.Errorf("with %s, %q of %d steps use the cache; want %q of %d",
				variable, cached, len(commands), want, len(steps))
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
	selectsSteps := regexp.MustCompile(`\$\(TESTS\)|\$\(call steps,run `)
	for _, command := range commands {
		if !strings.Contains(command, " -count") && !strings.Contains(command, "$(GOTEST)") {
			t.Errorf("this line of the Makefile needs -count: %s", command)
		}
		if !slices.Contains(strings.Fields(command), "-run") && !selectsSteps.MatchString(command) {
			t.Errorf("this line of the Makefile needs -run: %s", command)
		}
	}
}

// Go's test cache doesn't notice changes to the files that a child process reads. These packages start processes, but
// are allowed to use the cache.
var cachedWithProcesses = map[string]string{
	"cluster":                  "go list names the folder of a module that the test binary contains",
	"cluster/raftlog":          "it runs the test binary",
	"httpapi/files/sandbox":    "it runs the test binary, sh and sleep",
	"cmd/internal/ctl/content": "sh splits a string",
	"cmd/internal/notices":     "only in test-long",
	"storage/failpoint":        "only in test-long",
	"fsm/backup":               "only in test-clients",
	"httpapi":                  "only in test-clients",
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
	isLonger := func(test teststep.Test) bool { return !slices.Contains(fastSteps, test.Step) }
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

// The program "steps" assigns each test to exactly one step. So the gate runs every test once, provided that its
// commands select each step once.
func TestEveryStepRunsItsTests(t *testing.T) {
	wantSelected := func(targets []string, want ...string) {
		var selected []string
		for _, command := range selectedSteps.FindAllStringSubmatch(dryRun(t, "CI=true", targets...), -1) {
			selected = append(selected, strings.Fields(command[1])...)
		}
		if !slices.Equal(slices.Sorted(slices.Values(selected)), slices.Sorted(slices.Values(want))) {
			t.Errorf("make %s runs the tests of %q; want %q", targets, selected, want)
		}
	}
	gate := stepsIn(t, "TEST_STEPS", "FULL_STEPS")
	e2eParts := stepsIn(t, "E2E_PARTS")
	wantSelected(gate, slices.Concat(gate, e2eParts)...)
	others := append(e2eParts, "test-older", "test-arm64")
	wantSelected(others, others...)
}
