package cluster

import (
	"context"
	"iter"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/raftlog"
	"github.com/snipdb/snipdb/fsm/command"
)

const (
	// applyWindowBytes bounds the entries that a follower has queued for its state machine. Most of them share their
	// memory with the log cache.
	applyWindowBytes = logCacheBytes
	// applyWindowEntries is the number of batches that Raft's queue holds. A batch may be a single entry.
	applyWindowEntries = 128
	// replayWindowBytes replaces applyWindowBytes while a new leader applies its log. It must exceed the largest batch,
	// because the state machine gets no entry of a batch until Raft has read the whole batch.
	replayWindowBytes = (maxAppendEntries + 1) * command.MaxEntryBytes
	// replayPoll is how often a new leader checks whether there is room for the next entry.
	replayPoll = 5 * time.Millisecond
	// drainTimeout is how long a stopping leader waits for Raft to deliver the unapplied entries: see drain.
	drainTimeout = 5 * time.Second
)

// emptyEntryBytes is the size of a no-op or a barrier. The state machine never gets these, so nothing may wait for
// them to be applied.
var emptyEntryBytes = raftlog.EntrySize(new(raft.Log))

// applyWindow is sliding-window flow control between Raft and the state machine (invariant G8).
//
// As soon as Raft knows that entries are committed, it reads them all into a queue in memory. That queue takes up to
// 4 GiB, and when it is full, Raft's main loop blocks and answers no heartbeat. So the entries beyond the window are
// left on the disk:
//
//   - A follower tells its Raft a lower commit index than the leader's (limit), and raises it as entries are applied.
//   - A leader's Raft computes the commit index itself, so its reads of the log wait instead (awaitRoom). A leader
//     sends its heartbeats from other goroutines.
type applyWindow struct {
	replica  *replica
	throttle *applyThrottle
	// start is the last entry that has left Raft's queue. After a restart it is below the applied index, because Raft
	// delivers everything since its snapshot again.
	start atomic.Uint64
	// moved wakes the inbox when start has changed.
	moved chan struct{}
}

func newApplyWindow(r *replica) *applyWindow {
	return &applyWindow{replica: r, moved: make(chan struct{}, 1)}
}

// slideTo notes that the state machine has finished with the entries up to an index.
func (w *applyWindow) slideTo(index uint64) {
	w.start.Store(index)
	select {
	case w.moved <- struct{}{}:
	default:
	}
}

// entrySize holds the index and the size of an entry, so that the entry's data can be garbage collected.
type entrySize struct{ index, bytes uint64 }

func sizesOf(entries []*raft.Log) []entrySize {
	sizes := make([]entrySize, len(entries))
	for i, entry := range entries {
		sizes[i] = entrySize{index: entry.Index, bytes: raftlog.EntrySize(entry)}
	}
	return sizes
}

// limit returns the commit index that Raft may be told: commit, or the last index in the window if that is lower.
// incoming describes the entries that Raft is about to append to the log.
func (w *applyWindow) limit(commit uint64, incoming []entrySize) uint64 {
	var entries, bytes, allowed uint64
	for index, size := range w.unapplied(incoming) {
		if index > commit {
			break
		}
		if size == emptyEntryBytes {
			continue
		}
		if entries == 0 { // not earlier, so that an idle node doesn't look at its disk for each request
			allowed = w.throttle.entries(w.replica.entries.BytesSince(w.start.Load()))
		}
		entries++
		bytes += size
		switch {
		case bytes > applyWindowBytes || entries > allowed:
			return index - 1
		case entries == applyWindowEntries:
			// The window moves by whole batches, which are cheaper to apply than single entries.
			return index - index%maxAppendEntries
		}
	}
	return commit
}

// unapplied yields the index and the size of each entry after start, first from the log and then the incoming ones.
func (w *applyWindow) unapplied(incoming []entrySize) iter.Seq2[uint64, uint64] {
	return func(yield func(index, size uint64) bool) {
		log := w.replica.entries
		start := w.start.Load()
		first, _ := log.FirstIndex() // an error of the log ends the process
		last, _ := log.LastIndex()
		if len(incoming) > 0 {
			last = min(last, incoming[0].index-1)
		}
		for index := max(first, start+1); index <= last; index++ {
			if !yield(index, log.BytesBetween(index-1, index)) {
				return
			}
		}
		for _, entry := range incoming {
			if entry.index > start && !yield(entry.index, entry.bytes) {
				return
			}
		}
	}
}

// isBacklogged reports whether the unapplied log is larger than the window, and the state machine has committed entries
// to work on. If it has none, delaying an append would make no room, because only the leader's next request can commit
// more entries.
func (w *applyWindow) isBacklogged() bool {
	log := w.replica.entries
	start := w.start.Load()
	if log.BytesSince(start) <= applyWindowBytes {
		return false
	}
	commit := w.replica.commitIndex()
	return commit > start && log.BytesBetween(start, commit) > (commit-start)*emptyEntryBytes
}

// awaitRoom delays Raft's read of a committed entry that Raft has yet to queue for the state machine. It returns once
// the entry is within replayWindowBytes of start, or the context ends. Reads of other entries don't wait.
func (w *applyWindow) awaitRoom(ctx context.Context, index uint64) {
	r := w.replica.raft.Load()
	isBeingQueued := r != nil && r.AppliedIndex() < index && index <= r.CommitIndex()
	if !isBeingQueued {
		return
	}
	for w.replica.entries.BytesBetween(w.start.Load(), index) > replayWindowBytes && contract.Pause(ctx, replayPoll) {
	}
}

// drain is called when the node stops, while the state machine discards all entries. It waits until a leader's Raft has
// queued all committed entries. If Raft were shut down first, nothing would empty the queue, and Raft would read the
// rest of the log into memory.
func (w *applyWindow) drain() {
	ctx, cancel := context.WithTimeout(context.Background(), drainTimeout)
	defer cancel()
	r := w.replica.raft.Load()
	commit := r.CommitIndex()
	for r.State() == raft.Leader && r.AppliedIndex() < commit && contract.Pause(ctx, replayPoll) {
	}
}
