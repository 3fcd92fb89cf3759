package shards

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/status"
	"github.com/snipdb/snipdb/fsm/command"
)

// restartWithoutJoin restarts a node so that it finds the other shards only through its copy of the catalog. With
// move, it gets a new address.
func (n *node) restartWithoutJoin(move bool) {
	n.tb.Helper()
	must(n.tb, n.close(n.tb.Context()))
	n.join, n.staleAfter, n.pollInterval = nil, 500*time.Millisecond, 25*time.Millisecond
	if move {
		n.addr = ""
	}
	n.open()
}

// awaitStale waits until the node's status says, or no longer says, that its catalog is stale.
func (n *node) awaitStale(want bool) {
	n.tb.Helper()
	eventually(n.tb, fmt.Sprintf("%s has a stale catalog: %v", n.id, want), func() error {
		report, err := n.shards.Status(n.tb.Context(), func(context.Context) (*status.Status, error) {
			return &status.Status{Nodes: []status.NodeStatus{n.LocalStatus()}}, nil
		})
		must(n.tb, err)
		own := report.Nodes[0]
		if own.StaleCatalog != want || strings.Contains(fmt.Sprint(own.Errors), "is stale") != want {
			return fmt.Errorf("its status is %+v", own)
		}
		return nil
	})
}

// changeLimits changes something that the copies of the catalog carry, like the tokens.
func changeLimits(t *testing.T, first *node) {
	t.Helper()
	_, err := first.shards.client.proposeApplied(t.Context(), Default, &command.Command{Op: &command.Command_SetLimits{
		SetLimits: &command.SetLimits{RateLimits: []*command.RateLimit{
			{Scope: "collection", Name: "c", WritesPerSecond: 1000, Burst: 1000},
		}},
	}})
	must(t, err)
}

func (n *node) awaitChangedLimits() {
	n.tb.Helper()
	eventually(n.tb, n.id+" learns of the change", func() error {
		if len(n.shards.Limits()) == 0 {
			return errors.New("its copy is old")
		}
		return nil
	})
}

// The default shard comes back at another address, which no --join names.
func TestShardsLearnWhereTheDefaultShardHasMoved(t *testing.T) {
	t.Parallel()
	all := startNodes(t, Default, "b", "c")
	first, b, c := all[0], all[1], all[2]
	b.restartWithoutJoin(false)
	c.restartWithoutJoin(false)
	b.awaitStale(false)

	must(t, first.close(t.Context()))
	b.awaitStale(true)
	if age, _ := b.shards.catalog.age(0); age < b.staleAfter {
		t.Errorf("the metric says %v", age)
	}
	c.restartWithoutJoin(true) // so the default shard can't reach c either, and c must ask b
	c.awaitStale(true)

	first.addr = ""
	first.open()
	changeLimits(t, first)
	for _, n := range []*node{b, c} {
		n.awaitChangedLimits()
		n.awaitStale(false)
	}
}

// A node of the default shard that is cut off from its leader may not know of a revocation.
func TestANodeWithoutALeaderConfirmsNoCatalog(t *testing.T) {
	t.Parallel()
	all := startNodes(t, Default, "b")
	all[1].restartWithoutJoin(false)
	all[0].notReady.Store(&contract.ErrNoLeader)
	all[1].awaitStale(true)
	all[0].notReady.Store(nil)
	all[1].awaitStale(false)
}

// A replaced shard can't reach the default shard, but another shard can tell it. It remembers that after a restart.
func TestAReplacedShardLearnsItWithoutTheDefaultShard(t *testing.T) {
	t.Parallel()
	first := startNode(t, Default)
	all := []*node{first, startNode(t, "b", first), startNode(t, "c", first)}
	awaitBalanced(t, all)
	b, c := all[1], all[2]
	first.propose(put(first.idIn("b"), "kept", ""))
	must(t, b.close(t.Context()))
	successor := &shardIdentity{Name: "b", Cluster: "heir", Replaces: []string{b.state.ClusterID()}}
	must(t, first.shards.syncer.admitRecovered(t.Context(), successor, true))
	// Only c can reach the default shard, which never tells b where it has moved.
	must(t, first.close(t.Context()))
	first.addr, first.pollInterval = "", time.Hour
	first.open()
	// Only a node with a fresh copy gossips. With rare polls, the copy of c stays fresh even if the machine stalls.
	must(t, c.close(t.Context()))
	c.pollInterval = time.Hour
	c.open()
	eventually(t, "c knows the successor", func() error {
		if got := c.shards.Clusters()["b"]; got != "heir" {
			return errors.New(got)
		}
		return nil
	})
	b.join = nil
	b.open()
	if b.serves() {
		t.Error("it serves before it has asked the other shards")
	}
	checkExcluded(t, b)

	for _, n := range all {
		must(t, n.close(t.Context()))
	}
	b.open()
	if b.serves() {
		t.Error("it serves after a restart")
	}
}

// While the default shard is down, a restored copy of it rejects another shard. That must not outlast the copy.
func TestAShardReturnsToTheOriginalDefaultShard(t *testing.T) {
	t.Parallel()
	all := startNodes(t, Default, "b")
	first, b := all[0], all[1]
	first.propose(put(first.idIn("b"), "kept", ""))
	must(t, first.close(t.Context()))
	must(t, b.close(t.Context()))
	copied := restored(t, first, time.Now().Add(time.Hour).UnixMilli())
	b.join = []*node{copied}
	b.open()
	eventually(t, "the copy rejects the shard", func() error {
		if err := b.shards.catalog.excluded(); !strings.Contains(fmt.Sprint(err), "the cluster was restored") {
			return fmt.Errorf("the error is %v", err)
		}
		return nil
	})
	must(t, copied.close(t.Context()))
	first.open()
	eventually(t, "the shard serves again", b.shards.Ready)
}

// Other shards reach a node at the address in the catalog. A load balancer that trusts /readyz would get errors until
// the catalog has the new one.
func TestANodeAtANewAddressIsReadyOnceTheCatalogHasIt(t *testing.T) {
	t.Parallel()
	all := startNodes(t, Default, "b")
	moved := all[1]
	for _, n := range all {
		must(t, n.close(t.Context()))
		n.addr, n.pollInterval = "", time.Hour // only this test polls
	}
	for _, n := range all {
		n.open()
	}
	moved.shards.opened = time.Now().Add(-newAddressTimeout)
	if err := moved.shards.Ready(); err != nil {
		t.Fatalf("the wait must end, because the default shard may be down: %v", err)
	}
	moved.shards.opened = time.Now().Add(time.Hour) // however slow this machine is, the wait doesn't end again
	if err := moved.shards.Ready(); !errors.Is(err, contract.ErrNotReady) {
		t.Fatalf("before the catalog has its address: %v", err)
	}
	must(t, moved.shards.syncer.syncOnce(t.Context()))
	for _, n := range all {
		must(t, n.shards.Ready())
		for _, other := range all {
			if listed, _ := findMember(n.shards.catalog.current(), other.id); listed.GetRaftAddr() != other.addr {
				t.Errorf("%s knows %s at %s, not at %s", n.id, other.id, listed.GetRaftAddr(), other.addr)
			}
		}
	}
}
