package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/cluster/admission"
	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/internal/loghold"
	"github.com/snipdb/snipdb/cluster/raftlog"
)

// checkLogEvery is how often the size of the log is checked while entries are applied.
const checkLogEvery = 250 * time.Millisecond

// On a small disk, a snapshot is due early: when the log since the last snapshot reaches 1/spareParts of the disk's
// spare bytes. Those entries also take space in RocksDB's log and in the memtables, so by then they have used about
// half of the room. But the log must have grown by at least 1/earliestParts of Options.SnapshotBytes, because each
// snapshot flushes the memtables.
const spareParts, earliestParts = 4, 16

// leastTrailingBytes is the floor when trailingBytes reduces the log that is kept after a snapshot on a small disk.
const leastTrailingBytes = 4 << 20

// installLimit is how often the same snapshot may be installed over a conflicting log.
const installLimit = 3

// snapshots takes a snapshot when the log since the last one is larger than Options.SnapshotBytes, or earlier on a
// small disk. The library's own schedule counts entries instead, and is disabled.
type snapshots struct {
	replica *replica
	log     *raftlog.Log
	store   *recordingSnapshots
	gate    *admission.Gate
	// delivered is guardedState.delivered, once Raft runs.
	delivered *atomic.Uint64
	// before is Parts.BeforeSnapshot.
	before   func() error
	metrics  *metrics
	logger   *slog.Logger
	limit    uint64 // bytes of log at which a snapshot is taken
	trailing uint64 // bytes of log that are kept after a snapshot
	hold     *loghold.Hold
	// trailingGivesWay allows keeping less log than trailing on a small disk, and at rest. It is false if the operator
	// has set the size explicitly.
	trailingGivesWay bool
	// needsTrailing is Parts.NeedsTrailingLog.
	needsTrailing func() bool
	// diverged is Group.Diverged.
	diverged func() error
	// staleBytes is Parts.StaleBytes.
	staleBytes func(snapshotID string) uint64
	// spareLogBytes is loghold.Options.SpareBytes.
	spareLogBytes func() int64
	// logFileBytes is raftlog.Store.DiskBytes.
	logFileBytes func() uint64

	upkeepInterval time.Duration
}

// run takes snapshots until the context ends or Raft stops.
func (s *snapshots) run(ctx context.Context) {
	for contract.Pause(ctx, checkLogEvery) {
		if s.replica.raft.Load().State() == raft.Shutdown {
			return
		}
		applied, _ := s.replica.state.Applied()
		if !s.isDue() {
			s.replica.waitForEntry(ctx, applied)
			continue
		}
		index, err := s.take(ctx)
		switch {
		case err == nil:
			s.logger.Info("snapshot taken", "index", index, "log_bytes", s.log.Bytes())
			// Don't try again before the next entry. After a start, Raft takes no new snapshot until it has delivered
			// an entry.
			s.replica.waitForEntry(ctx, applied)
		case ctx.Err() == nil:
			s.logger.Warn("snapshot failed; it will be tried again", "error", err)
		}
	}
}

// isDue reports whether the log has grown enough for a snapshot. The log can only be truncated after a snapshot, so on
// a small disk the snapshot is due before space runs low.
func (s *snapshots) isDue() bool {
	earliest := s.limit / earliestParts
	if s.log.Bytes() < earliest { // cheaper than reading the store
		return false
	}
	grown := s.log.BytesSince(s.index())
	switch {
	case grown >= s.limit:
		return true
	case grown < earliest:
		return false
	}
	// A full disk is left to upkeep, which checks that the flush has room.
	return int64(grown) >= s.gate.Spare()/spareParts && !s.gate.Disk().Full
}

// take takes a snapshot now, and removes the log that is no longer needed.
func (s *snapshots) take(ctx context.Context) (index uint64, err error) {
	defer func() { s.metrics.snapshot(err) }()
	if s.before != nil {
		if err := s.before(); err != nil {
			return 0, fmt.Errorf("cluster: prepare snapshot: %w", err)
		}
	}
	trailing := s.trailingEntries()
	if err := s.replica.reload(func(c *raft.ReloadableConfig) { c.TrailingLogs = trailing }); err != nil {
		return 0, fmt.Errorf("cluster: set trailing logs: %w", err)
	}
	err = s.replica.wait(ctx, s.replica.raft.Load().Snapshot())
	if err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return 0, fmt.Errorf("cluster: take snapshot: %w", err)
	}
	_, err = s.hold.Truncate(ctx)
	return s.index(), err
}

