package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/internal/loghold"
	"github.com/snipdb/snipdb/cluster/internal/statecheck"
	"github.com/snipdb/snipdb/cluster/status"
)

// checkOften makes the nodes compare their states often.
func checkOften(c *testCluster) {
	c.opts = func(_ string, o *nodeOptions) {
		o.TickInterval = 100 * time.Millisecond
	}
}

// agreeBeyond waits until all running nodes have equal states after the given index.
func (c *testCluster) agreeBeyond(index uint64) {
	c.t.Helper()
	for _, n := range c.running() {
		eventually(c.t, n.id+" agrees with the others", func() error {
			if s := n.LocalStatus().State; s.Verdict != status.StateAgreed || s.ComparedIndex <= index {
				return fmt.Errorf("%+v", s)
			}
			return nil
		})
	}
}

func wantServes(t *testing.T, nodes ...*testNode) {
	t.Helper()
	for _, n := range nodes {
		if err := n.Diverged(); err != nil {
			t.Errorf("%s: %v", n.id, err)
		}
		if _, err := n.ReadIndex(t.Context(), contract.Consistency{}); err != nil {
			t.Errorf("%s: a read: %v", n.id, err)
		}
	}
}

// wantNothing fails the test if a node serves reads or writes.
func wantNothing(t *testing.T, n *testNode) {
	t.Helper()
	for _, level := range readLevels {
		if err := n.readAt(t.Context(), level); !errors.Is(err, contract.ErrDiverged) {
			t.Errorf("%s: a %s read: %v", n.id, level, err)
		}
	}
	if _, err := n.Propose(t.Context(), put("x", "x")); !errors.Is(err, contract.ErrDiverged) ||
		contract.Outcome(err) != contract.OutcomeNotApplied {
		t.Errorf("%s: a write: %v", n.id, err)
	}
	if err := n.Ready(); !errors.Is(err, contract.ErrDiverged) ||
		!strings.Contains(err.Error(), "empty its data directory") {
		t.Errorf("%s: ready: %v", n.id, err)
	}
}

// stopped waits until the node has noticed that its state differs.
func stopped(t *testing.T, n *testNode) {
	t.Helper()
	eventually(t, n.id+" stops serving", func() error {
		if n.Diverged() == nil {
			return fmt.Errorf("%+v", n.LocalStatus().State)
		}
		return nil
	})
}

// Only the node whose state differs stops serving, also after a restart. It can't become leader.
// With an empty directory it joins again.
func TestADivergedFollowerStopsServing(t *testing.T) {
	c := newTestCluster(t)
	checkOften(c)
	c.three()
	at := c.write("a", "1").GetIndex()
	c.agreeBeyond(at)
	bad := c.follower()
	bad.sm.diverge()
	stopped(t, bad)
	wantNothing(t, bad)
	c.write("b", "2")
	var good []*testNode
	for _, id := range c.others(bad.id) {
		good = append(good, c.nodes[id])
	}
	wantServes(t, good...)
	eventually(t, "the others notice it", func() error {
		for _, n := range good {
			report, err := n.CheckState(t.Context(), false)
			if err != nil {
				return err
			}
			for _, s := range report.Nodes {
				if (s.Verdict == status.StateDiverged) != (s.ID == bad.id) {
					return fmt.Errorf("%s reports %+v", n.id, s)
				}
			}
		}
		return nil
	})
	var membership *contract.MembershipError
	if err := c.leader().TransferLeadership(t.Context(), bad.id); !errors.As(err, &membership) {
		t.Errorf("a transfer to the diverged node: %v", err)
	}
	report, err := c.leader().CheckState(t.Context(), true)
	if err != nil || report.Verdict != status.StateDiverged || len(report.Nodes) != 3 {
		t.Errorf("the report: %+v, %v", report, err)
	}
	c.stop(bad.id)
	c.startOfThree(bad.id)
	wantNothing(t, bad) // even before it compares its state
	c.stop(bad.id)
	c.wipe(bad.id)
	c.startOfThree(bad.id)
	c.allReady()
	c.agreeBeyond(c.write("c", "3").GetIndex())
	wantServes(t, bad)
}

