package cluster

import (
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/cluster/raftlog"
)

// windowOver returns a window at the beginning of a new log. Each run is a number of entries, and the bytes of data in
// each of them.
func windowOver(t *testing.T, runs ...[2]int) *applyWindow {
	t.Helper()
	log, err := raftlog.Open(openTestLog(t, t.TempDir()), raftlog.Options{})
	must(t, err)
	t.Cleanup(func() { must(t, log.Close()) })
	var entries []*raft.Log
	for _, run := range runs {
		count, data := run[0], make([]byte, run[1])
		for range count {
			entries = append(entries, &raft.Log{Index: uint64(len(entries) + 1), Data: data})
		}
	}
	must(t, log.StoreLogs(entries))
	return newApplyWindow(&replica{entries: log})
}

func TestTheWindowLimitsTheCommitIndex(t *testing.T) {
	const far = 1 << 50
	for _, c := range []struct {
		name         string
		log          [][2]int
		incoming     []entrySize
		commit, want uint64
	}{
		{"a node that keeps up", [][2]int{{5, 100}}, []entrySize{{6, 100}}, 6, 6},
		{"large entries", [][2]int{{10, 2e6}}, nil, 10, 8},
		{"small entries", [][2]int{{500, 10}}, nil, 500, 128},
		{"no-ops take no room", [][2]int{{500, 0}, {1, 10}}, nil, 501, 501},
		{"incoming entries count", [][2]int{{7, 2e6}}, []entrySize{{8, 2e6}, {9, 2e6}}, 9, 8},
		{"entries that will be replaced don't count", [][2]int{{10, 2e6}}, []entrySize{{9, 100}}, 9, 9},
		{"entries after a snapshot", nil, []entrySize{{far, 100}}, far, far},
	} {
		w := windowOver(t, c.log...)
		if got := w.limit(c.commit, c.incoming); got != c.want {
			t.Errorf("%s: the commit index is %d, want %d", c.name, got, c.want)
		}
	}
}

// A follower's state machine hangs. The follower stores entries all the same, so Raft's main loop is alive, but it
// keeps few of them in memory. After a restart with that log, the same holds.
func TestAFollowerQueuesOnlyAWindowOfEntries(t *testing.T) {
	for name, load := range map[string]struct{ entries, bytes int }{"large": {30, 1 << 20}, "small": {3000, 1}} {
		t.Run(name, func(t *testing.T) {
			c := newTestCluster(t)
			c.opts = func(id string, o *nodeOptions) { o.Learner = id == "n2" }
			c.start("n1", 1)
			follower := c.start("n2", 0, "n1")
			c.allReady()
			release := follower.sm.setHold()
			t.Cleanup(release)
			for i := range load.entries {
				c.write("filler", strings.Repeat("x", load.bytes)+strconv.Itoa(i))
			}
			checkBound := func(title string) {
				last := c.write("d", title).GetIndex()
				waitFor(t, "the follower has the log", func() bool { return follower.replica.raft.Load().LastIndex() >= last })
				applied, _ := follower.sm.Applied()
				if queued := follower.entries.BytesBetween(applied, follower.replica.commitIndex()); queued > applyWindowBytes {
					t.Errorf("%s: %d bytes are queued", title, queued)
				}
				if load.bytes*load.entries > applyWindowBytes {
					checkHeartbeatsOvertake(t, follower.replica.inbox.Load())
				}
				release()
				follower.waitTitle(t, title)
			}
			checkBound("running")

			c.stop("n2")
			follower.sm = newMachine() // as after a power cut
			release = follower.sm.setHold()
			t.Cleanup(release)
			c.start("n2", 0, "n1")
			checkBound("restarted")
		})
	}
}

// checkHeartbeatsOvertake sends requests through a second inbox with the window of a backlogged node.
func checkHeartbeatsOvertake(t *testing.T, of *inbox) {
	t.Helper()
	waitFor(t, "the node is backlogged", of.window.isBacklogged)
	var admitted []any
	b := newInbox(of.transport, func(rpc raft.RPC) bool {
		admitted = append(admitted, rpc.Command)
		return false
	}, of.window)
	entries := &raft.AppendEntriesRequest{Term: 1, Entries: []*raft.Log{{Index: 1}}}
	heartbeat := &raft.AppendEntriesRequest{Term: 1}
	b.receive(t.Context(), raft.RPC{Command: entries})
	b.receive(t.Context(), raft.RPC{Command: heartbeat})
	b.passDelayed(t.Context())
	if !slices.Equal(admitted, []any{heartbeat, entries}) {
		t.Error("the append wasn't delayed until after the heartbeat")
	}
}

// watchedLog is a log with optional hooks, which it calls when entries are read or appended.
type watchedLog struct {
	raftlog.Store
	read     func(index uint64)
	appended func(entries []*raft.Log)
}

func (l watchedLog) GetLog(index uint64, entry *raft.Log) error {
	if l.read != nil {
		l.read(index)
	}
	return l.Store.GetLog(index, entry)
}

func (l watchedLog) StoreLogs(entries []*raft.Log) error {
	if l.appended != nil {
		l.appended(entries)
	}
	return l.Store.StoreLogs(entries)
}

func TestANewLeaderReadsALongLogAsItIsApplied(t *testing.T) {
	const entryBytes, window = 1 << 20, replayWindowBytes >> 20
	c := newTestCluster(t)
	n := c.start("n1", 1)
	first := c.write("d", "first").GetIndex()
	for range window + 20 {
		c.write("filler", strings.Repeat("x", entryBytes))
	}
	c.write("d", "last")
	c.stop("n1")

	n.sm = newMachine()
	release := n.sm.setHold()
	t.Cleanup(release)
	var readsInside, readsBeyond atomic.Int32 // Raft reads each entry once at its start, and again to apply it
	c.parts = func(_ string, p *Parts) {
		p.Log = watchedLog{Store: p.Log, read: func(index uint64) {
			applied, _ := n.sm.Applied()
			switch {
			case index == first+window-2:
				readsInside.Add(1)
			case index == first+window+5 && applied == 0:
				readsBeyond.Add(1)
			}
		}}
	}
	c.start("n1", 1)
	waitFor(t, "Raft fills the window", func() bool { return readsInside.Load() == 2 })
	rounds := func() uint64 {
		n.reads.mu.Lock()
		defer n.reads.mu.Unlock()
		return n.reads.rounds
	}
	before := rounds()
	waitFor(t, "the node has run on for a while", func() bool { return rounds() > before+3 })
	if readsBeyond.Load() != 1 {
		t.Error("an entry beyond the window was queued before anything was applied")
	}

	// The node is stopped in the middle of its first batch. Raft may then drop any later batch, so no later batch may
	// be applied.
	closed := make(chan struct{})
	go func() {
		defer close(closed)
		c.stop("n1")
	}()
	waitFor(t, "it stops", n.guarded.stopped.Load)
	release()
	<-closed
	if applied, _ := n.sm.Applied(); applied > first+maxAppendEntries {
		t.Errorf("entry %d was applied during the shutdown", applied)
	}
	c.start("n1", 1).waitTitle(t, "last")
	n.sm.get(func(s *machineState) {
		if s.Changes != window+22 {
			t.Errorf("%d of %d writes are applied", s.Changes, window+22)
		}
	})
}