// truncateHeld removes held entries as their readers advance, until the context ends. It includes the entries that were
// already held before this node restarted.
func (s *snapshots) truncateHeld(ctx context.Context) {
	last, _ := s.log.LastIndex() // an error of the log ends the process
	s.hold.Allow(min(s.index(), last-min(last, s.trailingEntries())))
	s.hold.Run(ctx)
}

// trailingEntries converts trailingBytes to a number of entries, which the Raft library needs. The result is at least
// 1, because with 0, every follower would need the snapshot.
//
// The library counts back from the end of the log once the snapshot is complete. So if the log is shorter than
// trailingBytes, as after a purge, the result includes the further entries of average size that would fit. Otherwise
// each entry that arrives during the snapshot would push out an old entry, which a follower may still need.
func (s *snapshots) trailingEntries() uint64 {
	trailing := s.trailingBytes()
	entries := s.log.EntriesIn(trailing)
	if bytes := s.log.Bytes(); entries > 0 && bytes < trailing {
		entries += (trailing - bytes) / max(1, bytes/entries)
	}
	return max(1, entries)
}

// trailingBytes returns how much log is kept after a snapshot even if no reader needs it. On a small disk, the default
// size is reduced to leave room for writes. A little always stays, for followers that are only a moment behind.
func (s *snapshots) trailingBytes() uint64 {
	if !s.trailingGivesWay {
		return s.trailing
	}
	room := uint64(max(0, s.spareLogBytes()+int64(s.log.Bytes())))
	return min(s.trailing, max(room/spareParts, leastTrailingBytes))
}

// index returns the index of the newest snapshot, or 0 if there is none.
func (s *snapshots) index() uint64 {
	newest, err := newestSnapshot(s.store)
	if err != nil || newest == nil {
		return 0
	}
	return newest.Index
}

// supersedesLog returns the index of the newest snapshot, and whether that snapshot has made the log useless. That
// happens after an install.
func (s *snapshots) supersedesLog() (index uint64, superseded bool) {
	newest, err := newestSnapshot(s.store)
	if err != nil || newest == nil {
		return 0, false
	}
	return newest.Index, supersedes(newest, s.log)
}

// supersedes reports whether the log ends before the snapshot's index, or has a conflicting, uncommitted entry there.
func supersedes(snapshot *raft.SnapshotMeta, log raft.LogStore) bool {
	last, _ := log.LastIndex() // an error of the log ends the process
	return last < snapshot.Index || conflicts(log, snapshot)
}

// conflicts reports whether the log has an entry at the snapshot's index whose term differs from the snapshot's.
func conflicts(log raft.LogStore, snapshot *raft.SnapshotMeta) bool {
	var entry raft.Log
	return log.GetLog(snapshot.Index, &entry) == nil && entry.Term != snapshot.Term
}

// newestSnapshot returns the newest snapshot, or nil if there is none.
func newestSnapshot(store raft.SnapshotStore) (*raft.SnapshotMeta, error) {
	list, err := store.List()
	if err != nil {
		return nil, fmt.Errorf("cluster: list snapshots: %w", err)
	}
	var newest *raft.SnapshotMeta
	for _, m := range list {
		if newest == nil || m.Index > newest.Index {
			newest = m
		}
	}
	return newest, nil
}

// snapshotAge reads the time of a snapshot from its id, <term>-<index>-<ms>.
func snapshotAge(m *raft.SnapshotMeta, now time.Time) time.Duration {
	parts := strings.Split(m.ID, "-")
	ms, err := strconv.ParseInt(parts[len(parts)-1], 10, 64)
	if err != nil || len(parts) < 3 {
		return 0
	}
	return max(0, now.Sub(time.UnixMilli(ms)))
}

// guardedSnapshots prevents a diverged leader from sending its state to a follower (invariant D3).
// A leader opens snapshots only to send them, a follower to restore them.
type guardedSnapshots struct {
	raft.SnapshotStore
	leads    func() bool
	diverged func() error
	hold     *loghold.Hold
}

