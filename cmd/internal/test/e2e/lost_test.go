package e2e

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
)

// removeData removes parts of the data directory of a stopped node.
func removeData(t *testing.T, n *proctest.Node, parts ...string) {
	t.Helper()
	for _, name := range parts {
		if err := os.RemoveAll(filepath.Join(n.Dir, name)); err != nil {
			t.Fatal(err)
		}
	}
}

// waitFounded waits until a node has recorded that its cluster is formed.
func waitFounded(t *testing.T, n *proctest.Node) {
	t.Helper()
	proctest.Eventually(t, n.ID+" has recorded the new cluster", func() error {
		raw, err := os.ReadFile(filepath.Join(n.Dir, "node/identity.json"))
		if err == nil && strings.Contains(string(raw), `"founder"`) {
			err = errNotYet
		}
		return err
	})
}

// A voter loses its state and log, but not its identity and votes. Together with a node that missed the
// last write it would be a majority, and that write would be lost. So it must not vote.
func TestVoterWithoutItsLogDoesNotVote(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := proctest.Start(t, proctest.Options{})
	for _, n := range c.Nodes {
		waitFounded(t, n)
	}
	damaged := c.Nodes[0]
	intact := c.Nodes[1]
	behind := c.Nodes[2]
	behind.Stop()
	c.Leader()
	written := put(damaged, "acknowledged", "by two of three")
	intact.WaitApplied(written.index)
	damaged.Kill()
	intact.Kill()
	removeData(t, damaged, "state", "log")
	damaged.Start()
	behind.Start()
	damaged.WaitLog("this node lost its log")
	if damaged.Role() == "leader" || behind.Role() == "leader" {
		t.Error("a node without the last acknowledged write leads")
	}
	intact.Start()
	c.WaitReady()
	for _, n := range c.Nodes {
		if err := readBack(n, written, "consistency=linearizable"); err != nil {
			t.Error(err)
		}
	}
}

// runRecover runs `snipdb recover` on a stopped node.
func runRecover(t *testing.T, n *proctest.Node, flags ...string) (out string) {
	t.Helper()
	out, err := runSnipdb(t, append([]string{"recover", "--data-dir", n.Dir}, flags...)...)
	if err != nil {
		t.Fatalf("recover: %v\n%s", err, out)
	}
	return out
}

// I5: the file with the node's votes is missing, but the log has entries.
func TestMissingVotesAreRefused(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	n := startSingle(t)
	written := put(n, "first", "first")
	n.Stop()

	removeData(t, n, "node/vote.db")
	wantText(t, refusedStart(t, n), "I5", "snipdb recover")
	out, err := runSnipdb(t, "inspect", "--data-dir", n.Dir)
	if err == nil {
		t.Error("inspect reports no problem")
	}
	wantText(t, out, "REFUSED", "I5")
	runRecover(t, n)
	n.Start()
	n.WaitReady()
	readAll(t, n, []document{written})
}

// onlySnapshot returns a stopped node of which only the snapshot is left, and a document in it.
func onlySnapshot(t *testing.T) (*proctest.Node, document) {
	t.Helper()
	n := startSingle(t)
	first := put(n, "first", "first")
	fill(t, []*proctest.Node{n}, "later", 200)
	waitTruncated(t, n, first.index)
	n.Stop()
	removeData(t, n, "state", "log")
	return n, first
}

// A node that has a snapshot but no log refuses to start: acknowledged writes may be missing. A failed
// start, which creates an empty log, must not hide that.
func TestSnapshotWithoutLogIsRefused(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	n, first := onlySnapshot(t)
	if err := os.MkdirAll(filepath.Join(n.Dir, "log"), 0o700); err != nil {
		t.Fatal(err)
	}
	taken, err := net.Listen("tcp", n.RaftAddr)
	if err != nil {
		t.Fatal(err)
	}
	wantText(t, refusedStart(t, n), "address already in use")
	if err := taken.Close(); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		wantText(t, refusedStart(t, n), "lost its log", "--join", "snipdb recover")
	}

	// There is no other node to join, so it is recovered with what the snapshot has.
	runRecover(t, n)
	n.Start()
	n.WaitReady()
	readAll(t, n, []document{first})
}

// A node is started once on an empty directory without --join, and forms its own cluster. Started with
// --join again, it must refuse to mix the two.
func TestNodeWithItsOwnClusterCannotJoin(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := proctest.Start(t, proctest.Options{})
	n := c.Nodes[2]
	n.Stop()
	n.Wipe()
	if err := os.MkdirAll(n.Dir, 0o700); err != nil {
		t.Fatal(err)
	}
	alone := proctest.Start(t, proctest.Options{Nodes: 1, NodeArgs: func(*proctest.Node) []string {
		return []string{"--data-dir", n.Dir, "--node-id", n.ID}
	}}).Nodes[0]
	put(alone, "alone", "x")
	alone.Stop()

	n.Start()
	if err := n.Wait(); err == nil {
		t.Error("the node ended without an error")
	}
	wantText(t, n.Log(), "this node belongs to cluster", "the join addresses to", "empty the data directory")
	n.Wipe() // as the error says
	n.Start()
	n.WaitReady()
	proctest.Eventually(t, n.ID+" is a member again", func() error {
		status, err := c.Nodes[0].Status()
		if err != nil {
			return err
		}
		for _, node := range status.Nodes {
			if node.ID == n.ID && node.Reachable && len(node.Errors) == 0 {
				return nil
			}
		}
		return errors.New("not in the status of " + c.Nodes[0].ID)
	})
}
