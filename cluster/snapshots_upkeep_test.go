package cluster

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/raftlog"
)

// A node that refuses writes never reaches the sizes that trigger a flush or a snapshot. It must free the space of its
// memtables and its log all the same.
func TestALowDiskGetsItsSpaceBackWithoutWrites(t *testing.T) {
	const threshold = 1 << 30
	for name, left := range map[string]uint64{
		"low": threshold / 2, "full": threshold / 8, "too low for a write": threshold + 1,
	} {
		t.Run(name, func(t *testing.T) {
			var unflushed atomic.Uint64
			refused := make(chan struct{})
			c := newTestCluster(t)
			c.opts = func(_ string, o *nodeOptions) {
				o.tuning.upkeepInterval = 20 * time.Millisecond
				o.Admission.DiskLowBytes = threshold
				o.Admission.DiskFree = func() (uint64, uint64, error) { return 2 * threshold, 1 << 40, nil }
			}
			c.parts = func(_ string, p *Parts) {
				p.Unflushed = unflushed.Load
				p.BeforeSnapshot = func() error {
					select {
					case <-refused:
					case <-t.Context().Done():
					}
					unflushed.Store(0)
					return nil
				}
			}
			n := c.start("n1", 0)
			c.allReady()
			unflushed.Store(2*threshold - left)
			waitFor(t, "a write is refused", func() bool {
				_, err := n.Propose(t.Context(), put("d", "x"))
				return reasonOf(err) == contract.DiskLow
			})
			close(refused)
			c.write("d", "y")
			waitFor(t, "a snapshot", func() bool { return n.snapshots.index() > 0 })
		})
	}
}

// The log is far shorter than SnapshotBytes. But the disk would be low before it gets that long.
func TestASnapshotIsTakenBeforeASmallDiskIsLow(t *testing.T) {
	const threshold = 1000 << 20
	c := newTestCluster(t)
	c.opts = func(_ string, o *nodeOptions) {
		o.SnapshotBytes = 1 << 20
		o.Admission.DiskLowBytes = threshold
		o.Admission.DiskFree = func() (uint64, uint64, error) { return threshold/5*6 + 300<<10, 1 << 40, nil }
	}
	n := c.start("n1", 0)
	c.allReady()
	for range 10 {
		c.write("d", strings.Repeat("x", 10<<10))
	}
	waitFor(t, "a snapshot", func() bool { return n.snapshots.index() > 0 })
	if n.gate.NeedsSpace(time.Time{}) {
		t.Error("a write was refused")
	}
}

// largeSnapshots lists each snapshot with a size of 1 GiB.
type largeSnapshots struct{ raft.SnapshotStore }

func (s largeSnapshots) List() (list []*raft.SnapshotMeta, err error) {
	stored, err := s.SnapshotStore.List()
	for _, m := range stored {
		large := *m
		large.Size = 1 << 30
		list = append(list, &large)
	}
	return list, err
}

// A compaction after the last write has replaced the files that the snapshot links.
func TestAStaleSnapshotIsReplacedBeforeAWriteIsRefused(t *testing.T) {
	const threshold = 1000 << 20
	var stale atomic.Value
	c := newTestCluster(t)
	c.opts = func(_ string, o *nodeOptions) {
		o.tuning.upkeepInterval = 20 * time.Millisecond
		o.Admission.DiskLowBytes = threshold
		o.Admission.DiskFree = func() (uint64, uint64, error) { return threshold/5*6 + 40<<20, 1 << 40, nil }
	}
	c.parts = func(_ string, p *Parts) {
		p.Snapshots = largeSnapshots{p.Snapshots}
		p.StaleBytes = func(id string) uint64 { return oneIf(stale.Load() == id) * 20 << 20 }
	}
	n := c.start("n1", 0)
	c.allReady()
	c.write("d", "x")
	_, err := n.Snapshot(t.Context())
	must(t, err)
	old, err := newestSnapshot(n.snapshots.store)
	must(t, err)
	c.write("d", "y")
	stale.Store(old.ID)
	waitFor(t, "a new snapshot", func() bool { return n.snapshots.index() > old.Index })
	if n.gate.NeedsSpace(time.Time{}) {
		t.Error("a write was refused")
	}
}

// No reader needs the log, and it is far shorter than TrailingBytes.
func TestOnlyTheDefaultTrailingLogGivesWayOnASmallDisk(t *testing.T) {
	const threshold, least = 1000 << 20, 4 << 20
	for _, isDefault := range []bool{true, false} {
		var free atomic.Uint64
		free.Store(2 * threshold)
		c := newTestCluster(t)
		c.opts = func(_ string, o *nodeOptions) {
			o.HoldForMembers = isDefault
			o.Admission.DiskLowBytes = threshold
			o.Admission.DiskFree = func() (uint64, uint64, error) { return free.Load(), 1 << 40, nil }
		}
		n := c.start("n1", 0)
		c.allReady()
		for range 12 {
			c.write("d", strings.Repeat("x", 512<<10))
		}
		_, err := n.Snapshot(t.Context())
		must(t, err)
		if oldest := n.OldestEntry(); oldest != 1 {
			t.Fatalf("the disk has room, and the log begins at %d", oldest)
		}
		free.Store(threshold / 5 * 6)
		c.write("d", "y")
		_, err = n.Snapshot(t.Context())
		must(t, err)
		if got := n.entries.Bytes(); isDefault && (got > least || got < least/2) {
			t.Errorf("the log has %d bytes, want nearly %d", got, least)
		}
		if oldest := n.OldestEntry(); !isDefault && oldest != 1 {
			t.Errorf("the operator has set the trailing log, and it begins at %d", oldest)
		}
	}
}

// The follower refuses the entries that it missed, so Raft delivers none and can't take a snapshot.
func TestAFollowerRestartedWithAFullDiskTruncatesItsLog(t *testing.T) {
	c := newShortLogCluster(t)
	c.start("n1", 0)
	follower := c.start("n2", 0, "n1")
	c.write("d", "x")
	follower.waitTitle(t, "x")
	c.stop("n2")
	c.write("d", "y")

	var log raftlog.Store
	c.parts = func(_ string, p *Parts) { log = p.Log }
	shortLog := c.opts
	c.opts = func(id string, o *nodeOptions) {
		shortLog(id, o)
		o.Admission.DiskLowBytes = 1 << 30
		o.Admission.DiskFree = func() (uint64, uint64, error) {
			first, err := log.FirstIndex()
			if first > 1 {
				return plenty, 1 << 40, err
			}
			return 2 * snapshotRoom, 1 << 40, err
		}
	}
	c.start("n2", 0).waitTitle(t, "y")
}
