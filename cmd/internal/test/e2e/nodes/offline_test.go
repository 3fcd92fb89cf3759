package nodes

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/server/offline"
	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
)

// runInspect runs `snipdb inspect` on a stopped node.
func runInspect(t *testing.T, n *proctest.Node) offline.Report {
	t.Helper()
	out, err := RunSnipdb(t, "inspect", "--data-dir", n.Dir, "-o", "json", "--storage-options")
	if err != nil {
		t.Fatalf("inspect: %v\n%s", err, out)
	}
	var r offline.Report
	if err := json.Unmarshal([]byte(out), &r); err != nil {
		t.Fatalf("%v in\n%s", err, out)
	}
	return r
}

func TestInspect(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	n := StartSingle(t)
	written := Fill(t, []*proctest.Node{n}, "seen", 100)
	WaitTruncated(t, n, 1)
	// Opening the snapshots removes unfinished ones. On a running node that must not happen.
	unfinished := filepath.Join(n.Dir, "snapshots", "2-1000000-1700000000000.tmp")
	if err := os.Mkdir(unfinished, 0o700); err != nil {
		t.Fatal(err)
	}
	for _, command := range [][]string{{"inspect"}, {"recover", "--dry-run"}} {
		out, err := RunSnipdb(t, append(command, "--data-dir", n.Dir)...)
		if err == nil {
			t.Errorf("%s worked on a running node:\n%s", command[0], out)
		}
		WantText(t, out, "another snipdb process uses the data directory")
		if _, err := os.Stat(unfinished); err != nil {
			t.Fatalf("%s removed an unfinished snapshot of a running node: %v", command[0], err)
		}
	}
	n.Stop()
	r := runInspect(t, n)
	if r.NodeID != n.ID || r.ClusterID == "" || r.Snapshot == 0 || r.FirstLog < 2 ||
		r.LastLog < r.Applied || r.LastLogTerm == 0 || r.Violation != "" {
		t.Errorf("inspect reports %+v", r)
	}
	if len(r.Collections) != 1 || r.Collections[0].Name != "e2e" ||
		r.Collections[0].Documents != uint64(len(written)) {
		t.Errorf("collections are %+v", r.Collections)
	}
	if len(r.Members) != 1 || r.Members[0].ID != n.ID || len(r.Options) == 0 {
		t.Errorf("members are %+v, %d options", r.Members, len(r.Options))
	}
	// Inspecting changes nothing.
	n.Start()
	n.WaitReady()
	ReadAll(t, n, written)
	n.Stop()

	if err := os.RemoveAll(filepath.Join(n.Dir, "log")); err != nil {
		t.Fatal(err)
	}
	out, err := RunSnipdb(t, "inspect", "--data-dir", n.Dir)
	if err == nil {
		t.Errorf("inspect reports no problem without the log:\n%s", out)
	}
	WantText(t, out, "no Raft log")
}

// Two of three nodes are lost, and the third is recovered. Then the two come back with their data. They
// are a majority of the old cluster, but must not continue it.
func TestRecoverAfterTheMajorityIsLost(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	c := proctest.Start(t, proctest.Options{})
	written := Fill(t, c.Nodes, "kept", 50)
	last := written[0].Index
	for _, d := range written {
		last = max(last, d.Index)
	}
	survivor := c.Followers()[0]
	lost := c.Others(survivor)
	survivor.WaitApplied(last)
	survivor.Kill()
	if out, err := RunSnipdb(t, "recover", "--data-dir", survivor.Dir); err == nil {
		t.Errorf("recover worked while the cluster is alive:\n%s", out)
	} else {
		WantText(t, out, "the cluster of this node is alive")
	}
	for _, n := range lost {
		n.Kill()
	}

	before := runInspect(t, survivor)
	WantText(t, RunRecover(t, survivor, "--dry-run"), "dry run: nothing was changed")
	if after := runInspect(t, survivor); after.Inspection != before.Inspection {
		t.Errorf("the dry run changed %+v to %+v", before.Inspection, after.Inspection)
	}
	RunRecover(t, survivor)
	survivor.Start()
	survivor.WaitReady()
	ReadAll(t, survivor, written)
	written = append(written, Put(survivor, "after-the-recovery", "x"))

	for _, n := range lost {
		n.Start()
	}
	for _, n := range lost {
		proctest.Eventually(t, n.ID+" reports that its cluster was replaced", func() error {
			answer, err := n.Do(t.Context(), http.MethodGet, "/readyz", nil)
			if err == nil && !strings.Contains(string(answer.Body), "a recovery replaced cluster "+before.ClusterID) {
				err = errors.New(string(answer.Body))
			}
			return err
		})
		n.Must(http.StatusServiceUnavailable, http.MethodPut, Docs+"/forked", map[string]any{}, nil)
		n.Must(http.StatusServiceUnavailable, http.MethodGet, Docs+"/after-the-recovery?consistency=local", nil, nil)
	}
	for _, command := range []string{"status", "doctor", "check consistency"} {
		code, out := Snipctl(t, c.Nodes, strings.Fields(command)...)
		if code != 1 || !strings.Contains(out, "belongs to "+before.ClusterID) {
			t.Errorf("snipctl %s: exit code %d\n%s", command, code, out)
		}
	}
	survivor.Kill()
	survivor.Start()
	survivor.WaitReady()
	ReadAll(t, survivor, written)

	// With empty directories they join the new cluster, with the same command lines.
	for _, n := range lost {
		n.Kill()
		n.Wipe()
		n.Start()
	}
	c.WaitReady()
	for _, n := range c.Nodes {
		ReadAll(t, n, written)
	}
}

