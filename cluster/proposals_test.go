package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/fair"
	"github.com/snipdb/snipdb/cluster/internal/outbox"
	"github.com/snipdb/snipdb/fsm/command"
)

func TestGroupCommitJoinsWhatWaits_Race(t *testing.T) {
	c := newTestCluster(t)
	n := c.start("n1", 0)
	c.allReady()
	// While the state machine is held, one entry is being applied and all other writes wait.
	// They must share few entries.
	release := n.holdClientWrites(t)
	defer release()
	const writes = 200
	var wg sync.WaitGroup
	results := make([]uint64, writes)
	for i := range writes {
		wg.Go(func() {
			res, err := n.Propose(t.Context(), put(fmt.Sprint("d", i), "x"))
			if err != nil {
				t.Error(err)
				return
			}
			results[i] = res.GetIndex()
			if res.GetDocument().GetId() != fmt.Sprint("d", i) {
				t.Errorf("command %d got the result of %s", i, res.GetDocument().GetId())
			}
		})
	}
	eventually(t, "all are accepted", func() error {
		if got, _ := n.gate.InFlight(); got != writes {
			return fmt.Errorf("%d of %d", got, writes)
		}
		return nil
	})
	release()
	wg.Wait()
	entries := map[uint64]int{}
	for _, i := range results {
		entries[i]++
	}
	if len(entries) > 4 {
		t.Errorf("%d writes took %d entries", writes, len(entries))
	}
	if held, bytes := n.gate.InFlight(); held != 0 || bytes != 0 {
		t.Errorf("%d commands with %d bytes are still counted as in flight", held, bytes)
	}
}

