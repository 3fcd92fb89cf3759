package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/status"
)

// wantCopyStopped waits until a node has noticed that it is only a copy of a living cluster.
func wantCopyStopped(t *testing.T, n *testNode, original string) {
	t.Helper()
	wantReplaced(t, n, original)
	for _, text := range []string{"has a copy", "stop all nodes of cluster " + original, "run `snipdb recover`"} {
		if err := n.Ready(); !strings.Contains(err.Error(), text) {
			t.Errorf("its error doesn't contain %q: %v", text, err)
		}
	}
	if n.fencing.lineage().Replaces(original) {
		t.Errorf("it still claims to replace the cluster: %v", n.Identity().Lineage)
	}
}

// recorded waits until all running nodes know the addresses of all.
func (c *testCluster) recorded() {
	c.t.Helper()
	for _, n := range c.running() {
		waitFor(c.t, n.id+" knows all addresses", func() bool { return len(n.sm.Members()) == len(c.running()) })
	}
}

// One node has lost its disk and is restored from a backup, which makes it a new cluster, while the other two keep
// running. It may be started with or without --join.
func TestACopyDoesNotStopTheOriginal(t *testing.T) {
	for _, join := range [][]string{{"n1", "n2", "n3"}, nil} {
		t.Run(fmt.Sprint("join ", join), func(t *testing.T) {
			c := newTestCluster(t)
			c.three()
			c.recorded()
			c.write("d", "old")
			original, copied := c.leader().ClusterID(), c.follower()
			others := c.others(copied.id)
			copied.waitTitle(t, "old")
			c.stop(copied.id)
			c.write("d", "new")
			c.recover(copied.id)
			c.start(copied.id, 0, join...)
			wantCopyStopped(t, copied, original)
			copied.wantTitle(t, "old")

			// That holds after restarts.
			for _, id := range append(others, copied.id) {
				c.stop(id)
				c.start(id, 0, join...)
				if id != copied.id {
					eventually(t, id+" serves", func() error { return c.nodes[id].Ready() })
				}
			}
			wantCopyStopped(t, copied, original)
			c.write("d", "newer")
			for _, id := range others {
				eventually(t, id+" serves", func() error { return c.nodes[id].Ready() })
			}

			// The operator may decide for the copy, as its message says.
			for _, n := range c.running() {
				c.stop(n.id)
			}
			next := c.recover(copied.id)
			c.start(copied.id, 0, join...)
			eventually(t, "the copy serves", func() error { return copied.Ready() })
			for _, id := range others {
				c.start(id, 0, join...)
			}
			for _, id := range others {
				wantReplaced(t, c.nodes[id], next)
			}
			copied.wantTitle(t, "old")
			c.write("d", "copy")
		})
	}
}

var errCut = errors.New("the network is cut")

// cutDiscovery makes a node's identity requests fail while the returned switch is on.
func (c *testCluster) cutDiscovery(isCut func(from, to string) bool) (off *atomic.Bool) {
	off = new(atomic.Bool)
	c.parts = func(id string, p *Parts) {
		p.Discover = func(ctx context.Context, url string) (status.Identity, error) {
			if off.Load() && isCut(id, url[len("test://"):]) {
				return status.Identity{}, errCut
			}
			return c.discover(ctx, url)
		}
	}
	return off
}

// A node behind a partition is recovered, both sides accept writes, and the network heals.
func TestARecoveryBehindAPartitionStops(t *testing.T) {
	c := newTestCluster(t)
	off := c.cutDiscovery(func(from, to string) bool { return (from == "n3") != (to == "n3") })
	c.three()
	if n3 := c.nodes["n3"]; c.leader() == n3 {
		must(t, n3.TransferLeadership(t.Context(), ""))
	}
	c.write("d", "x")
	original, n3 := c.leader("n3").ClusterID(), c.nodes["n3"]
	off.Store(true)
	c.net.isolate("n3", true)
	c.stop("n3")
	c.recover("n3")
	c.startOfThree("n3")
	eventually(t, "it takes writes", func() error {
		_, err := n3.Propose(t.Context(), put("d", "there"))
		return err
	})
	c.write("d", "here")

	// A member that was restarted knows from the others that there was a leader all the time.
	off.Store(false)
	restarted := c.leader("n3").id
	c.stop(restarted)
	c.startOfThree(restarted)
	wantCopyStopped(t, n3, original)
	n3.wantTitle(t, "there")
	c.net.isolate("n3", false)
	for _, id := range []string{"n1", "n2"} {
		eventually(t, id+" serves", func() error { return c.nodes[id].Ready() })
	}
	_, err := c.leader("n3").Propose(t.Context(), put("d", "y"))
	must(t, err)
}

// A node without a leader doesn't know whether a new cluster has replaced its own. Until it does, it
// serves nothing.
func TestAMemberWithoutALeaderWaitsForTheDecision(t *testing.T) {
	c := newTestCluster(t)
	off := c.cutDiscovery(func(from, to string) bool { return from == "n3" })
	off.Store(true)
	c.three()
	c.write("d", "x")
	if n3 := c.nodes["n3"]; c.leader() == n3 {
		must(t, n3.TransferLeadership(t.Context(), ""))
	}
	n1, n3 := c.nodes["n1"], c.nodes["n3"]
	c.leader("n3")
	c.net.isolate("n3", true)
	c.stop("n3")
	copied := c.recover("n3")
	c.startOfThree("n3")
	// n2 will have no leader for a while. However long that takes here, it counts as an election.
	uptime := &c.nodes["n2"].fencing.uptime
	uptime.mu.Lock()
	uptime.gap = time.Hour
	uptime.mu.Unlock()
	c.stop("n1")
	c.net.isolate("n1", true)
	c.startOfThree("n1")
	n1.waitRefusal(t, "a recovery replaced cluster "+n1.ClusterID()+" with "+copied)
	if err := n1.readAt(t.Context(), contract.Local); !errors.Is(err, contract.ErrReplaced) {
		t.Errorf("a local read: %v", err)
	}
	c.net.isolate("n1", false)
	c.net.isolate("n3", true)
	eventually(t, "n1 serves again", func() error { return n1.Ready() })
	if n3.Ready() != nil {
		t.Errorf("n3: %v", n3.Ready())
	}
}

func TestLeaderUptime(t *testing.T) {
	now := leaderUptime{gap: time.Hour}
	if got := now.duration(); got != leaderless {
		t.Errorf("before the first leader: %v", got)
	}
	now.observe(0)
	if got := now.duration(); got <= 0 || got > time.Minute {
		t.Errorf("with a new leader: %v", got)
	}
	now.observe(3 * time.Hour)
	now.observe(time.Hour)
	now.observe(leaderless)
	if got := now.duration(); got < 3*time.Hour || got > 4*time.Hour {
		t.Errorf("another member has had a leader for 3h, this one says %v", got)
	}
	now.last = now.last.Add(-2 * time.Hour)
	if got := now.duration(); got != leaderless {
		t.Errorf("after a long time without a leader: %v", got)
	}
	now.observe(0)
	if got := now.duration(); got > time.Minute {
		t.Errorf("with a leader again: %v", got)
	}
}