func (g guardedSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if !g.leads() {
		return g.SnapshotStore.Open(id)
	}
	if err := g.diverged(); err != nil {
		return nil, nil, fmt.Errorf("cluster: send snapshot %s: %w", id, err)
	}
	meta, rc, err := g.SnapshotStore.Open(id)
	if err != nil {
		return nil, nil, err
	}
	return meta, g.hold.Sending(meta.Index, rc), nil
}

// guardedState is the state machine for Raft. Its Restore refuses old snapshots.
type guardedState struct {
	StateMachine
	store  raft.SnapshotStore
	log    *raftlog.Log
	fatal  func(error)
	window *applyWindow
	// delivered is the index of the last entry that Raft has delivered since its start.
	delivered atomic.Uint64
	// stopped is set before Raft is shut down. During its shutdown, Raft may drop a batch and still deliver later ones
	// (raft.go, processLogs). Applying a later batch would skip the dropped entries for good. So once stopped is set,
	// all batches are discarded, and the node applies them after its next start.
	stopped atomic.Bool

	mu       sync.Mutex // guards the fields below
	last     uint64     // index of the last installed snapshot
	installs int        // how often that was installed over a conflicting log
}

// ApplyBatch applies entries that are durable here: see leaderLog.
func (s *guardedState) ApplyBatch(entries []*raft.Log) []any {
	last := entries[len(entries)-1].Index
	defer s.window.slideTo(last)
	if s.stopped.Load() {
		return make([]any, len(entries))
	}
	s.delivered.Store(last)
	s.log.AwaitSync(last)
	applied := s.window.throttle.measure(entries)
	defer applied()
	return s.StateMachine.ApplyBatch(entries)
}

// Snapshot fails once stopped is set. Raft would label the snapshot with the last index that it has delivered, although
// the state lacks the entries that were discarded.
func (s *guardedState) Snapshot() (raft.FSMSnapshot, error) {
	if s.stopped.Load() {
		return nil, contract.ErrShutdown
	}
	return s.StateMachine.Snapshot()
}

// Restore installs a snapshot from a leader. If it fails, Raft keeps its state.
//
// The library doesn't compare the snapshot with the applied index (raft.go, installSnapshot), so a
// delayed one would roll the state back.
func (s *guardedState) Restore(rc io.ReadCloser) error {
	applied, _ := s.Applied()
	if index, ok := snapshotIndexOf(rc); ok && index < applied {
		return fmt.Errorf("cluster: the snapshot at %d is outdated: %d is already applied", index, applied)
	}
	s.countInstall()
	if err := s.StateMachine.Restore(rc); err != nil {
		return err
	}
	restored, _ := s.Applied()
	s.window.slideTo(restored)
	return nil
}

// snapshotIndexOf returns the index of the snapshot that a reader reads. Raft wraps the readers.
func snapshotIndexOf(rc io.ReadCloser) (uint64, bool) {
	for {
		if s, ok := rc.(interface{ SnapshotIndex() uint64 }); ok {
			return s.SnapshotIndex(), true
		}
		w, ok := rc.(raft.ReadCloserWrapper)
		if !ok {
			return 0, false
		}
		rc = w.WrappedReadCloser()
	}
}

// countInstall ends the process when the same snapshot is installed several times over a log that
// conflicts with it. The library never removes such a log (hashicorp/raft #697), but the check at
// the next start does. Without a conflict, the leader may repeat an install because a response was
// lost.
func (s *guardedState) countInstall() {
	newest, err := newestSnapshot(s.store)
	if err != nil || newest == nil {
		return
	}
	conflict := conflicts(s.log, newest)
	applied, _ := s.Applied()
	s.mu.Lock()
	defer s.mu.Unlock()
	if newest.Index != s.last || applied > newest.Index || !conflict {
		s.last, s.installs = newest.Index, 0
	}
	if !conflict {
		return
	}
	s.installs++
	if s.installs >= installLimit {
		s.fatal(fmt.Errorf("cluster: the snapshot at index %d was installed %d times, and the log "+
			"conflicts with it: restart the process, which drops that log",
			newest.Index, s.installs))
	}
}
