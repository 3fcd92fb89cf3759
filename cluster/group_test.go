package cluster

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/snipdb/snipdb/cluster/contract"
)

func TestSingleNodeIsReadyAtOnceAndComesBack(t *testing.T) {
	c := newTestCluster(t)
	n := c.start("n1", 0)
	c.allReady()
	res, err := n.Propose(t.Context(), put("d", "one"))
	if err != nil || res.GetIndex() == 0 {
		t.Fatalf("propose: %v, %v", res, err)
	}
	cluster := n.ClusterID()
	c.stop("n1")
	n = c.start("n1", 0)
	c.allReady()
	if n.ClusterID() != cluster || n.sm.title("d") != "one" {
		t.Errorf("after a restart: cluster %s, title %q; was %s, one", n.ClusterID(), n.sm.title("d"), cluster)
	}
}

func TestThreeNodesWithTheSameFlagsFormACluster(t *testing.T) {
	c := newTestCluster(t)
	c.three()
	leader := c.leader()
	for _, n := range c.running() {
		if n.ClusterID() != leader.ClusterID() || n.ClusterID() == "" {
			t.Errorf("node %s belongs to cluster %q, the leader to %q", n.id, n.ClusterID(), leader.ClusterID())
		}
		eventually(t, n.id+" knows all members", func() error {
			ms := n.Members()
			for _, m := range ms {
				if !m.Voter || m.HTTPAddr != "http://"+m.ID {
					return errors.New("a member is not complete: " + m.ID)
				}
			}
			if len(ms) != 3 {
				return fmt.Errorf("it knows %d members", len(ms))
			}
			return nil
		})
	}
	res := c.write("d", "one")
	for _, n := range c.running() {
		session := contract.Consistency{Level: contract.Session, MinIndex: res.GetIndex()}
		n.mustRead(t, session)
		n.wantTitle(t, "one")
	}
}

func TestCloseHandsTheLeadershipOver_Race(t *testing.T) {
	c := newTestCluster(t)
	c.three()
	old := c.leader()
	c.stop(old.id)
	c.leader()
	if _, err := old.Propose(t.Context(), put("d", "late")); !errors.Is(err, contract.ErrShutdown) {
		t.Errorf("a write on a closed node: %v", err)
	}
	if err := old.readAt(t.Context(), contract.Linearizable); !errors.Is(err, contract.ErrShutdown) {
		t.Errorf("a read on a closed node: %v", err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), waitLimit)
	defer cancel()
	if err := old.Close(ctx); err != nil {
		t.Errorf("second close: %v", err)
	}
}
