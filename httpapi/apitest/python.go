package apitest

import (
	"errors"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/storage/testenv"
)

// wrongPin matches pip's error when the registry is reachable but lacks the pinned version.
var wrongPin = regexp.MustCompile(`from versions: [^n]`)

// Python returns the path of a Python that has the packages of a requirements file. The test is skipped if they
// can't be installed. unchecked describes what was not tested then.
func Python(t *testing.T, requirements, unchecked string) string {
	t.Helper()
	testenv.Long(t)
	testenv.PreventCaching()
	goMod, err := exec.Command("go", "env", "GOMOD").Output()
	if err != nil {
		t.Fatalf("go env GOMOD: %v", err)
	}
	root := filepath.Dir(strings.TrimSpace(string(goMod)))
	folder, file := filepath.Split(requirements)
	cmd := exec.Command(filepath.Join(root, "httpapi/clients/python/venv.sh"), file)
	cmd.Dir = folder
	output, err := cmd.Output()
	var exit *exec.ExitError
	switch {
	case err == nil:
	case errors.As(err, &exit) && wrongPin.Match(exit.Stderr):
		t.Fatalf("%s: %v\n%s", requirements, err, exit.Stderr)
	case errors.As(err, &exit):
		t.Skipf("%s: %s", unchecked, exit.Stderr)
	default: // the script didn't start, which no missing tool or registry explains
		t.Fatalf("%s: %v", requirements, err)
	}
	return strings.TrimSpace(string(output))
}
