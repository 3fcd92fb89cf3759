package repo_test

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/snipdb/snipdb/storage/testenv"
)

// makeRun runs deploy/run.sh with a snipdb that only notes how it was called, and a snipctl that never finds a node.
// It can pull every model but $UNAVAILABLE.
func makeRun(t *testing.T, dir string, env ...string) (out, started string) {
	t.Helper()
	bin := t.TempDir()
	calls := filepath.Join(bin, "calls")
	for name, script := range map[string]string{
		"snipdb": `[ "$1" != pull ] || exec test "$2" != "$UNAVAILABLE"` +
			fmt.Sprintf("\necho \"$@\" >>'%s'\nexec sleep 60", calls),
		"snipctl": fmt.Sprintf("until [ -e '%s' ] && [ \"$(wc -l <'%[1]s')\" = 3 ]; do sleep 0.01; done\nexit 1", calls),
	} {
		if err := os.WriteFile(filepath.Join(bin, name), []byte("#!/bin/sh\n"+script+"\n"), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	// The script keeps its data beside itself by default, so a copy runs.
	script := filepath.Join(t.TempDir(), "deploy", "run.sh")
	if out, err := exec.Command("install", "-D", "deploy/run.sh", script).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	cmd := exec.Command(script, dir)
	cmd.Env = append(append(os.Environ(), "EMBEDDER=", "MODEL=", "RERANKER=", "BIN="+bin), env...)
	text, err := cmd.CombinedOutput()
	if err == nil {
		t.Errorf("it succeeded without nodes: %s", text)
	}
	list, err := os.ReadFile(calls)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		t.Fatal(err)
	}
	return string(text), string(list)
}

func listen(t *testing.T, addr string) (port int) {
	t.Helper()
	l, err := net.Listen("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l.Addr().(*net.TCPAddr).Port
}

// The nodes of make run would join any node at their addresses, and take its majority with them when they end.
func TestMakeRunMeetsNoOtherNode(t *testing.T) {
	port := listen(t, "127.0.0.1:0")
	for name, base := range map[string]int{"API": port - 1, "Raft": port + 998} {
		out, started := makeRun(t, t.TempDir(), fmt.Sprintf("BASE_PORT=%d", base))
		if started != "" || !strings.Contains(out, "Stop it, or set another BASE_PORT") {
			t.Errorf("another program has a port for the %s: started %q: %s", name, started, out)
		}
	}
}

// `make run` finds free ports by itself. The test has its own network namespace, because it uses fixed ports.
func TestMakeRunFindsFreePorts(t *testing.T) {
	testenv.Long(t)
	const inside = "SNIPDB_TEST_NETWORK"
	if os.Getenv(inside) == "" {
		cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v")
		cmd.Dir = "cmd/internal/test/repo" // where TestMain expects to start
		cmd.Env = append(os.Environ(), inside+"=own")
		cmd.SysProcAttr = &syscall.SysProcAttr{
			Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWNET,
			UidMappings: []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getuid(), Size: 1}},
			GidMappings: []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getgid(), Size: 1}},
		}
		out, err := cmd.CombinedOutput()
		if errors.Is(err, syscall.EPERM) || errors.Is(err, syscall.ENOSPC) {
			t.Skipf("this machine allows no network namespace: %v", err)
		}
		if err != nil {
			t.Errorf("%v: %s", err, out)
		}
		return
	}
	for _, row := range []struct{ taken, want string }{{"", ":8001"}, {":8003", ":8011"}, {":7011", ":8021"}} {
		if row.taken != "" {
			listen(t, row.taken)
		}
		out, started := makeRun(t, t.TempDir())
		if !strings.Contains(started, "--node-id n1") || !strings.Contains(started, "--http-addr 127.0.0.1"+row.want) {
			t.Errorf("with %s in use it started %q: %s", row.taken, started, out)
		}
	}
}

func TestMakeRunKeepsItsDataByDefault(t *testing.T) {
	out, started := makeRun(t, "", "BASE_PORT=1010")
	_, dir, _ := strings.Cut(out, "To start afresh: rm -r ")
	dir = strings.TrimSpace(dir)
	if _, err := os.Stat(filepath.Join(dir, "n1.log")); err != nil || !strings.Contains(started, "/deploy/data/n1 ") {
		t.Errorf("%v: it started %q: %s", err, started, out)
	}
}

// A folder may have been used for something else, or still be in use.
func TestMakeRunTakesOnlyItsOwnData(t *testing.T) {
	testenv.Long(t)
	const env = "BASE_PORT=1010" // nothing listens down there
	node := t.TempDir()
	if err := os.WriteFile(filepath.Join(node, "LOCK"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	nodes := t.TempDir()
	if err := os.Mkdir(filepath.Join(nodes, "n1"), 0o700); err != nil {
		t.Fatal(err)
	}
	for _, dir := range []string{node, nodes} {
		if out, started := makeRun(t, dir, env); started != "" || !strings.Contains(out, "make run didn't create") {
			t.Errorf("%s: started %q: %s", dir, started, out)
		}
	}
	own := t.TempDir()
	for range 2 {
		if out, started := makeRun(t, own, env); strings.Count(started, own) != 3 {
			t.Errorf("started %q: %s", started, out)
		}
	}
	lock, err := os.Open(filepath.Join(own, "run.lock"))
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Close()
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		t.Fatal(err)
	}
	if out, started := makeRun(t, own, env); started != "" || !strings.Contains(out, "is in use by another make run") {
		t.Errorf("started %q: %s", started, out)
	}
}

// The nodes use the models that are available, and start even if other models are missing.
func TestMakeRunGoesOnWithoutAModel(t *testing.T) {
	testenv.Long(t)
	const model, reranker = "sentence-transformers/all-MiniLM-L6-v2", "cross-encoder/ms-marco-MiniLM-L6-v2"
	for _, test := range []struct{ env, flags, says string }{
		{"UNAVAILABLE=", " --model " + model + " --reranker " + reranker, ""},
		{"UNAVAILABLE=" + model, " --reranker " + reranker, "Searches match words only"},
		{"UNAVAILABLE=" + reranker, " --model " + model, "The reranker is not available"},
		{"RERANKER=none", " --model " + model, ""},
		{"EMBEDDER=none", "", ""},
	} {
		out, started := makeRun(t, t.TempDir(), "BASE_PORT=1010", test.env)
		if strings.Count(started, ":1012"+test.flags+"\n") != 3 || !strings.Contains(out, test.says) {
			t.Errorf("with %s it started %q: %s", test.env, started, out)
		}
	}
}
