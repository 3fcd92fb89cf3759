package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/cluster/admission"
	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

// throttledDisk is a disk with a threshold of 100 MiB, and the state machine that stores its rows there.
type throttledDisk struct {
	*applyThrottle
	left, stored uint64
	threshold    uint64
	full         bool
}

func newThrottledDisk(leftMiB uint64) *throttledDisk {
	d := &throttledDisk{left: leftMiB << 20, threshold: 100 << 20}
	d.applyThrottle = &applyThrottle{
		log:         slog.New(slog.DiscardHandler),
		gate:        d,
		storedBytes: func() uint64 { return d.stored },
	}
	return d
}

func (d *throttledDisk) Disk() admission.Disk {
	d.full = d.left < d.threshold/4 || d.full && d.left < d.threshold/2
	return admission.Disk{Left: d.left, Threshold: d.threshold, Full: d.full}
}

func (d *throttledDisk) Spare() int64 { return int64(d.left) - int64(d.threshold+d.threshold/5) }

func (d *throttledDisk) apply(entryKiB, storedKiB uint64) {
	applied := d.measure([]*raft.Log{{Data: make([]byte, entryKiB<<10)}})
	d.stored += storedKiB << 10
	applied()
}

func TestTheWindowIsNarrowOnASmallDisk(t *testing.T) {
	for leftMiB, want := range map[uint64]uint64{0: 1, 100: 2, 420: 10, 100_000: 128} {
		w := windowOver(t, [2]int{500, 10})
		w.throttle = newThrottledDisk(leftMiB).applyThrottle
		if got := w.limit(500, nil); got != want {
			t.Errorf("with %d MiB left, the commit index is %d, want %d", leftMiB, got, want)
		}
	}
}

func TestHowLongEntriesAreDelayed(t *testing.T) {
	for _, c := range []struct {
		name                                  string
		leftMiB, entries, entryKiB, storedKiB uint64
		want                                  time.Duration
	}{
		{"a disk with spare room", 121, 100, 0, 2048, 0},
		{"a burst on a low disk", 119, 5, 0, 2048, 0},
		{"more than a burst", 119, 6, 0, 2048, time.Second},
		{"delays add up", 100, 8, 0, 2048, 3 * time.Second},
		{"small amounts add up", 100, 192, 0, 64, time.Second},
		{"entries that store what they carry", 50, 100, 1024, 2048, 0},
		{"short writes with their index rows", 50, 10_000, 2, 16, 0},
		{"a huge amount", 100, 2, 0, 1 << 30, 10 * time.Second},
		{"half the room for compactions", 75, 6, 0, 2048, 2 * time.Second},
		{"no room for compactions", 30, 6, 0, 2048, 8 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			d := newThrottledDisk(c.leftMiB)
			for range c.entries {
				d.apply(c.entryKiB, c.storedKiB)
			}
			began := time.Now()
			for d.entries(0) == 0 {
				contract.Pause(t.Context(), 10*time.Millisecond)
			}
			if got := time.Since(began).Truncate(100 * time.Millisecond); got != c.want {
				t.Errorf("%s: the window is closed for %v, want %v", c.name, got, c.want)
			}
		})
	}
}

func TestABacklogStopsBeforeTheDiskIsFull(t *testing.T) {
	for _, c := range []struct {
		name                                   string
		leftMiB, entryKiB, storedKiB, leastMiB uint64
	}{
		{"short entries", 98, 0, 8 << 10, 17},
		{"padded entries", 98, 8, 136, 23},
		{"after a restart", 24, 0, 1 << 10, 23},
	} {
		synctest.Test(t, func(t *testing.T) {
			d := newThrottledDisk(c.leftMiB)
			for end := time.Now().Add(time.Hour); time.Now().Before(end); contract.Pause(t.Context(), time.Second) {
				for range d.entries(0) {
					d.left -= min(d.left, c.storedKiB<<10) // nothing can be reclaimed
					d.apply(c.entryKiB, c.storedKiB)
				}
			}
			if left := d.left >> 20; left < c.leastMiB || left >= 25 {
				t.Errorf("%s: %d MiB are left, want %d to 24", c.name, left, c.leastMiB)
			}
			for _, leftMiB := range []uint64{49, 50} { // the node takes entries again from half the threshold
				d.left = leftMiB << 20
				d.entries(0)
				contract.Pause(t.Context(), 2*time.Minute)
				if isOpen := d.entries(0) > 0; isOpen != (leftMiB == 50) {
					t.Errorf("%s: with %d MiB left, the window is open: %t", c.name, leftMiB, isOpen)
				}
			}
		})
	}
}