// freeBasePort returns a port p so that p to p+2 and p-1000 to p-998 are free.
func freeBasePort(t *testing.T) int {
	t.Helper()
	for base := 21001; base < 30000; base += 10 {
		free := true
		for i := range 3 {
			for _, port := range []int{base + i, base - 1000 + i} {
				l, err := net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(port)))
				if err != nil {
					free = false
					continue
				}
				_ = l.Close()
			}
		}
		if free {
			return base
		}
	}
	t.Fatal("there are no free ports")
	return 0
}

// deploy/run.sh is what `make run` runs. The second run uses the data of the first, without the model.
func TestMakeRunTwice(t *testing.T) {
	BuildPrograms(t)
	bin := Programs(t)
	folder := t.TempDir()
	port := freeBasePort(t)
	model := NewModelServerAt(t, fmt.Sprintf("127.0.0.1:%d", port+89)).ForMakeRun()
	for run, want := range [][]string{
		{"Importing the documentation", "Searching by meaning", "Waiting for the model"},
		{"is there already"},
	} {
		cmd := exec.Command("../../../../../deploy/run.sh", folder)
		cmd.Env = append(os.Environ(), "RUN_ONCE=1", "BIN="+bin, fmt.Sprintf("BASE_PORT=%d", port), model)
		if run == 1 {
			cmd.Env = append(cmd.Env, "EMBEDDER=none")
		}
		start := time.Now()
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("run %d: %v\n%s", run+1, err, out)
		}
		t.Logf("run %d took %v", run+1, time.Since(start).Round(100*time.Millisecond))
		WantText(t, string(out), want...)
		WantText(t, string(out), "linearizable", "leader", "ended with status 0", "Package sort provides primitives",
			"A WaitGroup is a counting semaphore", "safe for concurrent use", "encoding/xml")
		if strings.Count(string(out), "ended with status 0") != 3 {
			t.Errorf("not all three nodes ended cleanly:\n%s", out)
		}
	}

	// The user deletes the sample data, and creates a token. The script's snipctl does that at the end of a run.
	wrapped := t.TempDir()
	script := fmt.Sprintf(`#!/bin/sh
[ "$3" != status ] || [ -z "$FINALLY" ] || exec %[1]s/snipctl "$1" "$2" $FINALLY
exec %[1]s/snipctl "$@"
`, bin)
	if err := os.WriteFile(filepath.Join(wrapped, "snipctl"), []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(filepath.Join(bin, "snipdb"), filepath.Join(wrapped, "snipdb")); err != nil {
		t.Fatal(err)
	}
	// Another program has taken a port meanwhile, so all nodes get new addresses.
	taken, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port))
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	port = freeBasePort(t)
	for _, run := range []struct{ finally, want string }{
		{"collection delete godoc --yes", "Searching on each node"},
		{"token create --role admin", "is there already"},
		{"", "They need a token"},
	} {
		cmd := exec.Command("../../../../../deploy/run.sh", folder)
		cmd.Env = append(os.Environ(), "RUN_ONCE=1", "EMBEDDER=none", "BIN="+wrapped, fmt.Sprintf("BASE_PORT=%d", port),
			"FINALLY="+run.finally)
		if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), run.want) {
			t.Fatalf("the run before %q: %v\n%s", run.finally, err, out)
		}
	}
}
