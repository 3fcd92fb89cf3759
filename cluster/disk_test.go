package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/raftlog"
)

// disks has the free space of each node.
type disks struct{ free map[string]*atomic.Uint64 }

// The disks are low below 1 GiB.
const (
	plenty = 100 << 30
	lowish = 800 << 20
	scarce = 700 << 20
	full   = 1 << 20
)

// onDisks starts three nodes with disks whose free space the test sets.
func onDisks(t *testing.T) (*testCluster, *disks) {
	t.Helper()
	d := &disks{free: map[string]*atomic.Uint64{}}
	for _, id := range []string{"n1", "n2", "n3"} {
		d.free[id] = &atomic.Uint64{}
		d.free[id].Store(plenty)
	}
	c := newTestCluster(t)
	c.opts = func(id string, o *nodeOptions) {
		o.useDefaultTimers()
		o.Admission.DiskLowBytes = 1 << 30
		o.Admission.DiskFree = func() (uint64, uint64, error) { return d.free[id].Load(), 1 << 40, nil }
	}
	c.three()
	return c, d
}

func (d *disks) set(bytes uint64, ids ...string) {
	for _, id := range ids {
		d.free[id].Store(bytes)
	}
}

func reasonOf(err error) contract.OverloadReason {
	if e, ok := errors.AsType[*contract.OverloadError](err); ok {
		return e.Reason
	}
	return ""
}

// others returns the ids of all running nodes but one.
func (c *testCluster) others(but string) []string {
	var ids []string
	for _, n := range c.running() {
		if n.id != but {
			ids = append(ids, n.id)
		}
	}
	return ids
}

// The follower still knows its leader and doesn't stand for election. When it has space, it soon
// catches up.
func TestAFollowerWithoutRoomTakesNoEntries(t *testing.T) {
	c, d := onDisks(t)
	leader := c.leader()
	f := c.nodes[c.others(leader.id)[0]]
	c.write("before", "x")
	waitFor(t, "the follower has it", func() bool { return f.sm.title("before") == "x" })
	term := leader.replica.raft.Load().CurrentTerm()
	d.set(full, f.id)
	waitFor(t, "it is full", func() bool { return f.gate.Disk().Full })
	last, _ := f.entries.LastIndex()
	for i := range 50 {
		c.write(fmt.Sprint("full", i), "x")
	}
	time.Sleep(3 * leader.o.ElectionTimeout)
	if at, _ := f.entries.LastIndex(); at != last {
		t.Errorf("it accepted entries %d to %d", last+1, at)
	}
	if at := leader.replica.raft.Load(); at.State() != raft.Leader || at.CurrentTerm() != term ||
		f.Leader().ID != leader.id {
		t.Errorf("%s is in term %d, want it to lead term %d; the follower's leader is %q", leader.id, at.CurrentTerm(), term, f.Leader().ID)
	}
	if s := f.LocalStatus(); len(s.Errors) == 0 || s.DiskLeftBytes != full || s.DiskLowBytes != 1<<30 ||
		!slices.Contains(s.Refusing, string(contract.DiskLow)) {
		t.Errorf("its status doesn't show that its disk is low: %+v", s)
	}
	if s := leader.LocalStatus(); s.DiskLeftBytes != plenty || s.DiskLowBytes != 1<<30 || len(s.Refusing) > 0 {
		t.Errorf("the leader has space, but its status is %+v", s)
	}
	d.set(plenty, f.id)
	since := time.Now()
	waitFor(t, "it has caught up", func() bool { return f.sm.title("full49") == "x" })
	if took := time.Since(since); took > 5*time.Second {
		t.Errorf("it took %v to catch up", took)
	}
}

// It hands over to a node with space. If no node has any, it stays leader and refuses writes.
func TestALeaderWithALowDiskHandsOver(t *testing.T) {
	c, d := onDisks(t)
	first := c.leader()
	rest := c.others(first.id)
	d.set(lowish, first.id, rest[0])
	second := c.leader(first.id)
	if second.id != rest[1] {
		t.Fatalf("%s leads, although its disk is low", second.id)
	}
	c.write("after", "x")
	term := second.replica.raft.Load().CurrentTerm()
	time.Sleep(3 * diskPollInterval)
	d.set(lowish, second.id)
	waitFor(t, "writes are refused", func() bool {
		_, err := second.Propose(t.Context(), put("refused", "x"))
		return reasonOf(err) == contract.DiskLow
	})
	time.Sleep(4 * diskPollInterval)
	if r := second.replica.raft.Load(); r.State() != raft.Leader || r.CurrentTerm() != term {
		t.Errorf("all disks are low, but the leadership moved: term %d, %v", r.CurrentTerm(), r.State())
	}
	var refused *contract.OverloadError
	if _, err := second.Propose(t.Context(), put("refused", "x")); !errors.As(err, &refused) ||
		refused.RetryAfter < 10*time.Second {
		t.Errorf("clients must be told to wait for at least 10 seconds: %v", err)
	}
	// The leadership goes to a node that has space again.
	d.set(plenty, rest[0])
	third := c.leader(first.id, second.id)
	if third.id != rest[0] {
		t.Errorf("%s leads", third.id)
	}
	c.write("again", "x")
}

