package proctest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// Released builds the server of the last release from the repository's history, and returns its path for Node.Binary.
// `make last-release` names that release. The test is skipped if the history lacks it, as in a shallow clone.
func Released(tb testing.TB) string {
	tb.Helper()
	out, err := exec.Command("make", "-s", "--no-print-directory", "-C", repository(tb), "last-release").Output()
	if err != nil {
		tb.Fatalf("proctest: make last-release: %v", err)
	}
	return Release(tb, strings.TrimSpace(string(out)))
}

// Release is Released for any tag or commit.
func Release(tb testing.TB, release string) string {
	tb.Helper()
	return ReleasedProgram(tb, "snipdb", release)
}

// ReleasedProgram is Release for any command. All tests share one build of it.
func ReleasedProgram(tb testing.TB, name, release string) string {
	tb.Helper()
	built.mu.Lock()
	defer built.mu.Unlock()
	key := name + "-" + strings.ReplaceAll(release, "/", "-")
	if built.paths[key] == "" {
		// Without -trimpath, Go would compile the release again in each temporary checkout.
		flags := append(BuildFlags(), "-trimpath", "-ldflags=-s -X main.version="+release)
		path, err := build(key, name, Checkout(tb, release), flags...)
		if err != nil {
			tb.Fatal(err)
		}
		built.paths[key] = path
	}
	return built.paths[key]
}

// GoCommand returns a go command that runs in the folder of a Checkout, or here if that is "".
//
// A release may not compile with a later Go, even of the same series. So the command uses the toolchain that the
// release's go.mod names, or else its version of Go, and downloads that if necessary.
func GoCommand(checkout string, args ...string) (*exec.Cmd, error) {
	cmd := exec.Command("go", args...)
	cmd.Dir = checkout
	cmd.Env = cmd.Environ()
	if checkout == "" {
		return cmd, nil
	}
	goMod, err := os.ReadFile(filepath.Join(checkout, "go.mod"))
	if err != nil {
		return nil, fmt.Errorf("proctest: %w", err)
	}
	line := toolchainLine.FindSubmatch(goMod)
	if line == nil {
		line = goLine.FindSubmatch(goMod)
	}
	if line == nil {
		return nil, fmt.Errorf("proctest: the go.mod in %s names no version of Go", checkout)
	}
	cmd.Env = append(cmd.Env, "GOTOOLCHAIN=go"+string(line[1]))
	return cmd, nil
}

var (
	toolchainLine = regexp.MustCompile(`(?m)^toolchain go(\S+)`)
	goLine        = regexp.MustCompile(`(?m)^go (\S+)`)
)

// repository returns the top folder of the git repository. It skips the test if the sources aren't in one.
func repository(tb testing.TB) string {
	tb.Helper()
	top, err := exec.Command("git", "rev-parse", "--show-toplevel").Output()
	if err != nil {
		tb.Skipf("the sources are not in a git repository, so earlier commits are not available: %v", err)
	}
	return strings.TrimSpace(string(top))
}

// Checkout extracts the sources of a commit into a temporary directory, which is removed with the test. It skips the
// test if the repository's history lacks the commit.
func Checkout(tb testing.TB, commit string) (dir string) {
	tb.Helper()
	dir = tb.TempDir()
	archive := filepath.Join(dir, "source.tar")
	git := exec.Command("git", "-C", repository(tb), "archive", "-o", archive, commit)
	if out, err := git.CombinedOutput(); err != nil {
		tb.Skipf("the repository lacks commit %s: %v %s", commit, err, out)
	}
	if out, err := exec.Command("tar", "-xf", archive, "-C", dir).CombinedOutput(); err != nil {
		tb.Fatalf("proctest: extract commit %s: %v\n%s", commit, err, out)
	}
	return dir
}
