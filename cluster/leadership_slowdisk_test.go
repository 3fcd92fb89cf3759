package cluster

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/storage/testenv"
)

// syncsOf returns sync times in which the newest count syncs took ms milliseconds each, and all earlier ones were fast.
func syncsOf(count int, ms time.Duration) syncTimes {
	fast := slices.Repeat(syncTimes{2 * time.Millisecond}, keptSyncs-count)
	return append(slices.Repeat(syncTimes{ms * time.Millisecond}, count), fast...)
}

func TestALeaderHandsOverOnlyToAMuchFasterMajority(t *testing.T) {
	type voters = []progressResponse
	with := func(s syncTimes) progressResponse { return progressResponse{Syncs: s, keepsUp: true} }
	fast, slow := with(syncsOf(0, 0)), with(syncsOf(6, 500))
	far, low, behind := fast, fast, fast
	far.roundTrip = 300 * time.Millisecond
	low.DiskLow = true
	behind.keepsUp = false
	recovered := with(append(syncTimes{time.Millisecond}, syncsOf(10, 3000)...))
	for _, c := range []struct {
		name   string
		leader syncTimes
		others voters
		want   raft.ServerID
	}{
		{"it crawls", slow.Syncs, voters{fast, fast}, "0"},
		{"it hangs", syncsOf(1, 3000), voters{fast, fast}, "0"},
		{"another disk has just recovered", syncsOf(1, 3000), voters{fast, recovered}, "0"},
		{"a near voter is preferred", slow.Syncs, voters{far, fast}, "1"},
		{"a voter without space can't lead", slow.Syncs, voters{low, fast}, "1"},
		{"three of five are faster", slow.Syncs, voters{slow, fast, fast, fast}, "1"},
		{"a short stall", syncsOf(1, 2900), voters{fast, fast}, ""},
		{"a few large entries", syncsOf(4, 500), voters{fast, fast}, ""},
		{"it has recovered", recovered.Syncs, voters{fast, fast}, ""},
		{"slower, but fast enough", syncsOf(keptSyncs, 90), voters{fast, fast}, ""},
		{"all have just become slow", slow.Syncs, voters{with(syncsOf(4, 400)), with(syncsOf(5, 400))}, ""},
		{"all hang", syncsOf(1, 3000), voters{with(syncsOf(1, 2900)), with(syncsOf(1, 2900))}, ""},
		{"two of three are slow", slow.Syncs, voters{slow, fast}, ""},
		{"the majority needs this disk anyway", slow.Syncs, voters{behind, fast}, ""},
		{"one of two voters", slow.Syncs, voters{fast}, ""},
		{"an older release", slow.Syncs, voters{with(nil), fast}, ""},
	} {
		var servers []raft.Server
		progress := map[raft.ServerID]progressResponse{}
		for i, p := range c.others {
			id := raft.ServerID(strconv.Itoa(i))
			servers = append(servers, raft.Server{ID: id})
			progress[id] = p
		}
		var got raft.ServerID
		if successor := fasterLeader(c.leader, servers, progress); successor != nil {
			got = successor.ID
		}
		if got != c.want {
			t.Errorf("%s: the successor is %q, want %q", c.name, got, c.want)
		}
	}
}

func TestALeaderWithAnIllDiskHandsOver(t *testing.T) {
	for _, illness := range []string{"crawls", "sync hangs", "write hangs"} {
		t.Run(illness, func(t *testing.T) {
			c := newTestCluster(t)
			held := map[string]*fullDisk{"n1": newFullDisk(), "n2": newFullDisk(), "n3": newFullDisk()}
			c.opts = func(_ string, o *nodeOptions) {
				o.useDefaultTimers()
				o.LogWriteLimit = time.Hour
				o.TickInterval = time.Hour
			}
			c.parts = func(id string, p *Parts) {
				if illness == "write hangs" {
					p.Log = watchedLog{Store: p.Log, appended: func([]*raft.Log) { held[id].wait() }}
				} else {
					p.Log = slowSync{p.Log, held[id]}
				}
			}
			c.three()
			ill := c.leader()
			ill.waitForAddresses(t)
			if illness == "crawls" {
				waitFor(t, "it hands over", func() bool {
					ill.disk.mu.Lock()
					defer ill.disk.mu.Unlock()
					ill.disk.times = syncsOf(6, 500)
					return !ill.replica.leads()
				})
			} else {
				held[ill.id].set(true)
				t.Cleanup(func() { held[ill.id].set(false) })
				_, err := ill.Propose(t.Context(), put("stuck", "x"))
				if contract.Outcome(err) != contract.OutcomeUnknown || errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("the write in flight: %v", err)
				}
				if _, err := ill.Propose(t.Context(), put("later", "x")); err != nil && !errors.Is(err, contract.ErrNoLeader) {
					t.Errorf("a later write: %v", err)
				}
				if ill.Leader().Self {
					t.Error("it still draws writes to itself")
				}
			}
			_, err := c.leader(ill.id).Propose(t.Context(), put("d", "after"))
			must(t, err)
			held[ill.id].set(false)
			ill.waitTitle(t, "after")
		})
	}
}

