package crashmatrix

import (
	"fmt"
	"os"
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

// powerCuts are the rows. Without a point, all nodes lose power at once, under load.
var powerCuts = []row{
	{point: failpoint.LogStoreUnsynced, within: 60, drive: leaderUnderLoad},
	{point: failpoint.LogStoreUnsynced, within: 60, drive: aloneUnderLoad},
	{point: failpoint.LogStoreAfter, within: 60, drive: leaderUnderLoad},
	{point: failpoint.CommitAfter, within: 60, drive: aloneUnderLoad},
	{point: failpoint.PublishAfterRename, within: 2, drive: leaderSnapshots},
	{point: failpoint.LogDeleteAfter, within: 2, drive: followerSnapshots},
	{point: failpoint.VoteAfter, drive: election},
	{point: failpoint.PublishAfterRename, drive: install},
	{point: failpoint.SwapBefore, drive: install},
	{point: failpoint.RestoreAfter, drive: install},
	{point: failpoint.LogDeleteAfter, drive: install},
	{drive: drive{name: "all-at-once", nodes: 3, args: wholeLog}, quick: true},
	{drive: drive{name: "all-at-once-with-snapshots", nodes: 3, args: smallLog}},
}

var powerTable = table{"power-cut", "SNIPDB_POWER_CUT", powerCuts}

func TestPowerCut(t *testing.T) {
	if testing.Short() {
		t.Skip("starts processes")
	}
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