func TestOneEntryNeverChangesADocumentTwice(t *testing.T) {
	c := newTestCluster(t)
	n := c.start("n1", 0)
	c.allReady()
	var wg sync.WaitGroup
	for i := range 300 {
		wg.Go(func() {
			if _, err := n.Propose(t.Context(), put(fmt.Sprint("d", i%3), "x")); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	if len(n.sm.conflicts) > 0 {
		t.Errorf("conflicts: %v", n.sm.conflicts)
	}
	if n.sm.s.Changes != 300 {
		t.Errorf("%d changes applied, 300 proposed", n.sm.s.Changes)
	}
}

// newIdleProposals returns proposals with a queue and without a worker.
func newIdleProposals(cs ...*command.Command) *proposals {
	p := (&Group{}).newProposals()
	for _, c := range cs {
		enc, _ := command.Encode(c, 1)
		_ = p.enqueue(&proposal{encoded: enc, key: c.ConflictKey(), ms: c.GetProposedMs(), done: make(chan struct{})})
	}
	return p
}

func TestOwnersTakeTurnsInTheLog(t *testing.T) {
	p := newIdleProposals()
	enqueue := func(o fair.Owner, c *command.Command, ms int64) *proposal {
		pr := &proposal{owner: o, key: c.ConflictKey(), ms: ms, done: make(chan struct{})}
		_ = p.enqueue(pr)
		return pr
	}
	const minute = 60_000
	for range 100 { // each needs an entry of its own
		pr := enqueue("busy", &command.Command{Op: &command.Command_Batch{Batch: &command.Batch{}}}, 1)
		pr.queued = pr.queued.Add(-time.Minute)
	}
	for i := range 3 {
		enqueue("other", put(fmt.Sprint(i), ""), minute)
	}
	var got []string
	for range 3 {
		batch := p.take()
		got = append(got, fmt.Sprint(len(batch), " ", batch[0].owner, " at ", batch[0].ms))
	}
	// The command that was overtaken is not dated before those that come earlier in the log.
	if got, want := strings.Join(got, ", "), "1 busy at 1, 3 other at 60000, 1 busy at 60000"; got != want {
		t.Errorf("entries: %s; want %s", got, want)
	}
}

func TestWhichCommandsShareAnEntry(t *testing.T) {
	tick := &command.Command{Op: &command.Command_Tick{Tick: &command.Tick{}}}
	batch := &command.Command{Op: &command.Command_Batch{Batch: &command.Batch{}}}
	half, whole := strings.Repeat("x", command.GroupBytes/2), strings.Repeat("x", command.GroupBytes)
	var many []*command.Command
	for i := range maxEntryCommands + 3 {
		many = append(many, put(fmt.Sprint(i), ""))
	}
	for _, row := range []struct {
		name  string
		in    []*command.Command
		sizes []int
	}{
		{"different documents share an entry", []*command.Command{put("a", ""), put("b", ""), put("c", "")}, []int{3}},
		{"a second change of a document begins the next entry",
			[]*command.Command{put("a", ""), put("b", ""), put("a", ""), put("c", "")}, []int{2, 2}},
		{"ticks never conflict", []*command.Command{tick, put("a", ""), tick}, []int{3}},
		{"a batch has its own entry", []*command.Command{put("a", ""), batch, put("b", ""), put("c", "")}, []int{1, 1, 2}},
		{"the bytes of an entry are limited",
			[]*command.Command{put("a", half), put("b", ""), put("c", half), put("d", "")}, []int{2, 2}},
		{"a large command has its own entry", []*command.Command{put("a", ""), put("b", whole), put("c", "")}, []int{1, 1, 1}},
		{"the commands of an entry are limited", many, []int{maxEntryCommands, 3}},
	} {
		t.Run(row.name, func(t *testing.T) {
			p := newIdleProposals(row.in...)
			for i, want := range row.sizes {
				batch := p.take()
				if len(batch) != want {
					t.Fatalf("entry %d has %d commands, want %d", i, len(batch), want)
				}
				size := 0
				for _, pr := range batch {
					size += len(pr.encoded) + command.CommandOverhead
				}
				if size > command.GroupBytes && len(batch) > 1 {
					t.Errorf("entry %d has %d bytes", i, size)
				}
			}
			if p.waitingCommands() != 0 {
				t.Errorf("%d are left", p.waitingCommands())
			}
		})
	}
}

// A client that polls for changes since the newest timestamp it has seen misses nothing.
func TestTimesNeverGoBackInTheLog(t *testing.T) {
	var all []*command.Command
	for i, ms := range []int64{50_000, 49_999, 50_001, 50_001, 50_000, 20_000, 19_999} { // in the end, the clock was set
		c := put(fmt.Sprint(i), "")
		c.ProposedMs = ms
		all = append(all, c)
	}
	e, err := command.Decode(newEntry(newIdleProposals(all...).take()))
	if err != nil {
		t.Fatal(err)
	}
	var got []int64
	for _, c := range e.GetCommands() {
		got = append(got, c.GetProposedMs())
	}
	if want := []int64{50_000, 50_000, 50_001, 50_001, 50_001, 20_000, 20_000}; !slices.Equal(got, want) {
		t.Errorf("the log has the times %v, want %v", got, want)
	}
}

// The next leader's clock may be behind.
func TestTimesNeverGoBackAfterAnElection(t *testing.T) {
	c := newTestCluster(t)
	ahead := 8 * time.Second
	c.opts = func(_ string, o *nodeOptions) {
		fast := ahead
		o.Now = func() time.Time { return time.Now().Add(fast) }
	}
	c.start("n1", 0)
	c.allReady()
	c.write("d", "ahead")
	c.stop("n1")
	ahead = 0
	n := c.start("n1", 0)
	c.allReady()
	c.write("d", "behind")
	last, writes := int64(0), 0
	must(t, n.Commands(func(c *command.Command) {
		if c.GetProposedMs() < last {
			t.Errorf("after the time %d comes %d", last, c.GetProposedMs())
		}
		last = c.GetProposedMs()
		writes++
	}))
	if writes < 2 {
		t.Errorf("the log has %d commands", writes)
	}
}

func TestAWriteGivenUpInTheQueueIsNeverApplied(t *testing.T) {
	c := newTestCluster(t)
	n := c.start("n1", 0)
	c.allReady()
	release := n.holdClientWrites(t)
	defer release()
	var wg sync.WaitGroup
	wg.Go(func() {
		if _, err := n.Propose(t.Context(), put("first", "x")); err != nil {
			t.Error(err)
		}
	})
	waitFor(t, "the first is proposed", func() bool {
		k, _ := n.gate.InFlight()
		return k == 1 && n.proposals.waitingCommands() == 0
	})
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	_, err := n.Propose(ctx, put("late", "x"))
	if !errors.Is(err, contract.ErrExpired) || contract.Outcome(err) != contract.OutcomeNotApplied {
		t.Errorf("a write that expired in the queue: %v (%s)", err, contract.Outcome(err))
	}
	release()
	wg.Wait()
	c.write("after", "x")
	if got := n.sm.title("late"); got != "" {
		t.Error("a write that was reported as not applied was applied")
	}
}

func TestAWriteGivenUpAfterItWasProposedIsUnknown_Race(t *testing.T) {
	c := newTestCluster(t)
	n := c.start("n1", 0)
	c.allReady()
	release := n.holdClientWrites(t)
	defer release()
	ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
	defer cancel()
	_, err := n.Propose(ctx, put("d", "x"))
	if _, ok := errors.AsType[*contract.OutcomeUnknownError](err); !ok {
		t.Fatalf("got %v", err)
	}
	release()
	waitFor(t, "it is applied all the same", func() bool { return n.sm.title("d") == "x" })
}

func TestACommandLargerThanAnEntryIsRefused(t *testing.T) {
	c := newTestCluster(t)
	n := c.start("n1", 0)
	c.allReady()
	tooLarge := put("d", strings.Repeat("x", command.MaxEntryBytes))
	if _, err := n.Propose(t.Context(), tooLarge); !errors.Is(err, contract.ErrTooLarge) {
		t.Errorf("got %v", err)
	}
}

// The leader checks a command that another shard's node has encoded, as it checks its own.
func TestCommandsOfOtherShardsAreChecked(t *testing.T) {
	c := newTestCluster(t)
	n := c.start("n1", 0)
	c.allReady()
	large := put("d", strings.Repeat("x", command.MaxEntryBytes))
	encoded, err := proto.Marshal(large)
	if err != nil {
		t.Fatal(err)
	}
	list := []outbox.Received{{Left: time.Minute, Command: large, Encoded: encoded}}
	if err := n.ProposeHere(t.Context(), list); err != nil || !errors.Is(list[0].Err, contract.ErrTooLarge) {
		t.Errorf("the errors are %v and %v", err, list[0].Err)
	}
}

// Eight clients write through all nodes while the leader is cut off twice. All nodes must have each acknowledged
// write, and none with the outcome "not applied".
func TestAcknowledgedWritesSurviveTheLeader_Race(t *testing.T) {
	c := newTestCluster(t)
	c.three()
	var h history
	stop := h.run(t, c, 8)
	defer stop()
	h.grow(t, 100)
	for range 2 {
		old := c.leader()
		c.net.isolate(old.id, true)
		c.leader(old.id)
		h.grow(t, 100)
		c.net.isolate(old.id, false)
		h.grow(t, 100)
	}
	stop()
	last := c.write("last", "x").GetIndex()
	for _, n := range c.running() {
		n.mustRead(t, contract.Consistency{Level: contract.Session, MinIndex: last})
		for _, msg := range n.sm.conflicts {
			t.Errorf("node %s: %s", n.id, msg)
		}
		h.acked.Range(func(id, index any) bool {
			if got := n.sm.s.Docs[id.(string)]; got != index {
				t.Errorf("node %s: %v was acknowledged at %v, and is at %d", n.id, id, index, got)
			}
			return true
		})
		h.refused.Range(func(id, _ any) bool {
			if n.sm.s.Docs[id.(string)] != 0 {
				t.Errorf("node %s: %v was not applied, and is there", n.id, id)
			}
			return true
		})
	}
	size := func(m *sync.Map) (k int) { m.Range(func(any, any) bool { k++; return true }); return k }
	t.Logf("acknowledged %d, not applied %d, unknown %d", size(&h.acked), size(&h.refused), size(&h.unknown))
}

// history has the outcomes of the writes, by document. acked also has the index.
type history struct {
	acked, refused, unknown sync.Map
	count                   atomic.Int64
}

// run starts clients that write each document once, until stop is called.
func (h *history) run(t *testing.T, c *testCluster, writers int) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	for w := range writers {
		wg.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				nodes := c.running()
				h.write(t, nodes[w%len(nodes)], fmt.Sprintf("w%d-%d", w, i))
				time.Sleep(time.Millisecond) // limits the rate
			}
		})
	}
	return func() { cancel(); wg.Wait() }
}

