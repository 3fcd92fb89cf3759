package repo_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"
)

// git runs git in the current folder, and returns its output.
func git(t *testing.T, args ...string) string {
	t.Helper()
	out, err := exec.Command("git", args...).CombinedOutput()
	if err != nil {
		t.Fatalf("git %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

// releaseToCompare returns the Makefile's LAST_RELEASE. It skips the test if the history lacks that release.
func releaseToCompare(t *testing.T) string {
	t.Helper()
	out, err := exec.Command("make", "--silent", "--no-print-directory", "last-release").Output()
	if err != nil {
		t.Fatal(err)
	}
	release := strings.TrimSpace(string(out))
	if err := exec.Command("git", "cat-file", "-e", release+"^{commit}").Run(); err != nil {
		t.Skipf("this copy of the source lacks the last release: %v", err)
	}
	return release
}

// copyIntoNewRepository makes the test run in a new git repository, which has some of this repository's files and none
// of the user's settings.
func copyIntoNewRepository(t *testing.T, names ...string) {
	t.Helper()
	source, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	t.Chdir(t.TempDir())
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	git(t, "init", "--quiet")
	git(t, "config", "user.name", "Ana")
	git(t, "config", "user.email", "ana@example.com")
	for _, name := range names {
		if out, err := exec.Command("install", "-D", filepath.Join(source, name), name).CombinedOutput(); err != nil {
			t.Fatalf("copy %s: %v\n%s", name, err, out)
		}
	}
	git(t, "add", ".")
	git(t, "commit", "--quiet", "--message", "the first commit")
}

// The workflow runs the gate on a tag's own commit, where an upgrade from the newest tag would test nothing.
func TestTheLastReleaseOfATaggedCommitIsTheOneBefore(t *testing.T) {
	copyIntoNewRepository(t, "Makefile", "go.mod", "deploy/setup.sh", "deploy/libraries.sh", "deploy/libraries.txt",
		"deploy/toolchain.sh", "deploy/toolchain.mk", "deploy/package/package.mk")
	want := func(when, release string) {
		t.Helper()
		cmd := exec.Command("make", "--silent", "last-release")
		cmd.Env = []string{"PATH=" + os.Getenv("PATH")}
		if out, err := cmd.Output(); err != nil || !regexp.MustCompile(`^`+release+`\n$`).Match(out) {
			t.Errorf("%s, the last release is %q, want %s: %v", when, out, release, err)
		}
	}
	git(t, "tag", "--annotate", "--message", "first", "v0.1.0")
	want("on the first tag", "[0-9a-f]{7}")
	git(t, "commit", "--quiet", "--allow-empty", "--message", "a change")
	want("after the first tag", "v0.1.0")
	git(t, "tag", "--annotate", "--message", "second", "v0.2.0")
	want("on the second tag", "v0.1.0")
	git(t, "rm", "--quiet", "--cached", "go.mod")
	want("with uncommitted changes after the second tag", "v0.2.0")
}

// pip and npm keep an installed package if the one that they are given has the same version. So a user who installs a
// new release would keep the old code, unless each changed package has a higher version.
func TestAChangedClientHasAHigherVersion(t *testing.T) {
	release := releaseToCompare(t)
	const versionLine = `^(__version__ = |  "version": )"`
	python, _ := filepath.Glob("httpapi/clients/*/pyproject.toml") // the patterns are valid
	javaScript, _ := filepath.Glob("httpapi/clients/*/package.json")
	if len(python) == 0 || len(javaScript) == 0 {
		t.Fatalf("found the packages %q and %q", python, javaScript)
	}
	for _, manifest := range append(python, javaScript...) {
		shipped := []string{"--", manifest, filepath.Join(filepath.Dir(manifest), "src")}
		isNew := git(t, "ls-tree", release, manifest) == ""
		if isNew || git(t, slices.Concat([]string{"diff", "--name-only", release}, shipped)...) == "" {
			continue
		}
		find := []string{"grep", "-h", "--extended-regexp", versionLine}
		before := git(t, slices.Concat(find, []string{release}, shipped)...)
		now := git(t, slices.Concat(find, shipped)...)
		if slices.Compare(numbersIn(now), numbersIn(before)) <= 0 {
			t.Errorf("the package of %s has changed since %s, so raise its version: %s", manifest, release, now)
		}
	}
}

// numbersIn returns the parts of a version that are numbers, which pip and npm compare one by one.
func numbersIn(version string) (numbers []int) {
	for _, digits := range regexp.MustCompile(`\b[0-9]+\b`).FindAllString(version, -1) {
		number, _ := strconv.Atoi(digits) // no version has that many digits
		numbers = append(numbers, number)
	}
	return numbers
}

// The server may change while the client doesn't, and then only the programs' part of the wheel's version can grow.
func TestALaterCommitGivesTheWheelWithTheServerAHigherVersion(t *testing.T) {
	programs(t, "python3")
	t.Setenv("GIT_COMMITTER_DATE", "2027-01-01T12:00:00Z")
	copyIntoNewRepository(t, "deploy/package/build.sh", "deploy/package/wheels.py", "deploy/package/pip_backend.py",
		"httpapi/clients/python/pyproject.toml", "httpapi/clients/python/src/snipdb/_cluster.py")
	// This is the version that pip gets. set_up only checks the machine, and returns what `make version` prints.
	const askBackend = `import pip_backend, sys, tempfile, wheels
pip_backend.set_up = lambda: sys.argv[1]
wheels.metadata = lambda name, version: ""
with tempfile.TemporaryDirectory() as folder:
    print(pip_backend.prepare_metadata_for_build_wheel(folder))`
	var earlier string
	for day, build := range []string{"ffffffff", "aaaaaaaa", "v0.9.0", "v0.9.0-2-gffffffff", "v0.10.0"} {
		t.Setenv("GIT_COMMITTER_DATE", "2027-02-0"+strconv.Itoa(1+day)+"T12:00:00Z")
		git(t, "commit", "--quiet", "--allow-empty", "--message", build)
		cmd := exec.Command("python3", "-B", "-c", askBackend, build)
		cmd.Dir = "deploy/package"
		out, err := cmd.CombinedOutput()
		if err != nil || slices.Compare(numbersIn(string(out)), numbersIn(earlier)) <= 0 {
			t.Fatalf("%s gives %s after %s: %v", build, out, earlier, err)
		}
		earlier = string(out)
	}
}

// fakeGitHub stands in for gh. The file "releases" has a line for each release of the tag, which says if it is a draft.
const fakeGitHub = `case "$1 $2" in
"run download") mkdir -p assets && touch "assets/$5" ;;
"release list") cat releases ;;
"release create") echo true >>releases ;;
"release upload") echo "$*" >>uploads ;;
*) exit 1 ;;
esac`

func TestARepeatedReleaseJobLeavesOneDraft(t *testing.T) {
	var workflow struct {
		Jobs map[string]struct{ Steps []struct{ Run string } }
	}
	if err := yaml.Unmarshal([]byte(read(t, ".github/workflows/ci.yml")), &workflow); err != nil {
		t.Fatal(err)
	}
	t.Chdir(t.TempDir())
	tools := t.TempDir()
	fake(t, tools, "gh", fakeGitHub)
	setReleases := func(lines string) {
		if err := os.WriteFile("releases", []byte(lines), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	runJob := func() ([]byte, error) {
		cmd := exec.Command("bash", "-e", "-c", workflow.Jobs["release"].Steps[0].Run)
		cmd.Env = []string{"PATH=" + tools + ":" + os.Getenv("PATH"), "GITHUB_REF_NAME=v0.1.0"}
		return cmd.CombinedOutput()
	}
	setReleases("")
	for range 2 {
		if out, err := runJob(); err != nil || read(t, "releases") != "true\n" {
			t.Fatalf("the releases are %q: %v\n%s", read(t, "releases"), err, out)
		}
	}
	setReleases("false\n")
	if _, err := runJob(); err == nil {
		t.Error("the job has succeeded for a published release")
	}
	if uploads := read(t, "uploads"); strings.Count(uploads, "--clobber assets/packages") != 2 {
		t.Errorf("want an upload from each of the first two jobs, got:\n%s", uploads)
	}
}
