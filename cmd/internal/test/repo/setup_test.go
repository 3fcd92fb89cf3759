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

func TestSetupRefusesOtherRocksDBVersions(t *testing.T) {
	include := t.TempDir()
	if err := os.MkdirAll(filepath.Join(include, "rocksdb"), 0o755); err != nil {
		t.Fatal(err)
	}
	script, err := os.ReadFile("deploy/setup.sh")
	if err != nil {
		t.Fatal(err)
	}
	// Let the script look for headers in one folder only.
	changed := strings.ReplaceAll(string(script), "/usr/include /usr/local/include", include)
	if changed == string(script) {
		t.Fatal("setup.sh has other include directories; adapt this test")
	}
	for name, content := range map[string]string{
		"rocksdb/version.h": "#define ROCKSDB_MAJOR 8\n#define ROCKSDB_MINOR 9\n#define ROCKSDB_PATCH 1\n", "rocksdb/c.h": "", "stdlib.h": "",
	} {
		if err := os.WriteFile(filepath.Join(include, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	file := filepath.Join(t.TempDir(), "setup.sh")
	if err := os.WriteFile(file, []byte(changed), 0o600); err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command("bash", file).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "is RocksDB 8.9.1, and snipdb needs 7.x") {
		t.Fatalf("%v:\n%s", err, out)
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
