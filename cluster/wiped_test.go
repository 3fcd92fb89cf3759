package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/status"
)

// loseData removes a stopped node's log, snapshots and state, but not its identity and votes.
func (c *testCluster) loseData(id string) {
	c.t.Helper()
	tn := c.nodes[id]
	for _, name := range []string{"log", "snapshots"} {
		must(c.t, os.RemoveAll(filepath.Join(tn.dir, name)))
	}
	tn.sm = newMachine()
}

// bootstrapped waits until all nodes have finished bootstrapping the cluster. Before that, a node may have no
// Raft state.
func (c *testCluster) bootstrapped() {
	c.t.Helper()
	for _, n := range c.running() {
		waitFor(c.t, n.id+" has finished bootstrapping the cluster",
			func() bool { return !n.identity.record().Bootstrapping })
	}
}

// The voter acknowledged an entry that it no longer has. It must not help to elect a leader without
// that entry.
func TestAVoterThatLostItsDataHasNoVote(t *testing.T) {
	c := newTestCluster(t)
	c.three()
	leader := c.leader()
	c.bootstrapped()
	loser, behind := c.nodes[c.others(leader.id)[0]], c.nodes[c.others(leader.id)[1]]
	c.stop(behind.id)
	c.write("d", "acknowledged")
	c.stop(leader.id)
	c.stop(loser.id)
	c.loseData(loser.id)
	c.startOfThree(loser.id)
	c.startOfThree(behind.id)
	if loser.replica.raft.Load() != nil {
		t.Fatal("it takes part in elections")
	}
	if err := loser.Ready(); !errors.Is(err, contract.ErrNotReady) {
		t.Errorf("it is ready: %v", err)
	}
	c.startOfThree(leader.id)
	c.voters("n1,n2,n3", "")
	c.allReady()
	for _, n := range c.running() {
		if _, err := n.ReadIndex(t.Context(), linearizable); err != nil || n.sm.title("d") != "acknowledged" {
			t.Errorf("%s: %v, %q", n.id, err, n.sm.title("d"))
		}
	}
}

// Its snapshot lacks what it acknowledged later.
func TestAVoterThatLostItsLogButNotItsSnapshotHasNoVote(t *testing.T) {
	c := newTestCluster(t)
	c.three()
	c.bootstrapped()
	loser := c.follower()
	c.write("d", "in the snapshot")
	eventually(t, "it has a snapshot", func() error {
		_, err := loser.Snapshot(t.Context())
		return err
	})
	c.write("d", "acknowledged")
	stopped := c.running()
	for _, n := range stopped {
		c.stop(n.id)
	}
	must(t, os.RemoveAll(filepath.Join(loser.dir, "log")))
	loser.sm = newMachine()
	must(t, NoteLostLog(loser.dir, loser.id))
	for start := range 2 { // the second start finds the log that the first one made
		c.startOfThree(loser.id)
		if loser.replica.raft.Load() != nil {
			t.Fatalf("start %d: it takes part in elections", start)
		}
		c.stop(loser.id)
	}
	for _, n := range stopped {
		c.startOfThree(n.id)
	}
	c.voters("n1,n2,n3", "")
	c.allReady()
	if loser.identity.record().LogLost {
		t.Error("it still records that its log was lost")
	}
	loser.waitTitle(t, "acknowledged")
}

// It can't know whether its cluster still exists elsewhere.
func TestASingleNodeThatLostItsDataBootstrapsNoNewCluster(t *testing.T) {
	c := newTestCluster(t)
	n := c.start("n1", 0)
	c.write("d", "x")
	c.bootstrapped()
	c.stop("n1")
	c.loseData("n1")
	if _, err := c.open("n1", 0); err == nil || !strings.Contains(err.Error(), "has no Raft state") {
		t.Errorf("it started: %v", err)
	}
	o := RecoverOptions{NodeID: "n1", DataDir: n.dir}
	if err := Recover(o, c.partsOf(n)); err == nil || !strings.Contains(err.Error(), "nothing to recover from") {
		t.Errorf("recovering without data: %v", err)
	}
}

