package cluster

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/cluster/raftlog"
)

const (
	// A node is much slower than another if its latency exceeds both slowLatency and slowFactor times the other's.
	slowLatency = 100 * time.Millisecond
	slowFactor  = 8
	// A disk is judged by its latest syncs, which must add up to syncSampleTime, so that a short stall causes no
	// leadership transfer. A single write that has waited for syncSampleTime counts as hanging.
	syncSampleTime = 3 * time.Second
	// keptSyncs is how many sync times a node keeps: enough for slow syncs to add up to syncSampleTime.
	keptSyncs = int(syncSampleTime / slowLatency)
)

func isMuchSlower(this, other time.Duration) bool { return this > max(slowLatency, slowFactor*other) }

// syncTimes says how long a node's last appends to its log took, each with its sync. The newest is first.
type syncTimes []time.Duration

// sample returns the newest times that add up to syncSampleTime. If all times together are less, it returns them all,
// and complete is false.
func (s syncTimes) sample() (newest syncTimes, complete bool) {
	var sum time.Duration
	for i, took := range s {
		sum += took
		if sum >= syncSampleTime {
			return s[:i+1], true
		}
	}
	return s, false
}

// typical returns the median of the sample or the newest time, whichever is lower, or 0 if nothing was measured. An
// idle node rarely syncs, so its median alone would take minutes to show that the disk has recovered.
func (s syncTimes) typical() time.Duration {
	if len(s) == 0 {
		return 0
	}
	sample, _ := s.sample()
	sorted := slices.Sorted(slices.Values(sample))
	return min(s[0], sorted[(len(sorted)-1)/2])
}

// isMuchSlowerThan reports whether a leader's disk, with the times s, is much slower than a follower's. It compares the
// same number of recent syncs from each. Both nodes write the same entries, so large entries or a stall of all disks
// affect both sides alike. One slow outlier never favors a transfer, because the leader is judged by its median and the
// follower by its mean.
func (s syncTimes) isMuchSlowerThan(follower syncTimes) bool {
	sample, complete := s.sample()
	if !complete || len(follower) == 0 {
		return false
	}
	paired := follower[:min(len(sample), len(follower))]
	var sum time.Duration
	for _, took := range paired {
		sum += took
	}
	return isMuchSlower(s.typical(), sum/time.Duration(len(paired)))
}

// timedStore measures the appends to a log, from the write to the end of its sync.
type timedStore struct {
	raftlog.Store

	mu    sync.Mutex // guards the fields below
	began time.Time  // when the append in progress began; zero if there is none
	times syncTimes
}

func (t *timedStore) StoreLogs(entries []*raft.Log) error {
	t.mu.Lock()
	if t.began.IsZero() { // a former leader may still be syncing its last entry
		t.began = time.Now()
	}
	t.mu.Unlock()
	return t.Store.StoreLogs(entries)
}

func (t *timedStore) Sync() error {
	err := t.Store.Sync()
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.began.IsZero() {
		t.times = slices.Insert(t.times[:min(len(t.times), keptSyncs-1)], 0, time.Since(t.began))
		t.began = time.Time{}
	}
	return err
}

// waiting returns how long the append in progress has taken so far, or 0 if there is none.
func (t *timedStore) waiting() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.began.IsZero() {
		return 0
	}
	return time.Since(t.began)
}

func (t *timedStore) hangs() bool { return t.waiting() >= syncSampleTime }

// recent returns the durations of the latest appends. It includes the append in progress once that has taken longer
// than the previous append.
func (t *timedStore) recent() syncTimes {
	t.mu.Lock()
	times := slices.Clone(t.times)
	t.mu.Unlock()
	if waiting := t.waiting(); waiting > 0 && (len(times) == 0 || waiting > times[0]) {
		return slices.Insert(times, 0, waiting)
	}
	return times
}

// timedVotes measures the writes of the term and the vote.
type timedVotes struct {
	raft.StableStore
	// wrote is told how long each write took.
	wrote func(time.Duration)
	// began is when the write in progress began, or nil. Raft makes one write at a time.
	began atomic.Pointer[time.Time]
}

func (t *timedVotes) Set(key, value []byte) error {
	return t.measure(func() error { return t.StableStore.Set(key, value) })
}

func (t *timedVotes) SetUint64(key []byte, value uint64) error {
	return t.measure(func() error { return t.StableStore.SetUint64(key, value) })
}

func (t *timedVotes) measure(write func() error) error {
	began := time.Now()
	t.began.Store(&began)
	err := write()
	t.began.Store(nil)
	t.wrote(time.Since(began))
	return err
}

// waiting returns how long the write in progress has taken so far, or 0 if there is none.
func (t *timedVotes) waiting() time.Duration {
	if began := t.began.Load(); began != nil {
		return time.Since(*began)
	}
	return 0
}

// keepWaitingForDisk implements raftlog.Options.KeepWaiting. A node with a hung disk exits, so that the other voters go
// on without it. If they can't, exiting would only stop its reads too: they may be too few, or their disks may stall
// as well, as on shared storage. A node whose Raft is still starting knows no other voters yet, and blocks none.
func (g *Group) keepWaitingForDisk(operation string) bool {
	if g.fencing.closing.Load() || g.othersCanGoOn() {
		return false
	}
	g.log.Warn("the disk does not answer; this node keeps waiting, because the others can't go on without it: "+
		"check the disk", "operation", operation)
	return true
}

// othersCanGoOn asks the other voters, and reports whether those that can write are a majority without this node.
//
// A voter with nothing to write counts as able to, even if its disk stalls too. Demanding proof would keep a hung
// leader alive when its successor hangs as well, and then its heartbeats would block the healthy majority.
func (g *Group) othersCanGoOn() bool {
	others := g.replica.otherVoters()
	voters := len(others)
	if g.replica.isVoter() {
		voters++
	}
	// In a stall of all disks, another node's write may have begun some seconds after this one's.
	stall := g.o.LogWriteLimit / 4
	well := 0
	for _, p := range g.roster.progress(g.tasks.ctx, others) {
		if p.Running && !p.DiskFull && p.DiskWait < stall {
			well++
		}
	}
	return well > voters/2
}
