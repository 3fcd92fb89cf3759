package bootstrap

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/status"
)

// fakeNode is a new node that calls the others directly.
type fakeNode struct {
	id      string
	all     map[string]*Search
	cluster string
	runs    bool
}

func (n *fakeNode) ClusterID() string { return n.cluster }
func (n *fakeNode) Settled() bool     { return n.runs && n.cluster != "" }
func (n *fakeNode) StartRaft() error  { n.runs = true; return nil }
func (n *fakeNode) Pin(cluster string) error {
	n.cluster = cluster
	return nil
}
func (n *fakeNode) Identify(context.Context, string) (status.Identity, error) {
	return status.Identity{}, errors.New("nobody is there")
}
func (n *fakeNode) Join(context.Context, status.Identity) error { return errors.New("no member") }
func (n *fakeNode) SendClaim(_ context.Context, to Server, c *Claim) error {
	return n.all[to.ID].OnClaim(n.id, c)
}
func (n *fakeNode) Bootstrap(_ context.Context, cluster string, _ []Server) error {
	n.cluster, n.runs = cluster, true
	return nil
}

func newSearches(expect map[string]int) (map[string]*Search, []Server) {
	all := map[string]*Search{}
	var servers []Server
	for _, id := range []string{"n1", "n2", "n3"} {
		self := Server{ID: id, Addr: "at " + id}
		servers = append(servers, self)
		all[id] = New(&fakeNode{id: id, all: all},
			Options{Self: self, Expect: expect[id], Logger: slog.New(slog.DiscardHandler)})
	}
	return all, servers
}

func TestAClaimNeedsEveryInitialVoter(t *testing.T) {
	all, servers := newSearches(map[string]int{"n1": 3, "n2": 2, "n3": 3}) // n2 expects two nodes
	n1, n3 := all["n1"], all["n3"]
	if err := n1.claim(t.Context(), servers); err == nil {
		t.Fatal("a node with other flags agreed")
	}
	if n1.node.ClusterID() != "" {
		t.Error("the cluster was bootstrapped")
	}
	// The next attempt must repeat the claim, because others have agreed to it.
	first, _ := n1.agreement.current()
	if err := n1.claim(t.Context(), servers); err == nil {
		t.Fatal("a node with other flags agreed")
	}
	if agreed, _ := n3.agreement.current(); agreed != first || first == "" {
		t.Errorf("the first attempt claimed %s, the second %s", first, agreed)
	}
	// n3 has agreed to that claim, so it refuses others, and requests of another cluster.
	if err := n3.agreement.agree("n0", "other", time.Second); err == nil {
		t.Error("a node agreed to two claims")
	}
	if err := n3.AdmitCluster("other", true); err == nil || n3.AdmitCluster(first, true) != nil ||
		n3.node.ClusterID() != first {
		t.Errorf("another cluster was admitted (%v), or n3 belongs to %q", err, n3.node.ClusterID())
	}
}

func TestOnlyTheLowestIDMayClaim(t *testing.T) {
	all, servers := newSearches(map[string]int{"n1": 3, "n2": 3, "n3": 3})
	if err := all["n2"].claim(t.Context(), servers); err == nil {
		t.Error("the others agreed to a claim of n2")
	}
	if err := all["n1"].claim(t.Context(), servers); err != nil || all["n1"].node.ClusterID() == "" {
		t.Errorf("the claim of n1, after a failed one: %v", err)
	}
}
