package e2e

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
)

// runSnipdb runs a snipdb command that ends by itself.
func runSnipdb(t *testing.T, arguments ...string) (string, error) {
	t.Helper()
	binary := proctest.Binary(t, "snipdb") // may take a while to build
	ctx, cancel := context.WithTimeout(context.Background(), proctest.Timeout)
	defer cancel()
	out, err := exec.CommandContext(ctx, binary, arguments...).CombinedOutput()
	if ctx.Err() != nil {
		t.Fatalf("snipdb %s did not end:\n%s", strings.Join(arguments, " "), out)
	}
	return string(out), err
}

// wantText checks that the output contains each of the texts.
func wantText(t *testing.T, out string, wants ...string) {
	t.Helper()
	for _, want := range wants {
		if !strings.Contains(out, want) {
			t.Errorf("there is no %q in:\n%s", want, out)
		}
	}
}

// copyDir replaces a directory by a copy of another.
func copyDir(t *testing.T, from, to string) {
	t.Helper()
	if err := os.RemoveAll(to); err != nil {
		t.Fatal(err)
	}
	if err := os.CopyFS(to, os.DirFS(from)); err != nil {
		t.Fatal(err)
	}
}

// startSingle starts a cluster of one node that takes snapshots often.
func startSingle(t *testing.T) *proctest.Node {
	t.Helper()
	return proctest.Start(t, proctest.Options{Nodes: 1, Args: smallLog}).Nodes[0]
}

// refusedStart starts a node that must refuse to start, and returns its output.
func refusedStart(t *testing.T, n *proctest.Node) string {
	t.Helper()
	out, err := runSnipdb(t, n.Args()...)
	if err == nil {
		t.Fatalf("the node ended without an error:\n%s", out)
	}
	return out
}

// copyData copies the data directory of a stopped node.
func copyData(t *testing.T, n *proctest.Node) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "copy")
	copyDir(t, n.Dir, dir)
	return dir
}

// oneByOne writes small documents, each in a log entry of its own.
func oneByOne(n *proctest.Node, prefix string, count int) (written []document) {
	for i := range count {
		written = append(written, put(n, fmt.Sprintf("%s-%d", prefix, i), "x"))
	}
	return written
}

// aged returns a stopped node with its data, and a copy of its directory from before most of it was written.
// With truncated, the log begins after the copy ends.
func aged(t *testing.T, truncated bool) (n *proctest.Node, old string, written []document) {
	t.Helper()
	n = startSingle(t)
	first := put(n, "first", "first")
	n.Stop()
	old = copyData(t, n)
	n.Start()
	n.WaitReady()
	if truncated {
		written = fill(t, []*proctest.Node{n}, "later", 200)
		waitTruncated(t, n, first.index+5)
	} else {
		written = oneByOne(n, "later", 20)
	}
	n.Stop()
	return n, old, append(written, first)
}

// I1: the state is behind the newest snapshot, as after a crash between receiving
// a snapshot and restoring it. The node restores the snapshot and starts.
func TestStateBehindTheSnapshotIsRestored(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	n, old, written := aged(t, true)
	copyDir(t, filepath.Join(old, "state"), filepath.Join(n.Dir, "state"))
	n.Start()
	n.WaitReady()
	readAll(t, n, written)
}

// I2: the state ends before the log begins, and no snapshot covers the gap.
func TestGapBetweenStateAndLogIsRefused(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	n, old, _ := aged(t, true)
	copyDir(t, filepath.Join(old, "state"), filepath.Join(n.Dir, "state"))
	removeData(t, n, "snapshots")
	wantText(t, refusedStart(t, n), "I2")
}

// Invariant I6: a node's snapshot, or a part of it, was deleted. The node's state is intact, so the node takes a new
// snapshot when it starts.
func TestLostSnapshotIsReplaced(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	n, _, written := aged(t, true)
	for _, pattern := range []string{"snapshots", "snapshots/*/meta.json", "snapshots/*/db/*.sst"} {
		parts, _ := fs.Glob(os.DirFS(n.Dir), pattern)
		removeData(t, n, parts...)
		out, err := runSnipdb(t, "inspect", "--data-dir", n.Dir)
		if err != nil {
			t.Errorf("inspect without %s: %v", pattern, err)
		}
		wantText(t, out, "would take a snapshot")
		n.Start()
		n.WaitReady()
		readAll(t, n, written)
		n.Stop()
		if left := n.Leftovers(); len(left) > 0 {
			t.Errorf("without %s, the start leaves %v", pattern, left)
		}
	}
}

// Files of the state are missing, and the node has no snapshot to restore them from. It must refuse to start.
func TestIncompleteStateIsRefusedWithAdvice(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	n, _, _ := aged(t, true)
	removeData(t, n, "snapshots")
	for _, pattern := range []string{"state/*/*.sst", "state/*/MANIFEST-*"} {
		parts, _ := fs.Glob(os.DirFS(n.Dir), pattern)
		removeData(t, n, parts...)
		out, _ := runSnipdb(t, "inspect", "--data-dir", n.Dir)
		wantText(t, out, "restore a backup")
		wantText(t, refusedStart(t, n), "restore a backup")
	}
}

// I3: the state is ahead of the log and of every snapshot: the log was lost.
func TestStateAheadOfTheLogIsRefused(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	n, old, _ := aged(t, false)
	copyDir(t, filepath.Join(old, "log"), filepath.Join(n.Dir, "log"))
	wantText(t, refusedStart(t, n), "I3")
}

// I4: the state and the log have the same index, but with different terms.
func TestStateOfAnotherHistoryIsRefused(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	n := startSingle(t)
	put(n, "first", "first")
	n.Stop()
	fork := copyData(t, n)

	// The first history: one more election, then writes.
	n.Start()
	n.WaitReady()
	oneByOne(n, "one", 20)
	n.Stop()
	one := copyData(t, n)

	// The second history starts from the same data: three more elections, then more writes.
	copyDir(t, fork, n.Dir)
	for range 2 {
		n.Start()
		n.WaitReady()
		n.Stop()
	}
	n.Start()
	n.WaitReady()
	oneByOne(n, "two", 40)
	n.Stop()

	copyDir(t, filepath.Join(one, "state"), filepath.Join(n.Dir, "state"))
	wantText(t, refusedStart(t, n), "I4")
}

// A data directory belongs to one node of one cluster.
func TestDataOfAnotherNodeOrClusterIsRefused(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	n := startSingle(t)
	other := startSingle(t)
	put(n, "mine", "mine")
	put(other, "other", "other")
	n.Stop()
	other.Stop()

	out, err := runSnipdb(t, append(n.Args(), "--node-id", "somebody")...)
	if err == nil {
		t.Errorf("a node with another id started:\n%s", out)
	}
	wantText(t, out, "belongs to node")

	copyDir(t, filepath.Join(other.Dir, "node"), filepath.Join(n.Dir, "node"))
	wantText(t, refusedStart(t, n), "cluster")
}