// A node with a low disk may be elected again and again.
func TestLeadershipTransfersBecomeRarer(t *testing.T) {
	c, d := onDisks(t)
	n := c.leader()
	d.set(lowish, n.id)
	c.leader(n.id)
	h := *n.diskRole
	eventually(t, "it leads again", func() error {
		if n.Leader().Self && n.Ready() == nil {
			return nil
		}
		return errors.Join(errors.New("not yet"), n.TransferLeadership(t.Context(), n.id))
	})
	now := time.Now()
	h.notBefore, h.wait = now.Add(time.Minute), time.Minute
	h.look(t.Context(), true, now)
	if !n.Leader().Self && h.wait != time.Minute {
		t.Error("it handed over before its time")
	}
	later := now.Add(2 * time.Minute)
	h.look(t.Context(), true, later)
	if h.notBefore != later.Add(time.Minute) || h.wait != 2*time.Minute {
		t.Errorf("the next leadership transfer is in %v, the one after that %v later", h.notBefore.Sub(later), h.wait)
	}
	h.look(t.Context(), false, later.Add(30*time.Second))
	if h.wait != 2*time.Minute {
		t.Error("the pause was reset after a short time with space")
	}
	h.look(t.Context(), false, later.Add(2*time.Minute))
	if h.wait != 0 {
		t.Error("the pause was not reset")
	}
}

func TestANodeWithSpaceAgainMayLead(t *testing.T) {
	c, d := onDisks(t)
	first := c.leader()
	d.set(lowish, first.id)
	c.leader(first.id)
	if err := first.gate.CheckFor("", 10, false); reasonOf(err) != contract.DiskLow {
		t.Fatalf("a low node admits a write: %v", err)
	}
	d.set(plenty, first.id)
	eventually(t, "it may lead", func() error {
		if p, err := first.onProgress(t.Context(), &progressRequest{}); err != nil || p.DiskLow {
			return fmt.Errorf("%+v, %v", p, err)
		}
		return nil
	})
}

// The follower with the full disk answers heartbeats, so the leader stays leader, but it can't
// commit anything. The writes would wait without an outcome.
func TestALeaderRefusesWritesWithOneFollowerFullAndOneDead(t *testing.T) {
	c, d := onDisks(t)
	leader := c.leader()
	rest := c.others(leader.id)
	c.stop(rest[0])
	c.write("two are enough", "x")
	d.set(full, rest[1])
	// AdmitWrite, because a proposal could not be committed any more.
	waitFor(t, "writes are refused", func() bool { return reasonOf(leader.AdmitWrite(contract.Write{}, 10, true)) == contract.DiskLow })
	if !leader.Leader().Self {
		t.Error("it no longer leads")
	}
	d.set(plenty, rest[1])
	eventually(t, "writes go on", func() error {
		_, err := leader.Propose(t.Context(), put("after", "x"))
		return err
	})
}

// A leader with a larger disk would fill its followers until they can neither store a deletion nor compact.
func TestALeaderLeavesAMajorityTheSpaceToDelete(t *testing.T) {
	c, d := onDisks(t)
	leader := c.leader()
	rest := c.others(leader.id)
	d.set(scarce, rest...)
	waitFor(t, "writes are refused", func() bool {
		_, err := leader.Propose(t.Context(), put("refused", "x"))
		return reasonOf(err) == contract.DiskLow && strings.Contains(err.Error(), "most voters")
	})
	if err := leader.AdmitWrite(contract.Write{}, 10, true); err != nil {
		t.Errorf("a deletion is refused: %v", err)
	}
	if !leader.gate.MayLead() || leader.NeedsSpace(time.Time{}) {
		t.Error("the leader blames its own disk")
	}
	c.stop(rest[0])
	eventually(t, "one such follower stops no write, even while the other is down", func() error {
		_, err := leader.Propose(t.Context(), put("after", "x"))
		return err
	})
}

// heldLog is a log whose writes wait while the disk is full.
type heldLog struct {
	raftlog.Store
	full *fullDisk
}

type fullDisk struct {
	mu   sync.Mutex
	cond *sync.Cond
	full bool
	// fillsAt, if set, makes the disk full when an entry with these bytes is written.
	fillsAt atomic.Pointer[[]byte]
	waiting atomic.Int32
}

func newFullDisk() *fullDisk {
	f := &fullDisk{}
	f.cond = sync.NewCond(&f.mu)
	return f
}