func TestLostVotesAreRefused(t *testing.T) {
	c := newTestCluster(t)
	n := c.start("n1", 0)
	c.write("d", "x")
	c.stop("n1")
	must(t, os.Remove(filepath.Join(n.dir, votesFile)))
	if _, err := c.open("n1", 0); err == nil || !strings.Contains(err.Error(), "I5 violated") ||
		!strings.Contains(err.Error(), advice) {
		t.Fatalf("without its votes: %v", err)
	}
	p := c.partsOf(n)
	applied, term := p.StateMachine.Applied()
	seen, err := Inspect(n.dir, applied, term, nil, p.Snapshots, p.Log)
	if err = errors.Join(err, p.Log.Close()); err != nil || !strings.Contains(seen.Violation, "I5") {
		t.Errorf("inspect: %v, %q", err, seen.Violation)
	}
	o := RecoverOptions{NodeID: "n1", DataDir: n.dir}
	must(t, Recover(o, c.partsOf(n)))
	c.start("n1", 0)
	c.allReady()
	c.write("d", "y")
}

func TestInvalidAddressesAreRefused(t *testing.T) {
	for _, addr := range []string{"", "bad", "127.0.0.1", "127.0.0.1:", ":7001", "0.0.0.0:7001",
		"[::]:7001", "host:0", "host:70000", "host:raft"} {
		if checkAddress(addr) == nil {
			t.Errorf("%q was accepted", addr)
		}
	}
	for _, addr := range []string{"127.0.0.1:7001", "[::1]:7001", "n1.example:7001"} {
		if err := checkAddress(addr); err != nil {
			t.Errorf("%q: %v", addr, err)
		}
	}
}

// Two nodes wait for each other, and each shows what the other waits for. If they also repeated
// what the other shows, the texts would grow forever.
func TestNodesThatWaitForEachOtherDoNotQuoteEachOther(t *testing.T) {
	c := newTestCluster(t)
	c.start("n1", 0)
	c.start("n2", 0, "n1")
	c.voters("n1,n2", "")
	c.bootstrapped()
	for _, id := range []string{"n1", "n2"} {
		c.stop(id)
		c.loseData(id)
	}
	var looks atomic.Int64
	c.parts = func(_ string, p *Parts) {
		p.Discover = func(ctx context.Context, url string) (status.Identity, error) {
			looks.Add(1)
			return c.discover(ctx, url)
		}
	}
	c.start("n1", 0, "n2")
	c.start("n2", 0, "n1")
	eventually(t, "they have asked each other often", func() error {
		if n := looks.Load(); n < 16 {
			return fmt.Errorf("%d times", n)
		}
		return nil
	})
	for _, n := range c.running() {
		text := n.Ready().Error()
		if strings.Count(text, "joining") != 2 || !strings.Contains(text, "is not ready") || len(text) > 500 {
			t.Errorf("%s says, in %d bytes: %.1000s", n.id, len(text), text)
		}
	}
}

// impostor starts a node with the id of another one and an address of its own.
func (c *testCluster) impostor(id, dir string, join ...string) *testNode {
	c.t.Helper()
	tn, err := c.openImpostor(id, dir, join...)
	must(c.t, err)
	c.t.Cleanup(func() {
		if err := tn.close(c.t.Context()); err != nil && c.t.Context().Err() == nil {
			c.t.Error(err)
		}
	})
	return tn
}

func (c *testCluster) openImpostor(id, dir string, join ...string) (*testNode, error) {
	c.t.Helper()
	tn := &testNode{id: id, dir: dir, sm: newMachine()}
	o := testOptions(id, tn.dir)
	o.HTTPAdvertise, o.Logger = "http://impostor", testLog(c.t)
	if c.opts != nil {
		c.opts("impostor", &o)
	}
	for _, j := range join {
		o.Join = append(o.Join, "test://"+j)
	}
	var err error
	tn.host, tn.Group, err = openNode(c.t.Context(), o, c.partsOf(tn))
	return tn, err
}

