package cluster

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cluster/contract"
)

// A node was once started without --join, and bootstrapped a cluster of its own. Now it is started with
// the flags of the others.
func TestTheOnlyVoterOfAForeignClusterDoesNotStart(t *testing.T) {
	c := newTestCluster(t)
	c.start("n1", 0)
	c.start("n3", 0)
	c.allReady()
	for _, bootstrapped := range []bool{false, true} {
		if bootstrapped {
			c.start("n3", 0)
			c.allReady()
			c.bootstrapped()
		}
		c.stop("n3")
		_, err := c.open("n3", 3, "n1", "n2", "n3")
		for _, want := range []string{
			"this node belongs to cluster " + c.nodes["n3"].ClusterID(),
			"the join addresses to " + c.nodes["n1"].ClusterID(), "n1 at test://n1", "empty the data directory",
		} {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("bootstrap finished %v: the error doesn't contain %q: %v", bootstrapped, want, err)
			}
		}
	}
}

// The others may start later. From then on, it no longer serves as its own cluster.
func TestTheOnlyVoterOfAForeignClusterStopsServing(t *testing.T) {
	c := newTestCluster(t)
	c.start("n1", 0)
	c.write("d", "theirs")
	c.stop("n1")
	c.start("n3", 0)
	c.write("d", "alone")
	c.stop("n3")
	n3 := c.start("n3", 3, "n1", "n2", "n3") // no other node runs
	c.allReady()
	n1 := c.start("n1", 0)
	n3.waitRefusal(t, contract.ErrForeign.Error())
	if _, err := n3.Propose(t.Context(), put("d", "lost")); !errors.Is(err, contract.ErrForeign) ||
		contract.Outcome(err) != contract.OutcomeNotApplied {
		t.Errorf("a write: %v", err)
	}
	if _, err := n3.ReadIndex(t.Context(), linearizable); !errors.Is(err, contract.ErrForeign) {
		t.Errorf("a linearizable read: %v", err)
	}
	if err := n3.readAt(t.Context(), contract.Local); err != nil {
		t.Errorf("a local read: %v", err)
	}
	got := strings.Join(n3.LocalStatus().Errors, "; ")
	if !strings.Contains(got, "the join addresses to "+n1.ClusterID()) {
		t.Errorf("its status says %q", got)
	}
	if _, err := n1.Propose(t.Context(), put("d", "still theirs")); err != nil {
		t.Errorf("the other cluster: %v", err)
	}
	// Its data can be read when it is started without --join.
	c.stop("n3")
	c.start("n3", 0)
	eventually(t, "n3 serves", func() error { return n3.Ready() })
	n3.wantTitle(t, "alone")
}

// A join address belongs to another cluster. A node with a leader goes on, one without ends.
func TestANodeWithALeaderIgnoresAForeignJoinAddress(t *testing.T) {
	c := newTestCluster(t)
	ended := make(chan error, 1)
	c.opts = func(id string, o *nodeOptions) {
		if id == "n3" {
			o.Fatal = func(err error) { ended <- err }
		}
	}
	c.three()
	c.start("n4", 0)
	c.allReady()
	c.stop("n3")
	n3 := c.start("n3", 3, "n4")
	eventually(t, "its status names n4", func() error {
		if got := strings.Join(n3.LocalStatus().Errors, "; "); !strings.Contains(got, "n4 at test://n4") {
			return errors.New(got)
		}
		return n3.Ready()
	})
	c.write("d", "x")
	c.stop("n1")
	c.stop("n2")
	c.stop("n3")
	select {
	case err := <-ended:
		t.Fatalf("it ended although it had a leader: %v", err)
	default:
	}
	c.start("n3", 3, "n4")
	eventually(t, "it ends", func() error {
		select {
		case err := <-ended:
			if !strings.Contains(err.Error(), "the join addresses to "+c.nodes["n4"].ClusterID()) {
				t.Errorf("it says %v", err)
			}
			return nil
		default:
			return errors.New("not yet")
		}
	})
}

func TestReadyNamesJoinAddressesThatDoNotAnswer(t *testing.T) {
	c := newTestCluster(t)
	n := c.start("n1", 3, "n1", "n2", "n3")
	n.waitRefusal(t, "test://n2 does not answer; test://n3 does not answer")
}

// A member was started with an empty directory and without --join.
func TestAMemberWithAClusterOfItsOwnIsNoticed(t *testing.T) {
	for _, join := range [][]string{{"n1", "n2", "n3"}, nil} {
		t.Run(fmt.Sprint("join ", join), func(t *testing.T) {
			c := newTestCluster(t)
			c.three()
			c.recorded()
			lost := c.follower().id
			c.stop(lost)
			c.wipe(lost)
			c.start(lost, 0)
			for _, id := range c.others(lost) {
				c.stop(id)
				n := c.start(id, 0, join...)
				eventually(t, id+" counts it", func() error {
					text := strings.Join(n.LocalStatus().Errors, "; ")
					if got := n.joinWatch.strays.Load(); got != 1 || !strings.Contains(text, lost+" at ") {
						return fmt.Errorf("%d: %s", got, text)
					}
					return n.Ready()
				})
			}
		})
	}
}

// The recovered node has the only current data, so an old member must not advise to move its directory away.
func TestAnOldMemberDoesNotTakeTheRecoveredNodeForAStray(t *testing.T) {
	c := newTestCluster(t)
	c.three()
	c.recorded()
	for _, n := range c.running() {
		c.stop(n.id)
	}
	c.recover("n1")
	c.startOfThree("n1")
	old := c.start("n3", 3, "n1", "n2", "n3")
	eventually(t, "it has asked the recovered node", func() error {
		if old.fencing.challenged() == nil || old.fencing.joinVerdict.Load() == nil {
			return errors.New("not yet")
		}
		return nil
	})
	if text := strings.Join(old.LocalStatus().Errors, "; "); strings.Contains(text, "n1 at ") {
		t.Errorf("its status says: %s", text)
	}
}
