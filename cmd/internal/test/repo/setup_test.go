package repo_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// setup runs deploy/setup.sh with this PATH.
func setup(t *testing.T, path string, environment ...string) (string, error) {
	t.Helper()
	bash, err := exec.LookPath("bash")
	if err != nil {
		t.Skip("there is no bash")
	}
	cmd := exec.Command(bash, "deploy/setup.sh")
	cmd.Env = append([]string{"PATH=" + path}, environment...)
	out, err := cmd.CombinedOutput()
	return string(out), err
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

func TestSetupWithEverythingInstalled(t *testing.T) {
	out, err := setup(t, os.Getenv("PATH"))
	if err != nil || out != "" {
		t.Fatalf("%v: %q", err, out)
	}
}

func TestSetupWithoutApt(t *testing.T) {
	path := programs(t, "bash", "awk", "cat", "tr", "id", "gcc", "make")
	out, err := setup(t, path, "CXX=no-such-compiler")
	if err == nil {
		t.Fatalf("setup.sh succeeded without a C++ compiler:\n%s", out)
	}
	for _, want := range []string{
		"missing (Debian package names): g++",
		"RocksDB 7.8 as a static library",
		"C++ compiler",
	} {
		if !strings.Contains(out, want) {
			t.Errorf("there is no %q in:\n%s", want, out)
		}
	}
}

// Where RocksDB 7.8 can't be installed, the first line is the way with Docker, and the reason follows.
func TestSetupWithoutRocksDBPointsToDockerFirst(t *testing.T) {
	const (
		succeeds  = "exit 0"
		offers8   = `{ [ "$LC_ALL" != C ] || echo '  Candidate: 8.9.1-2'; }` // in English only with LC_ALL
		version8  = "#define ROCKSDB_MAJOR 8\n#define ROCKSDB_MINOR 9\n#define ROCKSDB_PATCH 1\n"
		isOffline = `echo 'E: Failed to fetch' >&2; exit 100`
	)
	for _, system := range []struct {
		name             string
		aptGet, aptCache string // scripts in place of these programs; none without apt
		installed        string // rocksdb/version.h, if there is one
		reason           string
	}{
		{name: "macOS", reason: "missing (Debian package names): librocksdb-dev"},
		{name: "Ubuntu", aptGet: succeeds, aptCache: offers8, reason: "librocksdb-dev is 8.9.1-2"},
		{
			name:     "Ubuntu before its first update",
			aptGet:   `[ "$1" != update ] || : >updated`,
			aptCache: `[ ! -e updated ] || ` + offers8,
			reason:   "librocksdb-dev is 8.9.1-2",
		},
		{name: "no mirror", aptGet: isOffline, aptCache: succeeds, reason: "E: Failed to fetch"},
		{name: "another version", installed: version8, reason: "is RocksDB 8.9.1, and snipdb needs 7.x"},
	} {
		t.Run(system.name, func(t *testing.T) {
			dir := programs(t, "awk", "env", "tr", "gcc", "g++", "make")
			// Let the script look for headers in this folder only.
			script := read(t, "deploy/setup.sh")
			changed := strings.ReplaceAll(script, "/usr/include /usr/local/include", dir)
			if changed == script {
				t.Fatal("setup.sh has other include directories; adapt this test")
			}
			files := map[string]string{"setup.sh": changed, "stdlib.h": "", "id": "#!/bin/sh\necho 0"}
			if system.aptGet != "" {
				files["apt-get"] = "#!/bin/sh\n" + system.aptGet
				files["apt-cache"] = "#!/bin/sh\n" + system.aptCache
			}
			if system.installed != "" {
				files["rocksdb/c.h"] = ""
				files["rocksdb/version.h"] = system.installed
			}
			if err := os.Mkdir(filepath.Join(dir, "rocksdb"), 0o700); err != nil {
				t.Fatal(err)
			}
			for name, content := range files {
				if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o700); err != nil {
					t.Fatal(err)
				}
			}
			cmd := exec.Command("bash", "setup.sh")
			cmd.Dir = dir
			cmd.Env = []string{"PATH=" + dir}
			out, err := cmd.CombinedOutput()
			first, rest, _ := strings.Cut(string(out), "\n")
			if err == nil || !strings.Contains(first, "docker compose -f deploy/compose.yaml up") {
				t.Errorf("the first line doesn't point to Docker: %v\n%s", err, out)
			}
			if !strings.Contains(rest, system.reason) {
				t.Errorf("there is no %q in:\n%s", system.reason, out)
			}
		})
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
	script := "#!/bin/sh\nfor a in \"$@\"; do echo \"<$a>\"; done\necho end\n"
	if err := os.WriteFile(filepath.Join(dir, "deploy", "run.sh"), []byte(script), 0o700); err != nil {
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
