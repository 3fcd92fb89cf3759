package cluster

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/status"
)

// A copy starts without --join at the address of a member, while the cluster is in use. The members don't notice it, so
// only its own questions can keep it from acknowledging a write.
func TestACopyAtAMembersAddressTakesNoWrite(t *testing.T) {
	c := newTestCluster(t)
	var copied atomic.Pointer[string]
	off := c.cutDiscovery(func(_, to string) bool { return to == *copied.Load() })
	c.three()
	c.recorded()
	n := c.follower()
	c.stop(n.id)
	c.write("d", "x")
	copied.Store(&n.id)
	off.Store(true)
	c.recover(n.id)
	c.start(n.id, 0)
	if _, err := n.Propose(t.Context(), put("d", "lost")); !errors.Is(err, contract.ErrReplaced) {
		t.Errorf("its first write: %v", err)
	}
}

// A copy at another address is a separate cluster, and contacts none of the old members.
func TestACopyElsewhereAsksNobody(t *testing.T) {
	c := newTestCluster(t)
	c.three()
	c.recorded()
	n := c.follower()
	c.stop(n.id)
	c.recover(n.id)
	id, err := openIdentity(n.dir, n.id)
	must(t, err)
	if got := id.record().FormerMembers; len(got) != 3 {
		t.Fatalf("it remembers the members %v", got)
	}
	g := &Group{identity: id, fencing: &fencingState{}, roster: &roster{
		self: contract.Member{ID: n.id, RaftAddr: "elsewhere:1", HTTPAddr: "test://elsewhere"},
	}}
	g.parts.Discover = func(_ context.Context, url string) (status.Identity, error) {
		t.Errorf("it asks %s", url)
		return status.Identity{}, errCut
	}
	g.askFormerMembers(t.Context())
}