// copied returns a copy of a node's directory.
func (c *testCluster) copied(id string, join ...string) (dir string) {
	c.t.Helper()
	c.stop(id)
	dir = filepath.Join(c.t.TempDir(), "copy")
	must(c.t, os.CopyFS(dir, os.DirFS(c.nodes[id].dir)))
	c.start(id, len(join), join...)
	c.allReady()
	return dir
}

// A new node was given a healthy voter's id by mistake. If the voter lost its vote, there would be
// no quorum, because another node is down.
func TestANewNodeCantTakeTheIDOfALiveVoter(t *testing.T) {
	c := newTestCluster(t)
	c.three()
	leader := c.leader()
	live, down := c.nodes[c.others(leader.id)[0]], c.nodes[c.others(leader.id)[1]]
	c.stop(down.id)
	before, _ := leader.replica.server(live.id)
	second := c.impostor(live.id, t.TempDir(), leader.id)
	second.waitRefusal(t, "is in use by the node at "+leader.roster.addressOf(before))
	bothReport(t, live, second)
	if s, _ := leader.replica.server(live.id); s != before {
		t.Errorf("%s was %v, and is %v", live.id, before, s)
	}
	c.write("d", "x")
	// When the voter is gone, the new node takes its place.
	c.startOfThree(down.id)
	c.allReady()
	c.stop(live.id)
	eventually(t, "the new node has the vote", func() error {
		s, _ := c.leader().replica.server(live.id)
		if s.Address != serverAddress(live.id, second.endpoint.Addr()) || s.Suffrage != raft.Voter {
			return fmt.Errorf("%v; ready: %v", s, second.Ready())
		}
		return nil
	})
}

// bothReport waits until the status of a member, and that of another node with its id, name both.
func bothReport(t *testing.T, member, other *testNode) {
	t.Helper()
	for _, n := range []*testNode{member, other} {
		eventually(t, "both nodes name both", func() error {
			text := strings.Join(n.LocalStatus().Errors, "; ")
			if strings.Contains(text, "in use by the node at "+other.endpoint.Addr()) {
				t.Errorf("the node at %s reports that the other one is the member: %s", n.endpoint.Addr(), text)
			}
			for _, want := range []string{"in use by the node at " + member.endpoint.Addr(),
				"the one at " + other.endpoint.Addr(), "stop the second"} {
				if !strings.Contains(text, want) {
					return fmt.Errorf("the status of the node at %s doesn't contain %q: %s", n.endpoint.Addr(), want, text)
				}
			}
			return nil
		})
	}
}

// A copy of a member's data directory is started at another address.
func TestACopyOfAMemberCantTakePart(t *testing.T) {
	c := newTestCluster(t)
	c.three()
	c.bootstrapped()
	original := c.follower()
	dir := c.copied(original.id, "n1", "n2", "n3")
	twin := c.impostor(original.id, dir, "n1", "n2", "n3")
	bothReport(t, original, twin)
	if err := twin.Ready(); !errors.Is(err, contract.ErrInUse) {
		t.Errorf("the copy is ready: %v", err)
	}
	if err := twin.readAt(t.Context(), contract.Session); !errors.Is(err, contract.ErrInUse) {
		t.Errorf("the copy serves a read: %v", err)
	}
	leader := c.leader()
	s, _ := leader.replica.server(leader.id)
	tr := twin.replica.inbox.Load()
	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(twin.id),
		Addr: tr.EncodePeer(raft.ServerID(twin.id), tr.LocalAddr())}
	err := tr.RequestVote(s.ID, s.Address,
		&raft.RequestVoteRequest{RPCHeader: header, Term: 1000, LastLogIndex: 1000, LastLogTerm: 1000,
			LeadershipTransfer: true}, &raft.RequestVoteResponse{})
	if err == nil || !strings.Contains(err.Error(), "is not known to be at "+twin.endpoint.Addr()) {
		t.Errorf("the copy's request for a vote: %v", err)
	}
	c.allReady()
	if s, _ := c.leader().replica.server(original.id); s.Address != serverAddress(original.id, original.endpoint.Addr()) {
		t.Errorf("the copy has taken the member's place: %v", s)
	}
}

