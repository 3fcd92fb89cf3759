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
)

// makefiles returns the Makefile and the files that it includes.
func makefiles(t *testing.T) string {
	t.Helper()
	text := read(t, "Makefile")
	for _, file := range filesThat(t, func(name string) bool { return path.Ext(name) == ".mk" }) {
		text += read(t, file)
	}
	return text
}

func TestAnUnexpectedSkipFailsCI(t *testing.T) {
	programs(t, "jq")
	events := func(test, output, action string) string {
		start := `{"Package": "pkg", "Test": "` + test + `", "Action": `
		return start + `"run"}` + start + `"output", "Output": "` + output + `"}` + start + `"` + action + `"}`
	}
	const noTestFiles = `{"Package": "other", "Action": "skip"}`
	passed := events("TestA", "fine", "pass")
	elsewhere := events("TestB", "make disk runs it", "skip")
	for _, row := range []struct{ events, complaint string }{
		{passed + noTestFiles, ""},
		{passed + elsewhere, ""},
		{passed + elsewhere + events("TestA/browser", "no browser", "skip"), "pkg TestA/browser"},
		{noTestFiles, "no test has run"},
	} {
		file := filepath.Join(t.TempDir(), "events.json")
		if err := os.WriteFile(file, []byte(row.events), 0o600); err != nil {
			t.Fatal(err)
		}
		out, err := exec.Command(".ci/check-skips", file).CombinedOutput()
		if (err != nil) != (row.complaint != "") || !strings.Contains(string(out), row.complaint) {
			t.Errorf("%s: %v: %q, want %q", row.events, err, out, row.complaint)
		}
	}
}

// dryRun returns the commands of make targets, with one variable in the environment.
func dryRun(t *testing.T, variable string, targets ...string) string {
	t.Helper()
	cmd := exec.Command("make", append([]string{"--dry-run"}, targets...)...)
	cmd.Env = append(slices.DeleteFunc(os.Environ(), regexp.MustCompile(`^(CI=|RAPID_|MAKE)`).MatchString), variable)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("make %s: %v\n%s", targets, err, out)
	}
	return string(out)
}

func TestMakeTestUsesTheCacheOnlyWithTheDefaultSettings(t *testing.T) {
	for variable, wantCached := range map[string]bool{
		"RAPID_SEED=1": true, "CI=true": false, "RAPID_SEED=7": false, "RAPID_CHECKS=1000": false,
	} {
		if commands := dryRun(t, variable, "test"); strings.Contains(commands, " -count 1 ") == wantCached {
			t.Errorf("with %s, make test runs %s", variable, commands)
		}
	}
}

func TestTheLongerTargetsBypassTheCache(t *testing.T) {
	joined := strings.ReplaceAll(makefiles(t), "\\\n", "")
	for _, command := range regexp.MustCompile(`(?m)^[^#\n]*\b(go test |gotestsum).*`).FindAllString(joined, -1) {
		if !strings.Contains(command, " -count") && !strings.Contains(command, "go test -short $(TEST_FLAGS)") {
			t.Errorf("this line of a Makefile needs -count: %s", command)
		}
	}
}

// packagesOf returns the packages that the commands of make targets name.
func packagesOf(t *testing.T, targets ...string) (names []string) {
	t.Helper()
	for word := range strings.FieldsSeq(dryRun(t, "CI=true", targets...)) {
		if name, ok := strings.CutPrefix(word, "./"); ok {
			names = append(names, name)
		}
	}
	return names
}

func TestTheStepsRunEveryPackageOnce(t *testing.T) {
	runs := map[string]int{}
	for _, name := range packagesOf(t, "test-unit", "test-mutants", "test-clusters", "test-faults") {
		runs[name]++
	}
	for name := range ours(t) {
		if runs[name] != 1 {
			t.Errorf("make test-full runs %s %d times", name, runs[name])
		}
	}
}

func TestTheWorkflowRunsEveryStep(t *testing.T) {
	steps := regexp.MustCompile(`(?m)^(?:COMPUTING|WAITING)_STEPS +:= (.*)`).FindAllStringSubmatch(makefiles(t), -1)
	if len(steps) != 2 {
		t.Fatalf("found these lists of steps: %q", steps)
	}
	want := strings.Fields("lint test test-faults " + steps[0][1] + " " + steps[1][1])
	for _, folder := range packagesOf(t, "test-clusters") {
		want = append(want, "FOLDERS=./"+folder)
	}
	words := strings.Fields(read(t, ".github/workflows/ci.yml"))
	for _, word := range want {
		if !slices.Contains(words, word) {
			t.Errorf("the matrix of .github/workflows/ci.yml lacks %s", word)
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
}

func TestPackagesThatStartProcessesAreNotCached(t *testing.T) {
	sources := map[string]string{}
	for _, file := range filesThat(t, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
		sources[path.Dir(file)] += read(t, file)
	}
	preventsCaching := regexp.MustCompile(`\bPreventCaching\(|\bMain(OfLongTests)?\(m\b`) // proctest calls it
	for name, source := range sources {
		startsProcesses := strings.Contains(source, `"os/exec"`)
		if startsProcesses && !preventsCaching.MatchString(source) && cachedWithProcesses[name] == "" {
			t.Errorf("%s starts processes: call testenv.PreventCaching, or add it to cachedWithProcesses", name)
		}
	}
}

// If a test that the Makefile selects by name is renamed, a target silently stops running it.
func TestMakefileNamesExistingTests(t *testing.T) {
	var sources strings.Builder
	for _, file := range filesThat(t, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
		sources.WriteString(read(t, file))
	}
	for _, name := range namedTest.FindAllString(makefiles(t), -1) {
		if !strings.Contains(sources.String(), "\nfunc "+name) {
			t.Errorf("the Makefile names %s, but no test's name begins like that", name)
		}
	}
}