func (h *history) write(t *testing.T, n *testNode, id string) {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
	defer cancel()
	res, err := n.Propose(ctx, put(id, id))
	var unknown *contract.OutcomeUnknownError
	switch {
	case err == nil:
		h.acked.Store(id, res.GetIndex())
		h.count.Add(1)
	case errors.As(err, &unknown):
		h.unknown.Store(id, true)
	default:
		h.refused.Store(id, true)
	}
}

// grow waits until that many more writes are acknowledged.
func (h *history) grow(t *testing.T, by int64) {
	t.Helper()
	goal := h.count.Load() + by
	eventually(t, "writes go on", func() error {
		if got := h.count.Load(); got < goal {
			return fmt.Errorf("%d of %d", got, goal)
		}
		return nil
	})
}

func TestALowDiskRefusesOnlyWritesThatNeedSpace(t *testing.T) {
	c := newTestCluster(t)
	c.opts = func(_ string, o *nodeOptions) { // low is below 2 GiB
		o.Admission.DiskFree = func() (free, total uint64, err error) { return 1 << 30, 1 << 40, nil }
	}
	n := c.start("n1", 0)
	c.allReady() // this needs a tick
	_, err := n.Propose(t.Context(), put("d", "x"))
	if reasonOf(err) != contract.DiskLow || contract.Outcome(err) != contract.OutcomeNotApplied {
		t.Errorf("got %v", err)
	}
	del := &command.Command{Op: &command.Command_Mutation{Mutation: &command.Mutation{Collection: "c",
		Op: &command.Mutation_DeleteDocument{DeleteDocument: &command.DeleteDocument{Id: "d"}}}}}
	if _, err := n.Propose(t.Context(), del); err != nil {
		t.Errorf("a deletion: %v", err)
	}
	limits := &command.Command{Op: &command.Command_SetLimits{SetLimits: &command.SetLimits{}}}
	if _, err := n.Propose(t.Context(), limits); err != nil {
		t.Errorf("the operator's limits: %v", err)
	}
	for _, c := range []*command.Command{command.CreateSentinelToken(), command.Revocation("t")} {
		if _, err := n.Propose(t.Context(), c); err != nil {
			t.Errorf("a step of a revocation: %v", err)
		}
	}
	if reasonOf(n.AdmitWrite(contract.Write{}, 100, false)) != contract.DiskLow {
		t.Error("AdmitWrite admits what Propose refuses")
	}
}

