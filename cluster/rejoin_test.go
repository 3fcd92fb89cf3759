package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/status"
)

// A wiped voter may take part in Raft only when a majority knows that it has no vote. Otherwise a
// new leader might ask for it.
func TestAWipedVoterIsTakenInWhenItsVoteIsGone(t *testing.T) {
	c := newTestCluster(t)
	c.opts = func(_ string, o *nodeOptions) { // so that the leader stays leader while it is alone
		o.HeartbeatTimeout, o.ElectionTimeout = 15*time.Second, 15*time.Second
	}
	c.three()
	c.bootstrapped()
	leader := c.leader()
	loser, behind := c.nodes[c.others(leader.id)[0]], c.nodes[c.others(leader.id)[1]]
	c.stop(loser.id)
	c.loseData(loser.id)
	c.start(loser.id, 3, "nobody") // it answers, but doesn't ask to join
	s, _ := leader.replica.server(loser.id)
	eventually(t, "it answers as a new node",
		func() error { return leader.roster.mayReplace(t.Context(), s, loser.endpoint.Addr(), true) })
	c.net.isolate(behind.id, true)

	req := &announceRequest{Fresh: true, Member: loser.roster.ownRow()}
	first, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() {
		_, err := leader.membership.takeIn(first, req)
		done <- err
	}()
	eventually(t, "the leader begins to take the vote away", func() error {
		if s, _ := leader.replica.server(loser.id); s.Suffrage != raft.Nonvoter {
			return fmt.Errorf("it is %v", s)
		}
		return nil
	})
	second, cancelSecond := context.WithTimeout(t.Context(), time.Second)
	defer cancelSecond()
	if resp, err := leader.membership.takeIn(second, req); err == nil {
		t.Errorf("it joined, but a node that is cut off still counts its vote: %+v", resp)
	}
	cancel()
	if err := <-done; err == nil {
		t.Error("the first call was answered without a majority")
	}
	c.net.isolate(behind.id, false)
	eventually(t, "it joins", func() error {
		ctx, cancel := context.WithTimeout(t.Context(), announceTimeout)
		defer cancel()
		_, err := c.leader().membership.takeIn(ctx, req)
		return err
	})
}

func TestANodeThatLostAllButItsVotesIsANewNode(t *testing.T) {
	c := newTestCluster(t)
	keepVotes := func(id string) {
		c.stop(id)
		c.loseData(id)
		must(t, os.Remove(filepath.Join(c.nodes[id].dir, identityFile)))
	}
	c.start("n1", 0)
	c.start("n2", 0, "n1")
	c.voters("n1,n2", "")
	c.write("d", "x")
	c.bootstrapped()
	keepVotes("n2")
	c.start("n2", 0, "n1")
	c.allReady()
	c.voters("n1,n2", "")
	// Without --join, it bootstraps a cluster.
	keepVotes("n2")
	c.start("n2", 0)
	eventually(t, "n2 has a cluster of its own", func() error { return c.nodes["n2"].Ready() })
	if c.nodes["n2"].ClusterID() == c.nodes["n1"].ClusterID() {
		t.Error("it belongs to its old cluster")
	}
}

// The clients of a removed node must not think that there is an election. When an operator adds it
// again, it serves.
func TestARemovedNodeServesOnlyLocalReadsUntilItIsAddedAgain(t *testing.T) {
	c := newTestCluster(t)
	c.three()
	f := c.follower()
	m := f.roster.ownRow()
	c.remove(f.id)
	f.waitRefusal(t, "removed")
	if _, err := f.Propose(t.Context(), put("d", "x")); !errors.Is(err, contract.ErrRemoved) {
		t.Errorf("a write: %v", err)
	}
	for _, level := range []contract.Level{contract.Session, contract.Bounded, contract.Linearizable} {
		if err := f.readAt(t.Context(), level); !errors.Is(err, contract.ErrRemoved) {
			t.Errorf("a %s read: %v", level, err)
		}
	}
	if err := f.readAt(t.Context(), contract.Local); err != nil {
		t.Errorf("a local read: %v", err)
	}
	eventually(t, "it is added", func() error { return c.leader(f.id).AddMember(t.Context(), m) })
	c.voters("n1,n2,n3", "")
	c.allReady()
}

// One join address belongs to another cluster, and answers later than the others.
func TestASlowForeignJoinAddressIsNamed(t *testing.T) {
	c := newTestCluster(t)
	c.parts = func(id string, p *Parts) {
		if id != "n3" {
			return
		}
		p.Discover = func(ctx context.Context, url string) (status.Identity, error) {
			if url != "test://n4" {
				return c.discover(ctx, url)
			}
			select {
			case <-time.After(50 * time.Millisecond):
			case <-ctx.Done():
				return status.Identity{}, ctx.Err()
			}
			return c.discover(ctx, url)
		}
	}
	c.start("n4", 0)
	c.startOfThree("n1", "n2", "n3")
	c.allReady()
	c.stop("n3")
	n3 := c.start("n3", 3, "n1", "n2", "n4")
	eventually(t, "its status names n4", func() error {
		if got := strings.Join(n3.LocalStatus().Errors, "; "); !strings.Contains(got, "n4 at test://n4") {
			return errors.New(got)
		}
		return n3.Ready()
	})
}

// A node that lost its identity and its state learns its cluster from its log. Until then it can't
// know which join addresses are foreign.
func TestTheOnlyVoterStartsWithoutItsIdentity(t *testing.T) {
	c := newTestCluster(t)
	c.start("n1", 0)
	c.start("n2", 0, "n1")
	c.voters("n1,n2", "")
	c.write("d", "x")
	n1 := c.nodes["n1"]
	c.remove("n2")
	c.voters("n1", "")
	c.stop("n1")
	must(t, os.Remove(filepath.Join(n1.dir, identityFile)))
	n1.sm = newMachine()
	c.start("n1", 0, "n2")
	eventually(t, "it serves", func() error { return n1.Ready() })
	n1.wantTitle(t, "x")
}
