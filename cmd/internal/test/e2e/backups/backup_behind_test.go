package backups

import (
	"slices"
	"strings"
	"testing"
	"time"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// restartOutOfSpace restarts the node with the given id, with a threshold at which its disk counts as full. The node
// then accepts no more log entries. restartOutOfSpace returns once the node knows the leader.
func restartOutOfSpace(t *testing.T, c *proctest.Cluster, id string) *proctest.Node {
	t.Helper()
	n := c.Nodes[slices.IndexFunc(c.Nodes, func(n *proctest.Node) bool { return n.ID == id })]
	n.Stop()
	n.Start("--disk-low-bytes", "1000000GiB")
	proctest.Eventually(t, "the node follows the leader", func() error {
		self, err := n.Self()
		if err == nil && (self.Leader == "" || self.Leader == id) {
			return ErrNotYet
		}
		return err
	})
	return n
}

func TestBackupsLeaveANodeThatIsOutOfSpace(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	c, store := startWithShare(t, 3)
	full := restartOutOfSpace(t, c, store.WaitArchived(c, "first")[0].Node)
	store.WaitArchived(c, "second")

	last := Put(c.Leader(), "last", "acknowledged before the backups")
	bySnipctl := BackupTask(t, []*proctest.Node{full}, t.TempDir(), "create")
	byRequest := requestBackups(t, t.TempDir(), full)[0]
	for _, task := range []wire.BackupTask{bySnipctl, byRequest} {
		if task.Status != wire.BackupOK || task.Backups[0].Index < last.Index {
			t.Errorf("entry %d was acknowledged before %+v", last.Index, task)
		}
	}
	WantText(t, strings.Join(byRequest.Warnings, "\n"), full.ID+" is behind")
	WantText(t, strings.Join(byRequest.WarningCodes, ","), "node_behind")
}

func TestABackupOfShardsLeavesANodeThatIsOutOfSpace(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	c := proctest.Start(t, proctest.Options{Nodes: 1})
	c.AddShard("b", 1)
	voters := slices.Clone(c.Nodes)
	learner := c.AddNode("l1", "--learner")
	learner.Start()
	learner.WaitReady()
	restartOutOfSpace(t, c, learner.ID)
	putOwned(voters, 0, 20)
	store := t.TempDir()
	if task := requestBackups(t, store, voters[1])[0]; task.Status != wire.BackupOK {
		t.Fatalf("%+v", task)
	}
	want := AllDocuments(t, voters[0])
	for _, n := range c.Nodes {
		n.Kill()
	}
	sameDocuments(t, AllDocuments(t, restoreShards(t, store)[0]), want)
}

func TestABackupWithoutALeaderWarnsAndHasTheTimeOfItsState(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	c := proctest.Start(t, proctest.Options{})
	survivor := c.Followers()[0]
	before := time.Now()
	last := Put(c.Leader(), "last", "acknowledged before the outage")
	survivor.WaitApplied(last.Index)
	for _, n := range c.Others(survivor) {
		n.Kill()
	}
	proctest.Eventually(t, "the survivor stands for election", func() error {
		self, err := survivor.Self()
		if err == nil && self.Role != "candidate" {
			return ErrNotYet
		}
		return err
	})
	after := time.Now()
	task := BackupTask(t, []*proctest.Node{survivor}, t.TempDir(), "create")
	WantText(t, strings.Join(task.Warnings, "\n"), "no leader")
	WantText(t, strings.Join(task.WarningCodes, ","), "no_leader")
	if b := task.Backups[0]; b.Index < last.Index || b.Taken.Before(before) || b.Until.After(after) {
		t.Errorf("the state has entry %d, and is from between %v and %v: %+v", last.Index, before, after, b)
	}
}