// The harness fails the test if the node calls Fatal.
func TestTheOnlyVoterWaitsForItsDisk(t *testing.T) {
	const limit = 50 * time.Millisecond
	c := newTestCluster(t)
	held := newFullDisk()
	c.opts = func(_ string, o *nodeOptions) { o.LogWriteLimit = limit }
	c.parts = func(_ string, p *Parts) { p.Log = slowSync{p.Log, held} }
	n := c.start("n1", 1)
	c.allReady()
	held.set(true)
	t.Cleanup(func() { held.set(false) })
	outcome := make(chan error, 1)
	go func() {
		_, err := n.Propose(t.Context(), put("d", "x"))
		outcome <- err
	}()
	waitFor(t, "the status shows the wait", func() bool { return n.LocalStatus().SyncSeconds > 10*limit.Seconds() })
	held.set(false)
	must(t, <-outcome)
}

// hangingDisks starts three nodes whose syncs the test can hold. exits gets the ids of those that call Fatal.
func hangingDisks(
	t *testing.T, waits *logSearch, writeLimit time.Duration,
) (c *testCluster, held map[string]*fullDisk, exits chan string) {
	t.Helper()
	c = newTestCluster(t)
	held = map[string]*fullDisk{"n1": newFullDisk(), "n2": newFullDisk(), "n3": newFullDisk()}
	exits = make(chan string, len(held))
	c.opts = func(id string, o *nodeOptions) {
		o.useDefaultTimers()
		o.LogWriteLimit = writeLimit
		o.TickInterval = time.Hour
		o.Logger = slog.New(slog.NewTextHandler(waits, nil))
		o.Fatal = func(error) { exits <- id }
	}
	c.parts = func(id string, p *Parts) { p.Log = slowSync{p.Log, held[id]} }
	c.three()
	t.Cleanup(func() {
		for _, disk := range held {
			disk.set(false)
		}
	})
	return c, held, exits
}

func TestNoNodeExitsWhileAllDisksStall_Timed(t *testing.T) {
	testenv.Timed(t)
	waits := &logSearch{text: "this node keeps waiting"}
	c, held, exits := hangingDisks(t, waits, 2*time.Second)
	leader := c.leader()
	// A leader that stalls in an entry which the followers have already synced sends them nothing to stall in.
	leader.waitForAddresses(t)
	for _, disk := range held {
		disk.set(true)
	}
	go func() { _, _ = leader.Propose(t.Context(), put("d", "x")) }()
	for _, n := range c.running() {
		waitFor(t, n.id+" is well past its limit", func() bool { return n.disk.waiting() > 3*n.o.LogWriteLimit/2 })
		must(t, n.readAt(t.Context(), contract.Local))
	}
	for _, disk := range held {
		disk.set(false)
	}
	c.write("after", "x")
	if len(exits) > 0 || !waits.found.Load() {
		t.Errorf("%d nodes have exited; the wait is logged: %v", len(exits), waits.found.Load())
	}
}

func TestANodeExitsForItsDiskOnlyIfTheOthersCanGoOn(t *testing.T) {
	c, _, _ := hangingDisks(t, &logSearch{}, 2*time.Second)
	ill := c.follower()
	waitFor(t, "both others are well", ill.othersCanGoOn)
	c.stop(c.others(ill.id)[0])
	if !ill.keepWaitingForDisk("sync") {
		t.Error("it exits, although only one other voter of three is left")
	}
}
