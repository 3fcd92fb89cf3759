package nodes

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
)

// All nodes get new addresses. Then a copy of one node is started by mistake. Then that node is removed.
func TestMovedCopiedAndRemovedMembers(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	c := proctest.Start(t, proctest.Options{})
	written := Put(c.Nodes[0], "before", "x")
	for _, n := range c.Nodes {
		n.Stop()
	}
	c.Move()
	for _, n := range c.Nodes {
		n.Start()
	}
	c.WaitReady()
	for _, n := range c.Nodes {
		if err := ReadBack(n, written, "consistency=linearizable"); err != nil {
			t.Error(err)
		}
	}

	member := c.Nodes[2]
	member.Stop()
	other := c.AddNode("copy")
	if err := os.CopyFS(other.Dir, os.DirFS(member.Dir)); err != nil {
		t.Fatal(err)
	}
	other.ID = member.ID
	member.Start()
	member.WaitReady()
	other.Start()
	for _, n := range []*proctest.Node{member, other} {
		proctest.Eventually(t, n.ID+" reports both addresses", func() error {
			status, err := n.Status()
			if err != nil {
				return err
			}
			for _, node := range status.Nodes {
				text := strings.Join(node.Errors, "; ")
				if node.RaftAddr == n.RaftAddr && strings.Contains(text, member.RaftAddr) &&
					strings.Contains(text, other.RaftAddr) {
					return nil
				}
			}
			return ErrNotYet
		})
		WantText(t, n.Log(), "another node", member.RaftAddr, other.RaftAddr)
	}
	refused(t, other, "another node of the cluster has this node's id")
	other.Kill()

	c.Nodes[0].Must(http.StatusNoContent, http.MethodDelete, "/v1/cluster/members/"+member.ID, nil, nil)
	refused(t, member, "was removed from the cluster")
	if err := ReadBack(member, written, "consistency=local"); err != nil {
		t.Error(err)
	}
}

// refused waits until a node refuses writes and reads for this reason. (It still answers reads with
// consistency=local.)
func refused(t *testing.T, n *proctest.Node, why string) {
	t.Helper()
	for _, request := range []struct {
		method, path string
		body         any
	}{
		{http.MethodPut, Docs + "/lost", map[string]any{"content": "x"}},
		{http.MethodGet, Docs + "/before", nil},
	} {
		proctest.Eventually(t, request.method+" is refused", func() error {
			answer, err := n.Do(context.Background(), request.method, request.path, request.body)
			if err == nil &&
				(answer.Status != http.StatusServiceUnavailable || !strings.Contains(string(answer.Body), why)) {
				err = fmt.Errorf("%d %.400s", answer.Status, answer.Body)
			}
			return err
		})
	}
}

// The steps of the runbook. If the next node were stopped before the last one is a voter again, the cluster
// would lose its quorum for good.
func TestDisksAreReplacedOneByOne(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	c := proctest.Start(t, proctest.Options{})
	written := Fill(t, c.Nodes, "before", 20)
	for _, n := range c.Nodes {
		n.Stop()
		if err := os.Rename(n.Dir, n.Dir+".old"); err != nil {
			t.Fatal(err)
		}
		n.Start()
		if code, out := Snipctl(t, c.Nodes, "wait", "--timeout", "60s"); code != 0 {
			t.Fatalf("snipctl wait for %s: %d, %s", n.ID, code, out)
		}
		written = append(written, Fill(t, c.Nodes, "with-new-"+n.ID, 20)...)
	}
	for _, n := range c.Nodes {
		ReadAll(t, n, written)
	}
}
