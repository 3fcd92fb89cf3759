package cluster

import (
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/cluster/raftlog"
)

const (
	// A node is much slower than another one if it takes more than slowLatency, and slowFactor times as long.
	slowLatency = 100 * time.Millisecond
	slowFactor  = 8
	// syncSampleTime is how long the writes must have waited in all before a disk counts as slow, so that a short stall
	// moves no leadership. A single write that has waited so long hangs.
	syncSampleTime = 3 * time.Second
	// keptSyncs is enough to fill syncSampleTime with slow syncs.
	keptSyncs = int(syncSampleTime / slowLatency)
)

func isMuchSlower(this, other time.Duration) bool { return this > max(slowLatency, slowFactor*other) }

// syncTimes says how long a node's last appends to its log took, each with its sync. The newest is first.
type syncTimes []time.Duration

// sample returns the newest times that add up to syncSampleTime, and whether there are that many.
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

// typical returns the median of the sample, or 0 if nothing was measured. If the newest sync was faster, it counts
// instead, because an idle node would take minutes to show that its disk has recovered.
func (s syncTimes) typical() time.Duration {
	if len(s) == 0 {
		return 0
	}
	sample, _ := s.sample()
	sorted := slices.Sorted(slices.Values(sample))
	return min(s[0], sorted[(len(sorted)-1)/2])
}

// isMuchSlowerThan compares a leader's disk with a follower's. Both write the same entries, so it takes equally many
// syncs of each: large entries, or a stall that all disks share, then slow down both sides. An outlier never favors a
// transfer, because the leader is judged by its median and the follower by its mean.
func (s syncTimes) isMuchSlowerThan(follower syncTimes) bool {
	sample, complete := s.sample()
	if !complete || len(follower) == 0 { // nodes of older releases report no times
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
	began time.Time  // of the append in progress; zero if there is none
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

// recent returns the last times. They include the append in progress once it has taken longer than the one before.
func (t *timedStore) recent() syncTimes {
	t.mu.Lock()
	times := slices.Clone(t.times)
	t.mu.Unlock()
	if waiting := t.waiting(); waiting > 0 && (len(times) == 0 || waiting > times[0]) {
		return slices.Insert(times, 0, waiting)
	}
	return times
}

// keepWaitingForDisk implements raftlog.Options.KeepWaiting. A node exits for a hung disk so that the other voters go
// on without it. If there are none, it would only stop serving reads too. A node whose Raft is still starting knows
// of none, and holds nobody up either.
func (g *Group) keepWaitingForDisk(operation string) bool {
	if len(g.replica.otherVoters()) > 0 || g.fencing.closing.Load() {
		return false
	}
	g.log.Warn("the disk does not answer; this node keeps waiting, because a restart wouldn't help: check the disk",
		"operation", operation)
	return true
}
