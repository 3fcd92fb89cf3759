package nodes

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
)

// wantFindings waits until each pattern matches a warning or failure that `snipctl doctor` reports. Without patterns,
// it waits until doctor reports none. Findings about the test machine, such as its disk space, are ignored.
func wantFindings(t *testing.T, c *proctest.Cluster, patterns ...string) {
	t.Helper()
	ofTheMachine := []string{"disk space", "open files", "memory", "memory limit"}
	proctest.Eventually(t, "doctor has the findings", func() error {
		_, out := Snipctl(t, c.Nodes[:1], "--certs-dir", c.CertsDir(), "doctor", "-o", "json")
		if strings.Contains(out, "hush") {
			t.Fatalf("a secret is shown: %s", out)
		}
		var result struct {
			Checks []struct{ Name, Where, Verdict, Found string }
		}
		if err := json.NewDecoder(strings.NewReader(out)).Decode(&result); err != nil {
			return fmt.Errorf("%w in %s", err, out)
		}
		found := ""
		for _, check := range result.Checks {
			if (check.Verdict == "warn" || check.Verdict == "fail") && !slices.Contains(ofTheMachine, check.Name) {
				found += fmt.Sprintln(check.Verdict, check.Name, check.Where, check.Found)
			}
		}
		for _, pattern := range patterns {
			if !regexp.MustCompile(pattern).MatchString(found) {
				return fmt.Errorf("no %q in:\n%s", pattern, found)
			}
		}
		if len(patterns) == 0 && found != "" {
			return errors.New(found)
		}
		return nil
	})
}

func TestDoctorComparesWhatTheNodesSee(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	model := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer hush-right" {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		fmt.Fprint(w, `{"data":[{"index":0,"embedding":[1,0]}]}`)
	}))
	t.Cleanup(model.Close)
	dir := t.TempDir()
	write := func(name, text string) string {
		file := filepath.Join(dir, name)
		must(os.WriteFile(file, []byte(text), 0o600))
		return file
	}
	configure := func(id, store, key string) string {
		return write(id+".yaml", fmt.Sprintf("backup: {to: 'file://%s/%s', log_every: 1s}\n"+
			"embedders: {e: {url: '%s/v1/embeddings', model: m, dimensions: 2, api_key_file: '%s'}}\n",
			dir, store, model.URL, write(id+".key", key)))
	}
	c := proctest.Start(t, proctest.Options{TLS: true, NodeArgs: func(n *proctest.Node) []string {
		return []string{"--config", configure(n.ID, "shared", "hush-right")}
	}})
	wantExit := func(want int, text string, args ...string) {
		t.Helper()
		proctest.Eventually(t, strings.Join(args, " "), func() error {
			code, out := Snipctl(t, c.Nodes, append(args, "--certs-dir", c.CertsDir())...)
			if code != want || !strings.Contains(out, text) {
				return fmt.Errorf("exit code %d: %s", code, out)
			}
			return nil
		})
	}
	wantExit(0, "", "backup", "verify")
	wantFindings(t, c)

	n1, n2, n3 := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	write("n1.yaml", "memroy: 1GiB\n")
	must(os.Rename(filepath.Join(n1.Dir, "snapshots"), filepath.Join(n1.Dir, "moved")))
	must(os.Remove(filepath.Join(n2.CertsDir(), "node.key")))
	configure("n3", "own", "hush-wrong")
	must(exec.Command(proctest.Binary(t, "snipdb"), "cert", "create-ca", "--certs-dir", dir,
		"--ca-key", filepath.Join(dir, "ca.key")).Run())
	var bundle []byte
	for _, folder := range []string{dir, c.CertsDir()} {
		ca, err := os.ReadFile(filepath.Join(folder, "ca.crt"))
		must(err)
		bundle = append(bundle, ca...)
	}
	must(os.WriteFile(filepath.Join(n3.CertsDir(), "ca.crt"), bundle, 0o600))
	wantFindings(t, c,
		`fail next start n1 .*"memroy"`,
		`fail folder n1 .*snapshots`,
		`fail next start n2 .*node\.key`,
		`warn settings file n3 .*: backup, embedders`,
		`warn ca cluster .*different CAs \(n1, n2: .*; n3: `,
		`warn ca n3 .*an old and a new CA`,
	)
	must(os.Rename(filepath.Join(n1.Dir, "moved"), filepath.Join(n1.Dir, "snapshots")))

	n3.Stop()
	n3.Start("--root-token-file", write("token", strings.Repeat("hush", 8)))
	wantFindings(t, c,
		`fail backup store cluster .*same store`,
		`warn setting cluster backup\.to`,
		`warn setting cluster root-token-file`,
		`fail model server n3 .*401`,
	)
	wantExit(1, "don't see the same store", "backup", "verify")

	n3.Stop()
	n3.Start("--raft-addr", "127.0.0.1:0", "--raft-advertise", n3.RaftAddr)
	wantFindings(t, c, `fail raft port n3 `+n3.RaftAddr)
	wantExit(5, n3.RaftAddr+" can't be reached", "wait", "--timeout", "2s")
}

