package crashmatrix

import (
	"fmt"
	"net/http"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/storage/failpoint"
)

// When a process is killed, the kernel still writes its data to the disk. A power cut loses everything that
// was not synced (proctest.Disk). This test mounts file systems, so it needs root:
//
//	make power-cut                     every row; SEED=7 for the same moments again
//	make power-cut POINT=all-at-once   the rows whose names match the pattern

// diskBytes is the size of a node's file system, in a sparse file.
const diskBytes = 512 << 20

// diskOptions make ext4 write as late as possible: only after ten minutes, and not when a file replaces
// another, which it otherwise does for programs that forget to sync.
var diskOptions = []string{"noauto_da_alloc", "commit=600"}

// powerCuts are the rows. In the two named all-at-once, all nodes lose power together, under load.
var powerCuts = []row{
	{point: failpoint.LogStoreUnsynced, within: 60, drive: leaderUnderLoad},
	{point: failpoint.LogStoreUnsynced, within: 60, drive: aloneUnderLoad},
	{point: failpoint.LogStoreAfter, within: 60, drive: leaderUnderLoad},
	{point: failpoint.CommitAfter, within: 60, drive: aloneUnderLoad},
	{point: failpoint.PublishAfterRename, within: 2, drive: leaderSnapshots},
	{point: failpoint.LogDeleteAfter, within: 2, drive: followerSnapshots},
	{point: failpoint.RestSealed, within: 2, drive: leaderRests},
	{point: failpoint.RestSealed, within: 2, drive: aloneRests},
	{point: failpoint.PurgeLogFile, within: 2, drive: aloneRests},
	{point: failpoint.VoteAfter, drive: election},
	{point: failpoint.PublishAfterRename, drive: install},
	{point: failpoint.SwapBefore, drive: install},
	{point: failpoint.RestoreAfter, drive: install},
	{point: failpoint.LogDeleteAfter, drive: install},
	{drive: drive{name: "all-at-once", nodes: 3, args: wholeLog}, quick: true},
	{drive: drive{name: "all-at-once-with-snapshots", nodes: 3, args: smallLog}},
	{drive: removedShard, quick: true},
}

// removedShard is the row of cutRemovedShard.
var removedShard = drive{name: "removed-shard", nodes: 1}

var powerTable = table{"power-cut", "SNIPDB_POWER_CUT", powerCuts}

func TestPowerCut(t *testing.T) {
	if err := proctest.DisksWork(); err != nil && os.Getenv(powerTable.all) != "1" {
		t.Skip(err)
	}
	powerTable.runAll(t, cutPower)
}

// cutPower runs one row.
func cutPower(t *testing.T, s settings, r *result) {
	c := newCrash(t, s, r)
	defer c.keep(s)
	c.disks = map[string]*proctest.Disk{}
	if r.drive.name == removedShard.name {
		c.cutRemovedShard() // it has no load to verify
		return
	}
	if r.point == "" {
		c.cutAll()
	} else {
		dead := c.crash()
		c.cut(dead)
		c.examine(dead)
		c.restart(dead)
	}
	c.verify()
}

// cut cuts the power of a dead node.
func (c *crash) cut(n *proctest.Node) {
	c.t.Helper()
	c.disks[n.ID].Cut()
	c.result.cuts++
}

// cutAll cuts the power of all nodes at once.
func (c *crash) cutAll() {
	c.start()
	c.begin()
	c.load.WaitWrites(200)
	for _, n := range c.Nodes {
		n.Signal(syscall.SIGKILL)
	}
	for _, n := range c.Nodes {
		_ = n.Wait()
		c.result.kills++
		c.cut(n)
	}
	c.result.node = fmt.Sprint("all ", len(c.Nodes))
	for _, n := range c.Nodes[1:] {
		c.examine(n)
		n.Start()
	}
	c.examine(c.Nodes[0])
	c.restart(c.Nodes[0])
}

// cutRemovedShard cuts the power of a node that has just learned that its shard was removed. Only its copy of the
// catalog records that. If the copy were lost, the node would take writes that the cluster never sees.
func (c *crash) cutRemovedShard() {
	c.start()
	first := c.Nodes[0]
	removed := c.AddShard("b", 1)[0]
	// RocksDB has synced nothing yet. A node that has lost its whole state ignores its copy, and waits for the default
	// shard instead.
	c.disks[removed.ID].Sync()
	knowsOfRemoval := func() error {
		answer, err := removed.Do(c.t.Context(), http.MethodGet, "/readyz", nil)
		if err != nil {
			return err
		}
		if !strings.Contains(string(answer.Body), "shard b was removed") {
			return fmt.Errorf("/readyz responds with %d %s", answer.Status, answer.Body)
		}
		return nil
	}

	// The node is paused and not stopped, because a start syncs other files, and ext4 commits the rename with them.
	removed.Signal(syscall.SIGSTOP)
	proctest.Eventually(c.t, "shard b is removed", func() error { // that is refused while its leader still responds
		answer, err := first.Do(c.t.Context(), http.MethodDelete, "/v1/cluster/shards/b?force=true", nil)
		if err == nil && answer.Status != http.StatusNoContent {
			err = fmt.Errorf("%d %s", answer.Status, answer.Body)
		}
		return err
	})
	removed.Signal(syscall.SIGCONT)
	proctest.Eventually(c.t, removed.ID+" learns that its shard was removed", knowsOfRemoval)
	removed.Kill()
	c.result.kills++
	c.result.node = removed.ID
	c.cut(removed)

	first.Stop() // so that nobody can tell the node again
	removed.Start()
	proctest.Eventually(c.t, removed.ID+" responds", func() error {
		_, err := removed.Do(c.t.Context(), http.MethodGet, "/readyz", nil)
		return err
	})
	if err := knowsOfRemoval(); err != nil {
		c.violate("excluded", "%s has forgotten that its shard was removed: %v", removed.ID, err)
	}
}
