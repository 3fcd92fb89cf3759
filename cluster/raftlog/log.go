package raftlog

import (
	"errors"
	"fmt"
	"math"
	"runtime"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/storage/failpoint"
)

// entryOverhead is added to the data of each entry, for its record and its
// location in memory. Without it, a log of many tiny entries would look free.
const entryOverhead = 64

// deleteBytes is how much of the beginning of the log is deleted at once. Removing files can take a second for each
// GiB. Appends wait meanwhile, and a deletion that exceeds Options.WriteLimit ends the process.
const deleteBytes = 256 << 20

// Log is a fail-stop raft.LogStore that knows how many bytes are behind each
// index. snipdb bounds its log in bytes, while raft counts entries, which may
// have 20 bytes or 2 MiB.
//
// It does not implement raft.MonotonicLogStore. raft would then drop the whole
// log after installing a snapshot, also entries above the snapshot that this
// node has acknowledged, if an InstallSnapshot that the leader gave up arrives
// late (the Raft paper, figure 13, rule 6, says to retain them).
type Log struct {
	store   Store
	guard   *guard
	metrics *metrics

	mu    sync.Mutex // guards the fields below; never held over I/O
	sizes sizes
	// syncing is the first entry that StoreLogsAsync is still syncing; 0: there is none.
	syncing uint64
	synced  *sync.Cond
}

// Open returns a log over a store, which it owns.
func Open(store Store, o Options) (*Log, error) {
	l := &Log{store: store, guard: newGuard("log", o)}
	l.synced = sync.NewCond(&l.mu)
	if err := l.scan(); err != nil {
		return nil, fmt.Errorf("raftlog: scan log: %w", err)
	}
	l.metrics = newMetrics(o.Registerer, l.Bytes)
	return l, nil
}

// scan notes the sizes of all entries.
func (l *Log) scan() error {
	first, err := l.store.FirstIndex()
	if err != nil || first == 0 {
		return err
	}
	last, err := l.store.LastIndex()
	if err != nil {
		return err
	}
	for index := first; index <= last; index++ {
		l.sizes.add(index, l.store.EntryBytes(index)+entryOverhead)
	}
	return nil
}

// EntrySize is what an entry counts for in all limits.
func EntrySize(l *raft.Log) uint64 {
	return uint64(len(l.Data)) + uint64(len(l.Extensions)) + entryOverhead
}

// FirstIndex returns the lowest index, 0 if the log is empty.
func (l *Log) FirstIndex() (uint64, error) {
	first, err := l.store.FirstIndex()
	return first, l.checkRead("first index", err)
}

// LastIndex returns the highest index, 0 if the log is empty.
func (l *Log) LastIndex() (uint64, error) {
	last, err := l.store.LastIndex()
	return last, l.checkRead("last index", err)
}

// GetLog reads an entry; raft.ErrLogNotFound if there is none.
func (l *Log) GetLog(index uint64, entry *raft.Log) error {
	return l.checkRead("read entry", l.store.GetLog(index, entry))
}

// Record returns an entry as it is stored, the same on all nodes; raft.ErrLogNotFound if
// there is none.
func (l *Log) Record(index uint64) ([]byte, error) {
	var entry raft.Log
	if err := l.GetLog(index, &entry); err != nil {
		return nil, err
	}
	entry.AppendedAt = time.Time{} // each node's own
	return appendRecord(nil, &entry)
}

// checkRead makes failed reads fatal: an entry that can't be read can't be
// replicated or applied, and raft panics on it at best.
func (l *Log) checkRead(operation string, err error) error {
	if err == nil || errors.Is(err, raft.ErrLogNotFound) {
		return err
	}
	err = fmt.Errorf("raftlog: log: %s: %w", operation, err)
	l.guard.fail(err)
	return err
}

// StoreLog writes one entry.
func (l *Log) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

// StoreLogs writes entries in one write. They are durable when it returns.
func (l *Log) StoreLogs(entries []*raft.Log) error {
	if len(entries) == 0 {
		return nil
	}
	start := time.Now()
	if err := l.write(entries); err != nil {
		return err
	}
	return l.sync(start)
}