// Raft may never answer an entry that it gets right before it is shut down, and Close would wait forever.
func TestCloseEndsWithAWriteInFlight_Race(t *testing.T) {
	for range 5 { // Raft decides at random whether it still takes the entry
		c := newTestCluster(t)
		disk := newFullDisk()
		c.parts = func(_ string, p *Parts) { p.Log = heldLog{p.Log, disk} }
		n := c.start("n1", 0)
		c.allReady()
		n.waitForAddresses(t)
		disk.set(true)
		n.replica.raft.Load().AddNonvoter("n2", "n2@127.0.0.1:1", 0, 0)
		waitFor(t, "Raft waits for its log", func() bool { return disk.waiting.Load() > 0 })
		write := make(chan error)
		go func() {
			_, err := n.Propose(t.Context(), put("d", "x"))
			write <- err
		}()
		waitFor(t, "Raft has the write", func() bool {
			n.proposals.mu.Lock()
			defer n.proposals.mu.Unlock()
			return n.proposals.pending == 1 && n.proposals.queue.Len() == 0
		})
		go func() {
			waitFor(t, "the node is closing", n.fencing.closing.Load)
			disk.set(false)
		}()
		late, cancel := context.WithCancel(t.Context())
		cancel()
		_ = n.Close(late) // it has no time to end connections
		<-write
	}
}