func (f *fullDisk) set(full bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.full = full
	f.cond.Broadcast()
}

func (f *fullDisk) wait() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.waiting.Add(1)
	for f.full {
		f.cond.Wait()
	}
	f.waiting.Add(-1)
}

func (l heldLog) StoreLogs(logs []*raft.Log) error {
	if marker := l.full.fillsAt.Load(); marker != nil &&
		slices.ContainsFunc(logs, func(e *raft.Log) bool { return bytes.Contains(e.Data, *marker) }) {
		l.full.fillsAt.Store(nil)
		l.full.set(true)
	}
	l.full.wait()
	return l.Store.StoreLogs(logs)
}

// A leader whose log waits for space is replaced. Its process survives the time limit of
// a log write, and follows the new leader once there is space. Then the writes that it had
// accepted get their outcome.
func TestALeaderOutOfSpaceIsReplaced(t *testing.T) {
	c := newTestCluster(t)
	held := map[string]*fullDisk{"n1": newFullDisk(), "n2": newFullDisk(), "n3": newFullDisk()}
	c.opts = func(id string, o *nodeOptions) {
		o.LogWriteLimit = time.Second
		o.OutOfSpace = func() bool { return held[id].waiting.Load() > 0 }
	}
	c.parts = func(id string, p *Parts) { p.Log = heldLog{p.Log, held[id]} }
	t.Cleanup(func() {
		for _, f := range held {
			f.set(false)
		}
	})
	c.three()
	c.write("before", "x")
	old := c.leader()
	// If the disk filled up earlier, one of the leader's own entries could get stuck instead. The write would then
	// never leave the queue, and be refused as not applied.
	marker := []byte("stuck")
	held[old.id].fillsAt.Store(&marker)
	outcome := make(chan error, 1)
	go func() {
		_, err := old.Propose(t.Context(), put("stuck", "x"))
		outcome <- err
	}()
	c.leader(old.id)
	eventually(t, "the others write", func() error {
		for _, id := range c.others(old.id) {
			if n := c.nodes[id]; n.Leader().Self {
				_, err := n.Propose(t.Context(), put("after", "x"))
				return err
			}
		}
		return errors.New("nobody leads")
	})
	time.Sleep(2 * time.Second) // past LogWriteLimit: Fatal would fail the test
	held[old.id].set(false)
	waitFor(t, "it follows and has all", func() bool { return !old.Leader().Self && old.sm.title("after") == "x" })
	select {
	case err := <-outcome:
		if contract.Outcome(err) != contract.OutcomeUnknown {
			t.Errorf("the waiting write: %v", err)
		}
	case <-time.After(10 * time.Second):
		t.Error("the waiting write has no outcome")
	}
}

// No entry can wake the loop that checks the disk, because all writes are refused.
func TestALoneLeaderAcceptsWritesWhenItsDiskHasSpaceAgain(t *testing.T) {
	var free atomic.Uint64
	free.Store(plenty)
	c := newTestCluster(t)
	c.opts = func(_ string, o *nodeOptions) {
		o.TickInterval = time.Hour
		o.Admission.DiskLowBytes = 1 << 30
		o.Admission.DiskFree = func() (uint64, uint64, error) { return free.Load(), 1 << 40, nil }
	}
	n := c.start("n1", 0)
	c.allReady()
	free.Store(full)
	waitFor(t, "the disk is full", func() bool { return n.gate.Disk().Full })
	_, err := n.proposals.tick(t.Context(), n.replica.term()) // wakes the loop
	must(t, err)
	waitFor(t, "the loop has seen the full disk", func() bool {
		err := n.gate.CheckFor("", 1, true)
		return err != nil && strings.Contains(err.Error(), "too few voters")
	})
	free.Store(plenty)
	c.write("after", "x")
}

// A leader looks for a successor from 1.2 times the threshold on, and takes writes down to the threshold.
func TestTheLogSaysRefusedOnlyWhenWritesAre(t *testing.T) {
	var free atomic.Uint64
	free.Store(1100 << 20)
	refused := &logSearch{text: "refused"}
	warned := &logSearch{text: "no other voter that has space can lead"}
	c := newTestCluster(t)
	c.opts = func(_ string, o *nodeOptions) {
		o.Logger = slog.New(slog.NewTextHandler(io.MultiWriter(refused, warned), nil))
		o.Admission.Logger = o.Logger
		o.Admission.DiskLowBytes = 1 << 30
		o.Admission.DiskFree = func() (uint64, uint64, error) { return free.Load(), 1 << 40, nil }
	}
	c.start("n1", 0)
	c.allReady()
	waitFor(t, "the warning", warned.found.Load)
	c.write("passes", "x")
	if refused.found.Load() {
		t.Error("the log speaks of refusals, although writes pass")
	}
	free.Store(lowish)
	waitFor(t, "the log says that writes are refused", refused.found.Load)
}