// The copy has the original's configuration, and so its address.
func TestACopyWithTheSameAddressEnds(t *testing.T) {
	c := newTestCluster(t)
	c.three()
	c.bootstrapped()
	original := c.follower()
	dir := c.copied(original.id, "n1", "n2", "n3")
	ended := make(chan error, 1)
	c.opts = func(_ string, o *nodeOptions) {
		o.RaftAdvertise = original.endpoint.Addr()
		o.Fatal = func(err error) { ended <- err }
	}
	c.impostor(original.id, dir, "n1", "n2", "n3")
	select {
	case err := <-ended:
		if !strings.Contains(err.Error(), "two nodes have the id") {
			t.Errorf("it ended with %v", err)
		}
	case <-time.After(waitLimit):
		t.Fatal("the copy is still running")
	}
	if text := strings.Join(original.LocalStatus().Errors, "; "); !strings.Contains(text, "two nodes have the id") {
		t.Errorf("the original's status is %q", text)
	}
	c.write("d", "x")
	c.allReady()
}

// A single node needs no other vote, so the copy would be a second cluster with the same id.
func TestACopyOfTheOnlyNodeDoesNotStart(t *testing.T) {
	c := newTestCluster(t)
	c.start("n1", 0)
	c.write("d", "x")
	c.bootstrapped()
	dir := c.copied("n1")
	if _, err := c.openImpostor("n1", dir, "n1"); err == nil ||
		!strings.Contains(err.Error(), "in use by the node at "+c.nodes["n1"].endpoint.Addr()) {
		t.Errorf("it started: %v", err)
	}
}

func TestANewNodeCantTakeTheIDOfTheLeader(t *testing.T) {
	c := newTestCluster(t)
	c.three()
	leader := c.leader()
	_, err := leader.membership.takeIn(t.Context(), &announceRequest{Fresh: true,
		Member: contract.Member{ID: leader.id, RaftAddr: "127.0.0.1:1"}})
	var refused *contract.MembershipError
	if !errors.As(err, &refused) || !strings.Contains(err.Error(), "in use") {
		t.Errorf("got %v", err)
	}
	if s, _ := leader.replica.server(leader.id); s.Suffrage != raft.Voter {
		t.Errorf("the leader is %v", s)
	}
}

// A single node has no leader that it could tell its new address.
func TestALeadersNewAddressIsLearned(t *testing.T) {
	c := newTestCluster(t)
	n := c.start("n1", 0)
	c.allReady()
	c.stop("n1")
	n.proxy.close()
	n.proxy = newProxy(t, c.net, "n1")
	c.start("n1", 0)
	want := n.proxy.listener.Addr().String()
	eventually(t, "the configuration and the state have the new address", func() error {
		s, _ := n.replica.server("n1")
		if row, _ := n.roster.row("n1"); s.Address != serverAddress("n1", want) || s.Suffrage != raft.Voter ||
			row.RaftAddr != want {
			return fmt.Errorf("%v, %v", s, row)
		}
		return nil
	})
	c.start("n2", 0, "n1")
	c.voters("n1,n2", "")
	eventually(t, "n2 reaches the leader", func() error {
		s, err := c.nodes["n2"].Status(t.Context())
		if err != nil {
			return err
		}
		for _, node := range s.Nodes {
			if !node.Reachable {
				return fmt.Errorf("%s is unreachable: %v", node.ID, node.Errors)
			}
		}
		return nil
	})
}