// These mistakes do no harm until the next restart or restore.
func TestDoctorNamesWhatARestartOrRestoreWouldMiss(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	dir := t.TempDir()
	configure := func(id, setting string) string {
		file := filepath.Join(dir, id+".yaml")
		text := fmt.Sprintf("backup: {to: 'file://%s/store'}\n%s\n", dir, setting)
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return file
	}
	remove := func(pattern string) {
		files, _ := filepath.Glob(pattern)
		for _, file := range files {
			if err := os.RemoveAll(file); err != nil {
				t.Fatal(err)
			}
		}
	}
	c := proctest.Start(t, proctest.Options{TLS: true, NodeArgs: func(n *proctest.Node) []string {
		return []string{"--config", configure(n.ID, "")}
	}})
	run := func(args ...string) {
		proctest.Eventually(t, strings.Join(args, " "), func() error {
			if code, out := Snipctl(t, c.Nodes, append(args, "--certs-dir", c.CertsDir())...); code != 0 {
				return errors.New(out)
			}
			return nil
		})
	}
	run("backup", "verify")

	configure("n1", "rocksdb-option: [max_open_file=100]")
	configure("n2", "memory-limit: 4096")
	configure("n3", "shard: eu")
	remove(filepath.Join(dir, "store/data/*"))
	remove(filepath.Join(c.Nodes[0].Dir, "log/*.log"))
	wantFindings(t, c,
		`fail next start n1 .*max_open_file`,
		`fail next start n2 .*4096 bytes`,
		`fail next start n3 .*shard is now eu`,
		`fail backup files .*missing`,
		`fail data files n1 .*\.log`,
	)

	// After the operator has followed doctor's advice, the findings disappear.
	for _, n := range c.Nodes {
		configure(n.ID, "")
	}
	run("collection", "create", "notes")
	run("backup", "create")
	c.Nodes[0].Stop()
	remove(filepath.Join(c.Nodes[0].Dir, "*"))
	c.Nodes[0].Start()
	run("wait")
	wantFindings(t, c)
}

// In a user namespace without ids, all users look the same.
func TestANodeSaysThatItCannotTellUsersApart(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	if err := exec.Command("unshare", "--user", "true").Run(); err != nil {
		t.Skipf("no user namespace: %v", err)
	}
	sandboxed := filepath.Join(t.TempDir(), "snipdb")
	script := fmt.Sprintf("#!/bin/sh\nexec unshare --user '%s' \"$@\"\n", proctest.Binary(t, "snipdb"))
	if err := os.WriteFile(sandboxed, []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	c := proctest.Start(t, proctest.Options{Nodes: 1, NodeArgs: func(n *proctest.Node) []string {
		n.Binary = sandboxed
		return nil
	}})
	const warning = "all users of this machine are admitted"
	if log := c.Nodes[0].Log(); strings.Count(log, warning) != 1 {
		t.Errorf("the log is:\n%s", log)
	}
	if _, out := Snipctl(t, c.Nodes, "doctor"); !strings.Contains(out, warning) {
		t.Errorf("doctor says:\n%s", out)
	}
}
