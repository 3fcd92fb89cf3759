package cluster

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// newShortLogCluster returns a cluster whose snapshots leave one entry in the log. n2 gets no vote by itself.
func newShortLogCluster(t *testing.T) *testCluster {
	c := newTestCluster(t)
	c.opts = func(_ string, o *nodeOptions) {
		o.TrailingBytes = 1
		o.PromoteAfter = time.Hour
		o.TickInterval = time.Hour
		o.tuning.upkeepInterval = 20 * time.Millisecond
	}
	return c
}

// truncate removes all present entries from a leader's log.
func (c *testCluster) truncate(n *testNode) {
	c.t.Helper()
	c.write("filler", "1")
	c.write("filler", "2")
	_, err := n.Snapshot(c.t.Context())
	must(c.t, err)
}

func (n *testNode) loseSnapshots(t *testing.T) {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(n.dir, "snapshots", "*"))
	must(t, err)
	for _, path := range paths {
		must(t, os.RemoveAll(path))
	}
}

func TestAStartReplacesALostSnapshotWithTheSameMembers(t *testing.T) {
	for _, source := range []string{"record", "log"} {
		t.Run(source, func(t *testing.T) {
			c := newShortLogCluster(t)
			n := c.start("n1", 0)
			c.truncate(n)
			c.start("n2", 0, "n1")
			c.write("d", "x")
			c.nodes["n2"].waitTitle(t, "x")
			if source == "record" {
				c.truncate(n)
			}
			want := n.replica.servers()
			for _, id := range []string{"n2", "n1"} {
				c.stop(id)
				c.nodes[id].loseSnapshots(t)
			}
			if got := c.start("n1", 0).replica.servers(); !slices.Equal(got, want) {
				t.Errorf("the members are %v, want %v", got, want)
			}
			c.start("n2", 0)
			c.write("d", "y")
			c.nodes["n2"].waitTitle(t, "y")
		})
	}
}

// An earlier release has left no record of the configuration.
func TestALostSnapshotWithoutARecord(t *testing.T) {
	c := newShortLogCluster(t)
	n := c.start("n1", 0)
	lose := func(members int) {
		waitFor(t, "the addresses are recorded", func() bool { return len(n.sm.Members()) == members })
		// After it has sent a snapshot, a leader holds its log, including the configuration entry. A restart ends the
		// hold.
		c.stop("n2")
		c.stop("n1")
		c.start("n1", 0)
		c.truncate(n)
		c.stop("n1")
		n.loseSnapshots(t)
		must(t, os.Remove(filepath.Join(n.dir, configurationFile)))
	}
	lose(1)
	c.start("n1", 0)
	c.write("d", "x")

	c.start("n2", 0, "n1")
	lose(2)
	_, err := c.open("n1", 0)
	if !errors.Is(err, errUnknownVoters) || !strings.Contains(err.Error(), "snipdb recover") {
		t.Fatalf("with another member, whose vote is unknown: %v", err)
	}
	c.recover("n1")
	n.loseSnapshots(t) // now the log is empty too
	c.start("n1", 0)
	c.allReady()
	n.wantTitle(t, "x")
}

func TestAnIdleLeaderReplacesALostSnapshotForANewNode(t *testing.T) {
	c := newShortLogCluster(t)
	n := c.start("n1", 0)
	c.write("d", "x")
	c.truncate(n)
	n.loseSnapshots(t)
	c.start("n2", 0, "n1").waitTitle(t, "x")
}

// Nothing is committed until the follower has received a snapshot, but Raft takes no snapshot until something is
// committed.
func TestALostSnapshotIsReplacedWithoutAQuorum(t *testing.T) {
	c := newShortLogCluster(t)
	c.three()
	c.bootstrapped()
	behind := c.follower()
	c.stop(behind.id)
	c.write("d", "x")
	n := c.leader()
	c.truncate(n)
	c.write("d", "y")
	c.stop(c.others(n.id)[0])
	c.stop(n.id)
	c.startOfThree(n.id)
	n.loseSnapshots(t)
	c.startOfThree(behind.id)
	c.write("d", "z")
	behind.waitTitle(t, "z")
}
