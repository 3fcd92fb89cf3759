package fsm

import (
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage"
)

// ErrNotRebuildable means that the node's snapshot and log don't cover the requested state.
// They may still be intact.
var ErrNotRebuildable = errors.New("the state at this index can't be rebuilt")

// Rebuild and Replay apply up to rebuildSlice entries at once, and stop adding more at rebuildSliceBytes. While entries
// are applied, they take several times their size in memory.
const (
	rebuildSlice      = 32
	rebuildSliceBytes = 4 << 20
)

// ReadMembers returns the members in the state of a stopped node.
func ReadMembers(v *storage.View) ([]*command.Member, error) {
	sys, err := loadSystem(v)
	return sys.members, err
}

// Rebuild builds the state at index to again, from the newest snapshot and the log of a stopped
// node. The state machine must be new and its store empty. It returns the index of the snapshot,
// or 0, and the number of entries applied after it.
//
// The result must equal the node's own state, which it reached with crashes, restores and
// entries delivered twice. That shows that the state depends on the log alone.
func (f *FSM) Rebuild(log raft.LogStore, to uint64) (snapshotIndex, entries uint64, err error) {
	if index, _ := f.Applied(); index != 0 {
		return 0, 0, fmt.Errorf("fsm: rebuild: the store is not empty, it is at index %d", index)
	}
	if snapshotIndex, err = f.rebuildBase(to); err != nil {
		return snapshotIndex, 0, err
	}
	first, last, err := bounds(log)
	if err != nil {
		return snapshotIndex, 0, fmt.Errorf("fsm: rebuild: %w", err)
	}
	if to > snapshotIndex && (first > snapshotIndex+1 || last < to) {
		return snapshotIndex, 0, fmt.Errorf("fsm: rebuild: index %d from a snapshot of %d and a log from %d to %d: %w",
			to, snapshotIndex, first, last, ErrNotRebuildable)
	}
	entries, err = f.replay(log, snapshotIndex+1, to)
	if err != nil {
		return snapshotIndex, entries, fmt.Errorf("fsm: rebuild: %w", err)
	}
	return snapshotIndex, entries, nil
}

// Replay applies the log of a stopped node after the state's position. It returns the index of the last entry.
func (f *FSM) Replay(log raft.LogStore) (last uint64, err error) {
	applied, _ := f.Applied()
	_, end, err := bounds(log)
	if err == nil {
		_, err = f.replay(log, applied+1, end)
	}
	if err != nil {
		return 0, fmt.Errorf("fsm: replay: %w", err)
	}
	return max(end, applied), nil
}

// replay applies entries from next to end, and returns how many had an effect.
func (f *FSM) replay(log raft.LogStore, next, end uint64) (entries uint64, err error) {
	var slice []*raft.Log
	sliceBytes := 0
	for ; next <= end; next++ {
		entry := new(raft.Log)
		if err := log.GetLog(next, entry); err != nil {
			return entries, fmt.Errorf("read entry %d: %w", next, err)
		}
		// Like Raft, skip no-ops and barriers.
		if entry.Type == raft.LogCommand || entry.Type == raft.LogConfiguration {
			slice = append(slice, entry)
			sliceBytes += len(entry.Data)
		}
		if len(slice) == rebuildSlice || sliceBytes >= rebuildSliceBytes || next == end {
			f.ApplyBatch(slice)
			if f.stopped != nil {
				return entries, f.stopped
			}
			entries += uint64(len(slice))
			slice = nil
			sliceBytes = 0
		}
	}
	return entries, nil
}

// ProposedAt returns when the last command of an entry was proposed, by the leader's clock. It is zero for an
// entry without commands.
func ProposedAt(l *raft.Log) (time.Time, error) {
	if l.Type != raft.LogCommand {
		return time.Time{}, nil
	}
	entry, err := command.Decode(l.Data)
	if err != nil {
		return time.Time{}, fmt.Errorf("fsm: entry %d: %w", l.Index, err)
	}
	var last int64
	for _, c := range entry.GetCommands() {
		last = max(last, c.GetProposedMs())
	}
	return time.UnixMilli(last), nil
}

// rebuildBase restores the newest snapshot, if there is one.
func (f *FSM) rebuildBase(to uint64) (uint64, error) {
	metas, err := f.snaps.List()
	if err != nil || len(metas) == 0 {
		return 0, err
	}
	if metas[0].Index > to {
		return metas[0].Index, fmt.Errorf("fsm: rebuild: the newest snapshot is of index %d, and %d is wanted: %w",
			metas[0].Index, to, ErrNotRebuildable)
	}
	meta, source, err := f.snaps.Open(metas[0].ID)
	if err != nil {
		return 0, err
	}
	return meta.Index, errors.Join(f.Restore(source), source.Close())
}

func bounds(log raft.LogStore) (first, last uint64, err error) {
	if first, err = log.FirstIndex(); err != nil {
		return 0, 0, err
	}
	last, err = log.LastIndex()
	return first, last, err
}
