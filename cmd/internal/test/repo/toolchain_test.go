package repo_test

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

// testedGo returns the oldest version of Go that go.mod allows, and its toolchain.
func testedGo(t *testing.T) (oldest, newest string) {
	t.Helper()
	versions := regexp.MustCompile(`(?m)^go (\S+)\s+toolchain (\S+)`).FindStringSubmatch(read(t, "go.mod"))
	return "go" + versions[1], versions[2]
}

// withFakeGo returns a PATH whose go command has a version, and a setting of GOTOOLCHAIN in its own files. The latest
// release that it knows of is in the variable LATEST, and it can't download anything if OFFLINE is set.
func withFakeGo(t *testing.T, version, setting string) string {
	t.Helper()
	dir := t.TempDir()
	fake(t, dir, "go", `toolchain=${GOTOOLCHAIN:-`+setting+`}
case $toolchain in go*) version=$toolchain ;; *) version='`+version+`' ;; esac
case $* in
"env GOTOOLCHAIN") echo "$toolchain" ;;
"env GOVERSION") echo "$version" ;;
list*) [ "$toolchain" = local ] || { [ -z "$OFFLINE" ] && echo "$LATEST"; } ;;
esac`)
	return "PATH=" + dir + ":" + os.Getenv("PATH")
}

func TestMakeSwitchesOnlyAnUntestedGoThatTheUserHasNotChosen(t *testing.T) {
	oldest, newest := testedGo(t)
	choice := "GOTOOLCHAIN=" + oldest
	for name, row := range map[string]struct {
		installed, setting, variable, argument string
		want                                   string
		warns                                  bool
	}{
		"the oldest version":      {installed: oldest, setting: "auto", want: oldest},
		"a later patch":           {installed: newest + "9", setting: "auto", want: newest + "9"},
		"a later series":          {installed: "go1.100.1", setting: "auto", want: newest},
		"a release candidate":     {installed: "go1.100rc1", setting: "auto", want: newest},
		"with an experiment":      {installed: "go1.100.1 X:nodwarf5", setting: "auto", want: newest},
		"chosen with go env -w":   {installed: "go1.100.1", setting: "local", want: "go1.100.1", warns: true},
		"tested and chosen":       {installed: newest, setting: "local", want: newest},
		"chosen with a variable":  {installed: "go1.100.1", setting: "auto", variable: choice, want: oldest},
		"chosen with an argument": {installed: "go1.100.1", setting: "auto", argument: choice, want: oldest},
	} {
		args := []string{"--silent", "--eval", "which-go: ; @go env GOVERSION", "which-go"}
		cmd := exec.Command("make", append(args, strings.Fields(row.argument)...)...)
		cmd.Env = []string{withFakeGo(t, row.installed, row.setting), row.variable}
		var warning strings.Builder
		cmd.Stderr = &warning
		out, err := cmd.Output()
		if err != nil || string(out) != row.want+"\n" || strings.Contains(warning.String(), newest) != row.warns {
			t.Errorf("%s: make uses %q, want %s: %v %s", name, out, row.want, err, &warning)
		}
	}
}

func TestAReleaseSaysIfThereIsALaterSeriesOfGo(t *testing.T) {
	_, newest := testedGo(t)
	for variable, want := range map[string]string{
		"LATEST=" + strings.TrimPrefix(newest, "go") + "9": `^$`,
		"LATEST=1.100.0": `^go1.100.0 is out`,
		"OFFLINE=true":   `^Can't look up`,
	} {
		out, err := script("toolchain.sh check", withFakeGo(t, newest, "auto"), variable)
		if err != nil || !regexp.MustCompile(want).MatchString(out) {
			t.Errorf("with %s, it says %q, want %s: %v", variable, out, want, err)
		}
	}
}

func TestSetupSaysHowToBuildIfTheTestedGoCannotBeDownloaded(t *testing.T) {
	oldest, newest := testedGo(t)
	for installed, setByMake := range map[string]string{"go1.100.1": newest, oldest: ""} {
		out, err := script("setup.sh", withFakeGo(t, installed, "auto"), "GOTOOLCHAIN="+setByMake, "OFFLINE=true", noApt)
		namesBothWays := strings.Contains(out, "with the toolchain "+newest) && strings.Contains(out, "GOTOOLCHAIN=local")
		if err == nil || !namesBothWays {
			t.Errorf("with %s: %v\n%s", installed, err, out)
		}
	}
}
