package apitest

import (
	"errors"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// wrongPin matches pip's error when the registry is reachable but lacks the pinned version.
var wrongPin = regexp.MustCompile(`from versions: [^n]`)

// Python returns the path of a Python that has the packages of a requirements file. The test is skipped if they
// can't be installed. unchecked describes what was not tested then.
func Python(t *testing.T, requirements, unchecked string) string {
	t.Helper()
	if testing.Short() {
		t.Skip("installs and runs a program")
	}
	folder, file := filepath.Split(requirements)
	cmd := exec.Command("../../clients/python/venv.sh", file) // every such folder is two levels below httpapi
	cmd.Dir = folder
	output, err := cmd.Output()
	var exit *exec.ExitError
	switch {
	case err == nil:
	case errors.As(err, &exit) && wrongPin.Match(exit.Stderr):
		t.Fatalf("%s: %v\n%s", requirements, err, exit.Stderr)
	case errors.As(err, &exit):
		t.Skipf("%s: %s", unchecked, exit.Stderr)
	default:
		t.Skipf("%s: %v", unchecked, err)
	}
	return strings.TrimSpace(string(output))
}