func TestADivergedLeaderHandsOver(t *testing.T) {
	c := newTestCluster(t)
	checkOften(c)
	c.three()
	c.agreeBeyond(c.write("a", "1").GetIndex())
	bad := c.leader()
	bad.sm.diverge()
	stopped(t, bad)
	wantNothing(t, bad)
	next := c.leader(bad.id)
	c.write("b", "2")
	if _, err := bad.Snapshot(t.Context()); err != nil {
		t.Errorf("a diverged node's own snapshot: %v", err)
	}
	c.stop(next.id) // now the diverged node may have to lead for a moment
	third := c.leader(bad.id, next.id)
	wantServes(t, third)
	wantNothing(t, bad)
	if r := bad.replica.raft.Load(); r.State() == raft.Leader {
		t.Error("the diverged node leads")
	}
}

func TestADivergedLeaderSendsNoSnapshot(t *testing.T) {
	d := newDisk(t)
	d.snapshot(8, 2, 8)
	id := mustNewest(t, d.parts.Snapshots).ID
	for _, leads := range []bool{false, true} {
		for _, diverged := range []error{nil, contract.ErrDiverged} {
			guarded := guardedSnapshots{d.parts.Snapshots, func() bool { return leads }, func() error { return diverged },
				loghold.New(loghold.Options{})}
			_, rc, err := guarded.Open(id)
			if err == nil {
				_ = rc.Close()
			}
			if refused := errors.Is(err, contract.ErrDiverged); refused != (leads && diverged != nil) {
				t.Errorf("leads %v, %v: %v", leads, diverged, err)
			}
		}
	}
}

// One node is down, and the states of the other two differ. Nobody can tell which is right, so both
// go on serving until the third is back.
func TestDisputedStates(t *testing.T) {
	c := newTestCluster(t)
	checkOften(c)
	c.three()
	c.agreeBeyond(c.write("a", "1").GetIndex())
	leader := c.leader()
	followers := c.others(leader.id)
	away, bad := c.nodes[followers[0]], c.nodes[followers[1]]
	c.stop(away.id)
	bad.sm.diverge()
	for _, n := range c.running() {
		eventually(t, n.id+" reports that the states differ", func() error {
			if s := n.LocalStatus().State; s.Verdict != status.StateDisputed {
				return fmt.Errorf("%+v", s)
			}
			return nil
		})
	}
	wantServes(t, leader, bad)
	report, err := leader.CheckState(t.Context(), true)
	if err != nil || report.Verdict != status.StateDisputed {
		t.Errorf("the report: %+v, %v", report, err)
	}
	c.startOfThree(away.id)
	stopped(t, bad)
	c.write("b", "2")
	wantServes(t, leader, away)
	wantNothing(t, bad)
}

// A release with another hash function has other hashes of the same state (invariant D4).
func TestHashesOfAnotherSchemeAreNotCompared(t *testing.T) {
	c := newTestCluster(t)
	checkOften(c)
	c.parts = func(id string, p *Parts) {
		if id != "n3" {
			return
		}
		same := p.StateHash
		p.StateHash = func() (int, status.HashPoint, []status.HashPoint) {
			_, now, points := same()
			for i := range points {
				points[i].Hash = "hashed in another way"
			}
			return 2, now, points
		}
	}
	c.three()
	at := c.write("a", "1").GetIndex()
	for _, id := range []string{"n1", "n2"} {
		eventually(t, id+" agrees with the other of its release", func() error {
			if s := c.nodes[id].LocalStatus().State; s.Verdict != status.StateAgreed || s.ComparedIndex <= at {
				return fmt.Errorf("%+v", s)
			}
			return nil
		})
	}
	wantServes(t, c.running()...)
	report, err := c.nodes["n1"].CheckState(t.Context(), true)
	if err != nil || len(report.Nodes) != 3 || report.Nodes[2].Verdict != status.StateUnchecked ||
		!strings.Contains(report.Nodes[2].Error, "another way") {
		t.Errorf("the report: %+v, %v", report, err)
	}
}

func TestRecoveringADivergedNodeNeedsAFlag(t *testing.T) {
	c := newTestCluster(t)
	n := c.start("n1", 1)
	c.allReady()
	c.write("a", "1")
	must(t, (stateCheck{n.Group}).Diverged(&statecheck.Divergence{Index: 1}))
	c.stop("n1")
	o := RecoverOptions{NodeID: "n1", DataDir: n.dir}
	if err := Recover(o, c.partsOf(n)); err == nil || !strings.Contains(err.Error(), "--accept-diverged") {
		t.Errorf("without the flag: %v", err)
	}
	o.AcceptDiverged = true
	must(t, Recover(o, c.partsOf(n)))
	n = c.start("n1", 1)
	c.allReady()
	wantServes(t, n)
}

