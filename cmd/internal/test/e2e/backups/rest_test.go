package backups

import (
	"strings"
	"testing"
	"time"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/fsm/backup"
	"github.com/snipdb/snipdb/storage/failpoint"
)

// startResting starts a node that is at rest after half a second.
func startResting(t *testing.T, args ...string) *proctest.Cluster {
	BuildPrograms(t)
	t.Parallel()
	return proctest.Start(t, proctest.Options{
		Nodes: 1, Args: append(args, "--tick-interval", "400ms"), Tags: []string{"failpoints"},
		NodeEnv: func(*proctest.Node) []string {
			return []string{"SNIPDB_FAILPOINTS=" + string(failpoint.UpkeepInterval) + "=set(50000000)"}
		},
	})
}

// shrink makes a node shrink although it has little to free, and waits for its snapshot.
func shrink(t *testing.T, n *proctest.Node) {
	n.Arm(string(failpoint.RestWaste) + "=set(0)")
	n.WaitLog("the node is at rest")
	if strings.Contains(n.Log(), "snapshot failed") {
		t.Fatalf("the snapshot of %s has failed", n.ID)
	}
}

func logBounds(t *testing.T, n *proctest.Node) (first, last uint64) {
	t.Helper()
	self, err := n.Self()
	if err != nil {
		t.Fatal(err)
	}
	return self.FirstLogIndex, self.LastLogIndex
}

func TestARestLeavesNoGapInTheArchive(t *testing.T) {
	store, config := ScheduledBackups(t)
	c := startResting(t, "--config", config)
	n := c.Nodes[0]
	waitArchived(t, store, 1, time.Now())
	putOwned(c.Nodes, 0, 20)
	_, written := logBounds(t, n)
	shrink(t, n)
	if first, _ := logBounds(t, n); first <= written {
		t.Fatalf("the log begins at %d, and the writes ended at %d", first, written)
	}
	// The archive records a gap only with the segment after it.
	putOwned(c.Nodes, 20, 21)
	waitArchived(t, store, 1, time.Now())
	opened, err := backup.Open(t.Context(), "file://"+store, 0, time.Now)
	if err != nil {
		t.Fatal(err)
	}
	if repaired, err := opened.CheckGaps(t.Context(), StoredBackups(t, store)); len(repaired) != 0 || err != nil {
		t.Errorf("repaired gaps: %q, others: %v", repaired, err)
	}
}

// After one shard is recovered, the others search their logs for the transactions that it has lost.
func TestShardsAtRestKeepTheirTrailingLogs(t *testing.T) {
	c := startResting(t)
	nodes := append([]*proctest.Node{c.Nodes[0]}, c.AddShard("b", 1)...)
	putOwned(nodes, 0, 20)
	for _, n := range nodes {
		shrink(t, n)
		if first, _ := logBounds(t, n); first != 1 {
			t.Errorf("the log of %s begins at %d", n.ID, first)
		}
	}
}
