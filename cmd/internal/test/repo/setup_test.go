package repo_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"
)

// script runs a script of deploy with these variables added to the environment.
func script(command string, environment ...string) (string, error) {
	cmd := exec.Command("bash", strings.Fields("deploy/"+command)...)
	cmd.Env = append(os.Environ(), environment...)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// noApt keeps apt from installing RocksDB, as it would for root on a Debian 12 without that package.
const noApt = "LIBRARIES_MIRROR=file:///nowhere"

// fake writes a shell script that stands in for a program, and returns its path.
func fake(t *testing.T, dir, name, commands string) string {
	t.Helper()
	file := filepath.Join(dir, name)
	if err := os.WriteFile(file, []byte("#!/bin/sh\n"+commands+"\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	return file
}

// programs makes a folder with links to these programs.
func programs(t *testing.T, names ...string) string {
	t.Helper()
	dir := t.TempDir()
	for _, name := range names {
		found, err := exec.LookPath(name)
		if err != nil {
			t.Skipf("there is no %s", name)
		}
		if err := os.Symlink(found, filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// This machine has built the tests, so it has everything that the setup checks for.
func TestSetupWithEverythingInstalled(t *testing.T) {
	out, err := script("setup.sh", noApt)
	if err != nil || out != "" {
		t.Fatalf("%v: %q", err, out)
	}
}

// If a tool can't be installed, the first line of output suggests Docker. The reason for the failure follows.
func TestSetupWithoutACompilerPointsToDockerFirst(t *testing.T) {
	for name, system := range map[string]struct{ aptGet, variable, reason string }{
		"macOS":     {variable: "OSTYPE=darwin24", reason: "runs only on Linux"},
		"Fedora":    {reason: "these are missing: g++\nInstall make and a C and C++ compiler"},
		"no mirror": {aptGet: "echo 'E: Failed to fetch' >&2; exit 100", reason: "E: Failed to fetch"},
	} {
		dir := programs(t, "awk")
		for _, program := range []string{"go", "gcc", "make"} {
			fake(t, dir, program, "")
		}
		fake(t, dir, "sudo", `shift 2; exec "$@"`)
		if system.aptGet != "" {
			fake(t, dir, "apt-get", system.aptGet)
		}
		out, err := script("setup.sh", "PATH="+dir, "CC=", "CXX=", noApt, system.variable)
		first, rest, _ := strings.Cut(out, "\n")
		if err == nil || !strings.Contains(first, "docker compose -f deploy/compose.yaml up") {
			t.Errorf("%s: the first line doesn't point to Docker: %v\n%s", name, err, out)
		}
		if !strings.Contains(rest, system.reason) {
			t.Errorf("%s: there is no %q in:\n%s", name, system.reason, out)
		}
	}
}

// Fake C++ compilers of several systems. Asked for the path of a library that it lacks, a compiler prints the bare
// name.
const (
	debian12 = `case $1 in -print-file-name=*) echo "/usr/lib/${1#*=}" ;; esac`
	ubuntu   = debian12 + `; case $* in *rocksdb*) exit 1 ;; esac`
	fedora   = `case $* in -print-file-name=*) echo "${1#*=}" ;; *rocksdb*) exit 1 ;; esac`
	tooOld   = debian12 + `; exit 1`
)

func TestMakeBuildsWithTheLibrariesThatTheSystemLacks(t *testing.T) {
	const folder = `/cache/snipdb/libraries-\w+-\d+`
	for name, system := range map[string]struct {
		compiler, flags string // flags is a pattern for CGO_CPPFLAGS and CGO_LDFLAGS
		static          bool
	}{
		"Debian 12": {debian12, `,`, true},
		"Ubuntu":    {ubuntu, `-I` + folder + `/include,-O2 -g -L` + folder + `/lib`, true},
		"Fedora":    {fedora, `-I\S+,-O2 -g -L\S+ -L` + folder + `/empty-libstdc\+\+ -l:libstdc\+\+\.so`, false},
	} {
		dir := t.TempDir()
		fake(t, dir, "go", `echo "<$CGO_CPPFLAGS,$CGO_LDFLAGS> $*"`)
		cmd := exec.Command("make", "-s", "-o", "setup", "build", "CXX="+fake(t, dir, "c++", system.compiler))
		cmd.Env = []string{"PATH=" + dir + ":" + os.Getenv("PATH"), "XDG_CACHE_HOME=/cache", noApt}
		out, err := cmd.CombinedOutput()
		build := regexp.MustCompile(`<` + system.flags + `> build .* ./cmd/snipdb`).FindString(string(out))
		if err != nil || build == "" || strings.Contains(build, "-static") != system.static {
			t.Errorf("%s: %v\n%s", name, err, out)
		}
	}
}

func TestMakeSetupPrintsTheVariablesThatAPlainGoCommandNeeds(t *testing.T) {
	for compiler, want := range map[string]string{
		debian12: `^$`,
		ubuntu:   `^export CGO_CPPFLAGS="-I/\S+/include"\nexport CGO_LDFLAGS="-O2 -g -L/\S+/lib"\n$`,
	} {
		dir := t.TempDir()
		fake(t, dir, "go", `true`)
		cmd := exec.Command("make", "-s", "setup", "CXX="+fake(t, dir, "c++", compiler))
		cmd.Env = []string{"PATH=" + dir + ":" + os.Getenv("PATH"), "XDG_CACHE_HOME=" + dir, noApt}
		if out, err := cmd.Output(); err != nil || !regexp.MustCompile(want).Match(out) {
			t.Errorf("make setup prints %q, want %s: %v", out, want, err)
		}
	}
}

// Go compiles C++ with both variables, so either may name the headers of the user's own RocksDB.
func TestTheUsersOwnRocksDBCounts(t *testing.T) {
	compiler := fake(t, t.TempDir(), "c++", `case $* in *-I/own*) ;; *) exit 1 ;; esac`)
	for _, variable := range []string{"CGO_CPPFLAGS", "CGO_CXXFLAGS"} {
		out, err := script("libraries.sh --print CGO_LDFLAGS", "CXX="+compiler, variable+"=-I/own", noApt)
		if err != nil || out != "" {
			t.Errorf("with %s, other libraries are used: %v\n%s", variable, err, out)
		}
	}
}

// onFreshDebian12 copies the scripts into a folder that simulates Debian 12 without RocksDB, with uid as the user's id.
func onFreshDebian12(t *testing.T, uid string) string {
	t.Helper()
	dir := t.TempDir()
	system := strings.NewReplacer("/etc/os-release", dir+"/os-release", "/usr/include", dir, "$EUID", uid)
	files := fstest.MapFS{"os-release": {Data: []byte("VERSION_CODENAME=bookworm\n")}}
	for _, name := range []string{"go.mod", "deploy/setup.sh", "deploy/libraries.sh", "deploy/libraries.txt"} {
		files[name] = &fstest.MapFile{Data: []byte(system.Replace(read(t, name))), Mode: 0o700}
	}
	if err := os.CopyFS(dir, files); err != nil {
		t.Fatal(err)
	}
	fake(t, dir, "apt-get", `echo "apt-get $*" >&2`)
	fake(t, dir, "sudo", `shift 2; exec "$@"`)
	fake(t, dir, "go", `for last; do :; done; [ "$1" = list ] || mkdir -p "$last"`)
	return dir
}

func TestAptInstallsRocksDBOnlyIfThereIsNone(t *testing.T) {
	const mirror = "LIBRARIES_MIRROR=file:///mirror deploy/setup.sh"
	for name, system := range map[string]struct {
		uid, compiler, commands string
		installs                bool
	}{
		"CI":                     {"1000", ubuntu, "deploy/setup.sh packages", true},
		"root":                   {"0", ubuntu, "deploy/setup.sh", true},
		"another user":           {"1000", ubuntu, "deploy/setup.sh", false},
		"root with a mirror":     {"0", ubuntu, mirror, false},
		"root after a mirror":    {"0", ubuntu, mirror + " && deploy/setup.sh", false},
		"root with another copy": {"0", debian12, "deploy/setup.sh", false},
	} {
		dir := onFreshDebian12(t, system.uid)
		cmd := exec.Command("bash", "-c", system.commands)
		cmd.Dir = dir
		cmd.Env = []string{
			"PATH=" + dir + ":" + os.Getenv("PATH"), "XDG_CACHE_HOME=" + dir,
			"CXX=" + fake(t, dir, "c++", system.compiler),
		}
		out, err := cmd.CombinedOutput()
		if err != nil || strings.Contains(string(out), "librocksdb-dev") != system.installs {
			t.Errorf("%s: apt should install RocksDB: %v: %v\n%s", name, system.installs, err, out)
		}
	}
}

func TestLibrariesAreUnpackedOnce(t *testing.T) {
	dir := t.TempDir()
	fake(t, dir, "go", `for last; do :; done; mkdir -p "$last"`)
	environment := []string{
		"PATH=" + dir + ":" + os.Getenv("PATH"), "XDG_CACHE_HOME=" + dir, "CXX=" + fake(t, dir, "c++", ubuntu),
		"CGO_CPPFLAGS=-Iown",
	}
	for _, downloads := range []bool{true, false} {
		out, err := script("libraries.sh printenv CGO_CPPFLAGS", environment...)
		if err != nil || strings.Contains(out, "Downloading") != downloads || !strings.Contains(out, "-Iown -I"+dir) {
			t.Errorf("downloads should be %v: %v\n%s", downloads, err, out)
		}
	}
	for variable, want := range map[string]string{
		"CXX=" + fake(t, dir, "old", tooOld): "need glibc 2.34 or newer",
		"XDG_CACHE_HOME=" + dir + "/a b":     "without spaces",
	} {
		out, err := script("libraries.sh", append(environment, variable)...)
		if err == nil || !strings.Contains(out, want) {
			t.Errorf("%s: %v\n%s", variable, err, out)
		}
	}
}

// make run gets any folder in DIR as one argument. Here deploy/run.sh is a script that shows its arguments.
func TestMakeRunTakesAnyFolder(t *testing.T) {
	makefile, err := filepath.Abs("Makefile")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "deploy"), 0o700); err != nil {
		t.Fatal(err)
	}
	run := "#!/bin/sh\nfor a in \"$@\"; do echo \"<$a>\"; done\necho end\n"
	if err := os.WriteFile(filepath.Join(dir, "deploy", "run.sh"), []byte(run), 0o700); err != nil {
		t.Fatal(err)
	}
	for folder, want := range map[string]string{
		"":               "end\n",
		"plain":          "<plain>\nend\n",
		"/tmp/my folder": "</tmp/my folder>\nend\n",
		`a'b"c`:          "<a'b\"c>\nend\n",
	} {
		cmd := exec.Command("make", "-s", "-f", makefile, "-o", "build", "run", "DIR="+folder)
		cmd.Dir = dir
		cmd.Env = []string{"PATH=" + os.Getenv("PATH")}
		if out, err := cmd.CombinedOutput(); err != nil || string(out) != want {
			t.Errorf("DIR=%s: %v: %q, want %q", folder, err, out, want)
		}
	}
}

// Package storage asks the linker for a static libstdc++. A system that lacks it must get the shared one.
func TestASystemWithoutAStaticCxxLibraryLinksTheSharedOne(t *testing.T) {
	programs(t, "g++", "readelf")
	dir := t.TempDir()
	fake(t, dir, "go", `for last; do :; done; mkdir -p "$last"`)
	source := filepath.Join(dir, "main.cc")
	if err := os.WriteFile(source, []byte("int main() { delete new int; }"), 0o600); err != nil {
		t.Fatal(err)
	}
	link := fake(t, dir, "link", `cd "${0%/*}" &&
g++ main.cc $CGO_LDFLAGS -O0 -Wl,--push-state -Wl,-Bstatic -lstdc++ -Wl,--pop-state && readelf --dynamic a.out`)
	out, err := script("libraries.sh "+link,
		"PATH="+dir+":"+os.Getenv("PATH"), "XDG_CACHE_HOME="+dir, "CXX="+fake(t, dir, "c++", fedora))
	if err != nil || !strings.Contains(out, "libstdc++.so") {
		t.Errorf("%v\n%s", err, out)
	}
}
