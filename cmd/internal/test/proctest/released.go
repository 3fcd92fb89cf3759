package proctest

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// ReleasedCommit is the release whose nodes must work in one cluster with nodes built from these sources.
const ReleasedCommit = "8bf4aba"

// releasedVariable names a server that was built from ReleasedCommit, which saves Released from building one.
const releasedVariable = "PROCTEST_RELEASED"

// Released returns the path of the server of ReleasedCommit, for Node.Binary. Unless PROCTEST_RELEASED names one, it
// builds the server from the repository's history. It skips the test if the history lacks the commit, as in a shallow
// clone.
func Released(tb testing.TB) string {
	tb.Helper()
	if path := os.Getenv(releasedVariable); path != "" {
		return path
	}
	dir := Checkout(tb, ReleasedCommit)
	path := filepath.Join(dir, "snipdb")
	build := exec.Command("go", slices.Concat([]string{"build"}, BuildFlags(),
		[]string{"-ldflags=-X main.version=" + ReleasedCommit, "-o", path, "./cmd/snipdb"})...)
	build.Dir, build.Env = dir, append(os.Environ(), commands["snipdb"])
	if out, err := build.CombinedOutput(); err != nil {
		tb.Fatalf("proctest: build the server of %s: %v\n%s", ReleasedCommit, err, out)
	}
	return path
}

// Checkout extracts the sources of a commit into a temporary directory, which is removed with the test. It skips the
// test if the repository's history lacks the commit.
func Checkout(tb testing.TB, commit string) (dir string) {
	tb.Helper()
	top, err := exec.Command("git", "rev-parse", "--show-toplevel").Output()
	if err != nil {
		tb.Skipf("the sources are not in a git repository, so commit %s is not available: %v", commit, err)
	}
	dir = tb.TempDir()
	archive := filepath.Join(dir, "source.tar")
	git := exec.Command("git", "-C", strings.TrimSpace(string(top)), "archive", "-o", archive, commit)
	if out, err := git.CombinedOutput(); err != nil {
		tb.Skipf("the repository lacks commit %s: %v %s", commit, err, out)
	}
	if out, err := exec.Command("tar", "-xf", archive, "-C", dir).CombinedOutput(); err != nil {
		tb.Fatalf("proctest: extract commit %s: %v\n%s", commit, err, out)
	}
	return dir
}
