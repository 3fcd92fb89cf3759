package nodes

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
)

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

// refusedStart starts a node that must refuse to start, and returns its output.
func refusedStart(t *testing.T, n *proctest.Node) string {
	t.Helper()
	out, err := RunSnipdb(t, n.Args()...)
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
func oneByOne(n *proctest.Node, prefix string, count int) (written []Document) {
	for i := range count {
		written = append(written, Put(n, fmt.Sprintf("%s-%d", prefix, i), "x"))
	}
	return written
}

// aged returns a stopped node with its data, and a copy of its directory from before most of it was written.
// With truncated, the log begins after the copy ends.
func aged(t *testing.T, truncated bool) (n *proctest.Node, old string, written []Document) {
	t.Helper()
	n = StartSingle(t)
	first := Put(n, "first", "first")
	n.Stop()
	old = copyData(t, n)
	n.Start()
	n.WaitReady()
	if truncated {
		written = Fill(t, []*proctest.Node{n}, "later", 200)
		WaitTruncated(t, n, first.Index+5)
	} else {
		written = oneByOne(n, "later", 20)
	}
	n.Stop()
	return n, old, append(written, first)
}

// I1: the state is behind the newest snapshot, as after a crash between receiving
// a snapshot and restoring it. The node restores the snapshot and starts.
func TestStateBehindTheSnapshotIsRestored(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	n, old, written := aged(t, true)
	copyDir(t, filepath.Join(old, "state"), filepath.Join(n.Dir, "state"))
	n.Start()
	n.WaitReady()
	ReadAll(t, n, written)
}

// I2: the state ends before the log begins, and no snapshot covers the gap.
func TestGapBetweenStateAndLogIsRefused(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	n, old, _ := aged(t, true)
	copyDir(t, filepath.Join(old, "state"), filepath.Join(n.Dir, "state"))
	removeData(t, n, "snapshots")
	WantText(t, refusedStart(t, n), "I2")
}

// Invariant I6: a node's snapshot, or a part of it, was deleted. The node's state is intact, so the node takes a new
// snapshot when it starts.
func TestLostSnapshotIsReplaced(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	n, _, written := aged(t, true)
	for _, pattern := range []string{"snapshots", "snapshots/*/meta.json", "snapshots/*/db/*.sst"} {
		parts, _ := fs.Glob(os.DirFS(n.Dir), pattern)
		removeData(t, n, parts...)
		out, err := RunSnipdb(t, "inspect", "--data-dir", n.Dir)
		if err != nil {
			t.Errorf("inspect without %s: %v", pattern, err)
		}
		WantText(t, out, "would take a snapshot")
		n.Start()
		n.WaitReady()
		ReadAll(t, n, written)
		n.Stop()
		if left := n.Leftovers(); len(left) > 0 {
			t.Errorf("without %s, the start leaves %v", pattern, left)
		}
	}
}

// Files of the state are missing, and the node has no snapshot to restore them from. It must refuse to start.
func TestIncompleteStateIsRefusedWithAdvice(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	n, _, _ := aged(t, true)
	removeData(t, n, "snapshots")
	for _, pattern := range []string{"state/*/*.sst", "state/*/MANIFEST-*"} {
		parts, _ := fs.Glob(os.DirFS(n.Dir), pattern)
		removeData(t, n, parts...)
		out, _ := RunSnipdb(t, "inspect", "--data-dir", n.Dir)
		WantText(t, out, "restore a backup")
		WantText(t, refusedStart(t, n), "restore a backup")
	}
}

// I3: the state is ahead of the log and of every snapshot: the log was lost.
func TestStateAheadOfTheLogIsRefused(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	n, old, _ := aged(t, false)
	copyDir(t, filepath.Join(old, "log"), filepath.Join(n.Dir, "log"))
	WantText(t, refusedStart(t, n), "I3")
}

// I4: the state and the log have the same index, but with different terms.
func TestStateOfAnotherHistoryIsRefused(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	n := StartSingle(t)
	Put(n, "first", "first")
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
	WantText(t, refusedStart(t, n), "I4")
}

// A data directory belongs to one node of one cluster.
func TestDataOfAnotherNodeOrClusterIsRefused(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	n := StartSingle(t)
	other := StartSingle(t)
	Put(n, "mine", "mine")
	Put(other, "other", "other")
	n.Stop()
	other.Stop()

	out, err := RunSnipdb(t, append(n.Args(), "--node-id", "somebody")...)
	if err == nil {
		t.Errorf("a node with another id started:\n%s", out)
	}
	WantText(t, out, "belongs to node")

	copyDir(t, filepath.Join(other.Dir, "node"), filepath.Join(n.Dir, "node"))
	WantText(t, refusedStart(t, n), "cluster")
}