// The check writes a tick and compares the states there, so it needn't wait for the next regular
// one.
func TestCheckStateComparesNow(t *testing.T) {
	c := newTestCluster(t)
	c.opts = func(_ string, o *nodeOptions) { o.useDefaultTimers() }
	c.three()
	at := c.write("a", "1").GetIndex()
	report, err := c.follower().CheckState(t.Context(), true)
	if err != nil || report.Index <= at || report.Verdict != status.StateAgreed {
		t.Fatalf("after entry %d: %+v, %v", at, report, err)
	}
	for _, n := range report.Nodes {
		if !n.Voter || !n.Reachable || n.Verdict != status.StateAgreed || n.At.Index != report.Index {
			t.Errorf("%+v", n)
		}
	}
	again, err := c.leader().CheckState(t.Context(), false)
	if err != nil || again.Index < report.Index || again.Verdict != status.StateAgreed {
		t.Errorf("without a new hash point: %+v, %v", again, err)
	}
}

// The tick can't be committed, because the followers' disks are full. The check must still compare
// older states.
func TestCheckStateWithoutATick(t *testing.T) {
	c, d := onDisks(t)
	leader := c.leader()
	full := c.others(leader.id)
	d.set(1, full...)
	eventually(t, "the followers accept no entries", func() error {
		for _, id := range full {
			if !c.nodes[id].gate.Disk().Full {
				return fmt.Errorf("%s accepts them", id)
			}
		}
		return nil
	})
	report, err := leader.CheckState(t.Context(), true)
	if err != nil || len(report.Nodes) != 3 {
		t.Fatalf("%+v, %v", report, err)
	}
	for _, n := range report.Nodes {
		if !n.Reachable || n.Verdict != status.StateAgreed {
			t.Errorf("%+v", n)
		}
	}
}

// save stops a node for a moment and copies all that it has. The returned function puts the copy back.
func (c *testCluster) save(id string) (putBack func()) {
	c.t.Helper()
	n, saved := c.nodes[id], c.t.TempDir()
	c.stop(id)
	must(c.t, os.CopyFS(saved, os.DirFS(n.dir)))
	state, err := n.sm.Snapshot()
	must(c.t, err)
	c.startOfThree(id)
	return func() {
		c.t.Helper()
		c.wipe(id)
		must(c.t, os.CopyFS(n.dir, os.DirFS(saved)))
		must(c.t, n.sm.Restore(io.NopCloser(bytes.NewReader(state.(machineSnapshot)))))
	}
}

// The nodes' disks are put back to copies of different age. Two of them continue without what only the third
// one has. Its state is ahead of their log, so the new entries would be skipped there.
func TestAStateAheadOfTheLeadersLogStopsServing(t *testing.T) {
	c := newTestCluster(t)
	c.three()
	c.write("d", "old")
	older := []func(){c.save("n1"), c.save("n2")}
	c.allReady()
	for i := range 20 {
		c.write(fmt.Sprint("lost", i), "x")
	}
	n3 := c.nodes["n3"]
	eventually(t, "n3 has all", func() error { return n3.readAt(t.Context(), contract.Linearizable) })
	for _, id := range []string{"n1", "n2", "n3"} {
		c.stop(id)
	}
	term := n3.replica.term() // only now, because a leader that stops has another one elected
	for _, putBack := range older {
		putBack()
	}
	c.startOfThree("n1", "n2")
	for c.leader("n3").replica.term() <= term { // else n3 could be elected
		must(t, c.leader("n3").TransferLeadership(t.Context(), ""))
	}
	c.write("d", "new")
	c.startOfThree("n3")
	if err := n3.readAt(t.Context(), contract.Linearizable); !errors.Is(err, contract.ErrDiverged) {
		t.Errorf("a linearizable read: %v", err)
	}
	stopped(t, n3)
	wantNothing(t, n3)
	if err := n3.Diverged(); !strings.Contains(err.Error(), "which isn't in the leader's log") {
		t.Errorf("it says %v", err)
	}
	wantServes(t, c.nodes["n1"], c.nodes["n2"])
	c.stop("n3")
	c.wipe("n3")
	c.startOfThree("n3")
	n3.waitTitle(t, "new")
	c.allReady()
}
