package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/storage/teststep"
)

func TestGotest(t *testing.T) {
	teststep.PreventCaching()
	gotest := filepath.Join(t.TempDir(), "gotest")
	if out, err := exec.Command("go", "build", "-o", gotest, ".").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	const probe = "cmd/internal/test/gotest/testdata/probe"
	for _, row := range []struct {
		name, run      string
		fails          bool
		want, unwanted string
		skipped        string
		failed         string
	}{
		{name: "a pass prints the closing line", run: "Passes", want: "ok  \t" + module + probe, unwanted: "output of"},
		{
			name: "a failure prints its output", run: "Passes|Fails", fails: true, want: "a failing", unwanted: "a passing",
			failed: probe + " TestFails\n",
		},
		{
			name: "so does a test that never ends", run: "Waits|Exits", fails: true, want: "last words", unwanted: "ok  \t",
			failed: probe + " TestExits (didn't finish)\n",
		},
		{
			name: "a package fails after its tests", run: "Leaks", fails: true, want: "FAIL", unwanted: "ok  \t",
			failed: probe + " (its build or its TestMain)\n",
		},
		{name: "no test is a failure", run: "Misspelt", fails: true, want: "no test was run", unwanted: "FAIL"},
		{
			name: "a skip is recorded", run: "Skips", want: "ok  \t", unwanted: "missing",
			skipped: probe + " TestSkips/subtest: a tool is missing: second line\n",
		},
		{
			name: "also if it comes from the cache", run: "Skips", want: "(cached)", unwanted: "missing",
			skipped: probe + " TestSkips/subtest: a tool is missing: second line\n",
		},
	} {
		file := filepath.Join(t.TempDir(), "skipped")
		failedFile := filepath.Join(t.TempDir(), "failed")
		cmd := exec.Command(gotest, "-run", row.run, "./testdata/probe")
		cmd.Env = append(os.Environ(), "GATE_SKIPPED="+file, "GATE_FAILED="+failedFile, "GATE_EVENTS=")
		output, err := cmd.CombinedOutput()
		out := string(output)
		if (err != nil) != row.fails || !strings.Contains(out, row.want) || strings.Contains(out, row.unwanted) {
			t.Errorf("%s: %v\n%s", row.name, err, out)
		}
		if failed, err := os.ReadFile(failedFile); err != nil || string(failed) != row.failed {
			t.Errorf("%s: failed %q, %v; want %q", row.name, failed, err, row.failed)
		}
		if skipped, err := os.ReadFile(file); err != nil || string(skipped) != row.skipped {
			t.Errorf("%s: skipped %q, %v; want %q", row.name, skipped, err, row.skipped)
		}
	}
}