// Such a node's log may end with a deletion that frees its space.
func TestANearlyFullNodeAppliesWhatFitsEasily(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newThrottledDisk(450)
		d.threshold = 2 << 30
		d.apply(0, 3<<10)
		if d.entries(0) == 0 {
			t.Error("3 MiB have closed the window on a disk with 450 MiB left")
		}

		d = newThrottledDisk(110)
		d.apply(0, 3<<10)
		contract.Pause(t.Context(), time.Hour)
		d.left = 24 << 20
		if d.entries(0) == 0 {
			t.Error("the writes of an hour ago have closed the window")
		}
	})
}

func TestALongLogEndsTheDelayUnlessTheDiskIsFull(t *testing.T) {
	for _, c := range []struct{ leftMiB, logMiB, want uint64 }{{90, 1, 0}, {90, 2, 1}, {24, 2, 0}} {
		synctest.Test(t, func(t *testing.T) {
			d := newThrottledDisk(c.leftMiB)
			d.apply(0, 20<<10)
			w := windowOver(t, [2]int{int(c.logMiB), 1 << 20})
			w.throttle = d.applyThrottle
			if got := w.limit(c.logMiB, nil); got != c.want {
				t.Errorf("%+v: the commit index is %d", c, got)
			}
			if got := d.entries(0); got != c.want {
				t.Errorf("%+v: once the log is short again, the window has %d entries", c, got)
			}
		})
	}
}

// amplifyingCluster returns a cluster in which each entry stores 64 MiB, on disks with a threshold of 1 GiB.
func amplifyingCluster(t *testing.T) (*testCluster, *disks) {
	const storedBytes = 64 << 20
	d := &disks{free: map[string]*atomic.Uint64{"n1": {}, "n2": {}, "n3": {}}}
	d.set(plenty, "n1", "n2", "n3")
	c := newTestCluster(t)
	c.opts = func(id string, o *nodeOptions) {
		o.useDefaultTimers()
		o.Admission.DiskLowBytes = 1 << 30
		o.Admission.DiskFree = func() (uint64, uint64, error) { return d.free[id].Load(), 1 << 40, nil }
	}
	c.parts = func(_ string, p *Parts) {
		p.StoredBytes = func() uint64 {
			applied, _ := p.StateMachine.Applied()
			return applied * storedBytes
		}
		p.Costs = &EntryCosts{Estimate: func(_ context.Context, cmd *command.Command, _ int64) (command.Cost, error) {
			if cmd.GetMutation().GetPutDocument().GetTitle() == "light" {
				return command.Cost{Stored: 1 << 10}, nil
			}
			return command.Cost{Stored: storedBytes, Mandatory: cmd.GetIdempotency() != nil}, nil
		}}
	}
	return c, d
}

