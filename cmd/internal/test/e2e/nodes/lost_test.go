package nodes

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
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
			err = ErrNotYet
		}
		return err
	})
}

// A voter loses its state and log, but not its identity and votes. Together with a node that missed the
// last write it would be a majority, and that write would be lost. So it must not vote.
func TestVoterWithoutItsLogDoesNotVote(t *testing.T) {
	BuildPrograms(t)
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
	written := Put(damaged, "acknowledged", "by two of three")
	intact.WaitApplied(written.Index)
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
		if err := ReadBack(n, written, "consistency=linearizable"); err != nil {
			t.Error(err)
		}
	}
}

// I5: the file with the node's votes is missing, but the log has entries.
func TestMissingVotesAreRefused(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	n := StartSingle(t)
	written := Put(n, "first", "first")
	n.Stop()

	removeData(t, n, "node/vote.db")
	WantText(t, refusedStart(t, n), "I5", "snipdb recover")
	out, err := RunSnipdb(t, "inspect", "--data-dir", n.Dir)
	if err == nil {
		t.Error("inspect reports no problem")
	}
	WantText(t, out, "REFUSED", "I5")
	RunRecover(t, n)
	n.Start()
	n.WaitReady()
	ReadAll(t, n, []Document{written})
}

// onlySnapshot returns a stopped node of which only the snapshot is left, and a document in it.
func onlySnapshot(t *testing.T) (*proctest.Node, Document) {
	t.Helper()
	n := StartSingle(t)
	first := Put(n, "first", "first")
	Fill(t, []*proctest.Node{n}, "later", 200)
	WaitTruncated(t, n, first.Index)
	n.Stop()
	removeData(t, n, "state", "log")
	return n, first
}

// A node that has a snapshot but no log refuses to start: acknowledged writes may be missing. A failed
// start, which creates an empty log, must not hide that.
func TestSnapshotWithoutLogIsRefused(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	n, first := onlySnapshot(t)
	if err := os.MkdirAll(filepath.Join(n.Dir, "log"), 0o700); err != nil {
		t.Fatal(err)
	}
	taken, err := net.Listen("tcp", n.RaftAddr)
	if err != nil {
		t.Fatal(err)
	}
	WantText(t, refusedStart(t, n), "address already in use")
	if err := taken.Close(); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		WantText(t, refusedStart(t, n), "lost its log", "--join", "snipdb recover")
	}

	// There is no other node to join, so it is recovered with what the snapshot has.
	RunRecover(t, n)
	n.Start()
	n.WaitReady()
	ReadAll(t, n, []Document{first})
}

// A node is started once on an empty directory without --join, and forms its own cluster. Started with
// --join again, it must refuse to mix the two.
func TestNodeWithItsOwnClusterCannotJoin(t *testing.T) {
	BuildPrograms(t)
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
	Put(alone, "alone", "x")
	alone.Stop()

	n.Start()
	if err := n.Wait(); err == nil {
		t.Error("the node ended without an error")
	}
	WantText(t, n.Log(), "this node belongs to cluster", "the join addresses to", "empty the data directory")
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