// StoreLogsAsync is like StoreLogs, but returns while the entries are still being
// synced. AwaitSync waits for them, and Durable says how far the log is synced.
func (l *Log) StoreLogsAsync(entries []*raft.Log) error {
	if len(entries) == 0 {
		return nil
	}
	l.AwaitSync(math.MaxUint64)
	start := time.Now()
	if err := l.write(entries); err != nil {
		return err
	}
	l.setSyncing(entries[0].Index)
	go func() {
		// The sync blocks its processor until the scheduler notices. Until then, goroutines that wait
		// for that processor can't run, and one of them may be about to send the entries to a follower.
		runtime.Gosched()
		if l.sync(start) == nil { // else the process ends
			l.setSyncing(0)
		}
	}()
	return nil
}

func (l *Log) setSyncing(index uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.syncing = index
	l.synced.Broadcast()
}

// AwaitSync returns when the entries up to an index are durable.
func (l *Log) AwaitSync(index uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for l.syncing != 0 && l.syncing <= index {
		l.synced.Wait()
	}
}

// Durable returns index, or the last durable entry before it.
func (l *Log) Durable(index uint64) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.syncing != 0 && l.syncing <= index {
		return l.syncing - 1
	}
	return index
}

func (l *Log) write(entries []*raft.Log) error {
	if err := l.checkOrder(entries); err != nil {
		return err
	}
	operation := fmt.Sprintf("write entries %d to %d", entries[0].Index, entries[len(entries)-1].Index)
	err := l.guard.do(operation, func() error {
		if err := failpoint.Error(failpoint.LogStoreBefore); err != nil {
			return err
		}
		return l.store.StoreLogs(entries)
	})
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, entry := range entries {
		size := EntrySize(entry)
		l.metrics.written.Add(float64(size))
		l.sizes.add(entry.Index, size)
	}
	return nil
}

func (l *Log) sync(start time.Time) error {
	failpoint.Hit(failpoint.LogStoreUnsynced)
	if err := l.guard.do("sync", l.store.Sync); err != nil {
		return err
	}
	failpoint.Hit(failpoint.LogStoreAfter)
	l.metrics.write.Observe(time.Since(start).Seconds())
	return nil
}

// checkOrder holds invariant L1. raft truncates before it overwrites; if it
// ever doesn't, the log is not what it believes.
func (l *Log) checkOrder(entries []*raft.Log) error {
	l.mu.Lock()
	last := l.sizes.last()
	l.mu.Unlock()
	for _, entry := range entries {
		if entry.Index <= last {
			err := fmt.Errorf("raftlog: log: L1 violated: entry %d written after entry %d", entry.Index, last)
			l.guard.fail(err)
			return err
		}
		last = entry.Index
	}
	return nil
}

// DeleteRange removes min to max, both included: the beginning or the end of the log.
func (l *Log) DeleteRange(min, max uint64) error {
	for {
		through := l.chunkEnd(min, max)
		if err := l.deleteAtOnce(min, through); err != nil || through == max {
			return err
		}
	}
}

// chunkEnd returns the last index of the next chunk to delete. A long range is deleted in chunks of deleteBytes.
func (l *Log) chunkEnd(from, to uint64) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	// A range that reaches the end of the log conflicts with the leader's log. Delete it at once, so that a crash
	// can't leave a part of it.
	if to >= l.sizes.last() {
		return to
	}
	return min(to, l.sizes.first+max(1, l.sizes.leading(deleteBytes))-1)
}

func (l *Log) deleteAtOnce(min, max uint64) error {
	start := time.Now()
	operation := fmt.Sprintf("delete entries %d to %d", min, max)
	failpoint.Hit(failpoint.LogDeleteBefore)
	if err := l.guard.do(operation, func() error { return l.store.DeleteRange(min, max) }); err != nil {
		return err
	}
	failpoint.Hit(failpoint.LogDeleteAfter)
	l.metrics.truncate.Observe(time.Since(start).Seconds())
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sizes.remove(min, max)
	return nil
}

// Close closes the store. Call it after raft has ended.
func (l *Log) Close() error {
	l.guard.stop()
	return l.store.Close()
}

// Bytes is the size of all entries.
func (l *Log) Bytes() uint64 { return l.BytesSince(0) }

// BytesSince is the size of the entries above an index.
func (l *Log) BytesSince(index uint64) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.sizes.since(index)
}

// BytesBetween is the size of the entries above one index, up to and including another.
func (l *Log) BytesBetween(after, through uint64) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.sizes.since(after) - l.sizes.since(max(after, through))
}

// EntriesIn returns how many of the newest entries fit into so many bytes.
func (l *Log) EntriesIn(bytes uint64) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.sizes.trailing(bytes)
}