func TestALowFollowerLeavesAmplifiedEntriesInItsLog(t *testing.T) {
	c, d := amplifyingCluster(t)
	c.three()
	leader := c.leader()
	follower := c.follower()
	d.set(lowish, follower.id)
	waitFor(t, "the disk is low", func() bool { return follower.gate.Disk().Low })
	for i := range 100 { // they take the follower many minutes
		c.write("filler", fmt.Sprint(i))
	}
	last := c.write("d", "last").GetIndex()
	waitFor(t, "the follower has the log, and knows that it is committed", func() bool {
		return follower.replica.raft.Load().LastIndex() >= last && follower.replica.inbox.Load().leaderCommit.Load() >= last
	})
	_, err := follower.Snapshot(t.Context())
	must(t, err)

	eventually(t, "a bounded read fails as too stale, and doesn't blame the leader", func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer cancel()
		_, err := follower.ReadIndex(ctx, contract.Consistency{Level: contract.Bounded, MaxStaleness: time.Nanosecond})
		late := errors.Is(err, contract.ErrTooStale) && errors.Is(err, contract.ErrBehind)
		if !late || errors.Is(err, contract.ErrNoLeader) {
			return fmt.Errorf("the read's error is: %w", err)
		}
		return nil
	})

	if got := follower.succession.ownCandidacy(0).Handicap; got != handicapMayFillDisk {
		t.Errorf("the follower's handicap in an election is %d", got)
	}
	// The leader may have applied light entries since, or the follower may have restarted.
	for _, forgetful := range []*testNode{leader, follower} {
		mean := &forgetful.replica.inbox.Load().window.throttle.meanAmplified
		before := mean.Swap(0)
		var behind progressResponse
		waitFor(t, "the follower answers", func() (answers bool) {
			progress := leader.roster.progress(t.Context(), leader.replica.otherVoters())
			behind, answers = progress[raft.ServerID(follower.id)]
			return answers
		})
		mean.Store(before)
		behind.DiskLow = false // as for a moment after each compaction
		slowButCurrent := progressResponse{Applied: last, keepsUp: true, roundTrip: time.Hour}
		if behind.Applied >= last || behind.canLead() || behind.leadsBetter(slowButCurrent) {
			t.Errorf("the follower isn't behind entry %d, or could lead: %+v", last, behind)
		}
	}
	d.set(plenty, follower.id)
	follower.waitTitle(t, "last")
}

// All voters have the same log, so the one that has applied less has the other's backlog too, whatever it believes.
func TestAHeavyBacklogIsBetterThanALongerOne(t *testing.T) {
	ahead := progressResponse{Applied: 980, HeavyBacklog: true, keepsUp: true, roundTrip: time.Hour}
	for _, knows := range []bool{false, true} {
		behind := progressResponse{Applied: 500, HeavyBacklog: knows, keepsUp: true}
		if behind.leadsBetter(ahead) || !ahead.leadsBetter(behind) {
			t.Errorf("%+v is preferred to %+v", behind, ahead)
		}
	}
}

func TestQueuedWritesThatStoreMuchAreRefusedOnceTheDiskIsLow(t *testing.T) {
	c, d := amplifyingCluster(t)
	n := c.start("n1", 0)
	c.allReady()
	release := n.holdClientWrites(t)
	defer release()
	retry := put("d", "retry")
	retry.Idempotency = &command.Idempotency{Key: "k"}
	deletion := put("d", "")
	deletion.GetMutation().Op = &command.Mutation_DeleteDocument{DeleteDocument: &command.DeleteDocument{Id: "d"}}
	writes := []struct {
		name    string
		command *command.Command
		want    contract.OverloadReason
	}{
		{"the write that holds up the others", put("d", "light"), ""},
		{"a write that stores much", put("a", "heavy"), contract.DiskLow},
		{"a write that stores little", put("b", "light"), ""},
		{"a retry", retry, ""},
		{"a deletion", deletion, ""},
	}
	before := n.replica.raft.Load().LastIndex()
	done := make(chan struct{}, len(writes))
	for i, w := range writes {
		go func() {
			defer func() { done <- struct{}{} }()
			if _, err := n.Propose(t.Context(), w.command); reasonOf(err) != w.want || (err == nil) != (w.want == "") {
				t.Errorf("%s: %v", w.name, err)
			}
		}()
		waitFor(t, w.name+" is admitted", func() bool {
			commands, _ := n.gate.InFlight()
			return commands == i+1 && n.replica.raft.Load().LastIndex() > before
		})
	}
	d.set(lowish, n.id)
	waitFor(t, "the disk is low", func() bool { return n.gate.Disk().Low })
	release()
	for range writes {
		<-done
	}
}
