package teststep_test

import (
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/storage/teststep"
)

func goTest(t *testing.T, flags string) string {
	t.Helper()
	teststep.PreventCaching()
	out, err := exec.Command("go", strings.Fields("test -vet=off -v ./testdata/probe "+flags)...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", flags, err, out)
	}
	return string(out)
}

func TestLongerStepsRunOnlyIfSelected(t *testing.T) {
	passed := regexp.MustCompile(`--- PASS: Test(\w+)`)
	for flags, want := range map[string]string{
		"":                      "Unit Uncached Cluster",
		"-skip Unit":            "Uncached Cluster",
		"-skip=":                "Unit Uncached Cluster",
		"-run Download":         "Download",
		"-run . -skip Uncached": "Unit Cluster Download",
	} {
		out := goTest(t, flags)
		var ran []string
		for _, match := range passed.FindAllStringSubmatch(out, -1) {
			ran = append(ran, match[1])
		}
		saysHow := strings.Contains(out, "go test -run ., or make test-models")
		if strings.Join(ran, " ") != want || saysHow == strings.Contains(want, "Download") {
			t.Errorf("%q should run %s:\n%s", flags, want, out)
		}
	}
}

func TestPreventCaching(t *testing.T) {
	for name, want := range map[string]bool{"Unit": true, "Uncached": false} {
		goTest(t, "-run "+name)
		if out := goTest(t, "-run "+name); strings.Contains(out, "(cached)") != want {
			t.Errorf("cached should be %v:\n%s", want, out)
		}
	}
}
