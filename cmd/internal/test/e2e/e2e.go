// Package e2e has the helpers of the end-to-end tests, which are in the folders below, one for each subject. They test
// snipdb as a whole, through its API and commands. Most start the real programs (package proctest); some run nodes in
// the test's own process (package nodetest). The tests import this package with a dot, as their common vocabulary, and
// the relative paths in it start at a test's folder.
//
// A test that mostly waits for timers calls t.Parallel. A test that saturates the CPU, measures time or needs fixed
// ports doesn't, and so runs alone. For the same reason, a test builds its programs before it calls t.Parallel.
package e2e

import (
	"os"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
)

// BuildPrograms builds snipdb and snipctl, unless an earlier test has built them.
func BuildPrograms(t *testing.T) {
	t.Helper()
	proctest.Binary(t, "snipdb")
	proctest.Binary(t, "snipctl")
}

// OnlyIn skips the test unless the given make target runs it. It is for tests that fill gigabytes, or that compile
// releases from before the last one.
func OnlyIn(t *testing.T, target string) {
	t.Helper()
	if os.Getenv("E2E_TARGET") != target {
		t.Skipf("make %s runs it", target)
	}
}
