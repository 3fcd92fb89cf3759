package cluster

import (
	"slices"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/cluster/raftlog"
)

// leaderLog lets a leader sync its log while the followers write the same entries to theirs (Raft
// dissertation, 10.2.1). Doing one after the other would take twice as long.
//
// The library counts the leader as soon as StoreLogs returns, so it may regard an entry as committed
// that is not durable here yet. Nobody must see that, because after a power failure a majority might
// not have the entry. So until it is durable,
//
//   - the state machine doesn't apply it (guardedState), and no write is answered;
//   - no follower is told that it is committed (transport, replica.commitIndex).
//
// Other entries than commands are synced first, because the library itself acts on a committed
// configuration. Followers always sync first. That also covers what they wrote when they led, before
// a new leader can count them: it only counts entries of its own term.
//
// A leader without followers has nothing to overlap, and saves the hand-over to another goroutine by syncing first.
type leaderLog struct {
	*raftlog.Log
	leads func() bool
	alone func() bool // see replica.isAlone
	// snapshots has the hold on the log.
	snapshots *snapshots
	// notices is told of new entries.
	notices *notices
	// awaitRoom is applyWindow.awaitRoom.
	awaitRoom func(index uint64)
}

// GetLog reads an entry, but first waits for room in the apply window. Otherwise a new leader would read a long
// unapplied log into memory at once.
func (l leaderLog) GetLog(index uint64, entry *raft.Log) error {
	l.awaitRoom(index)
	return l.Log.GetLog(index, entry)
}

func (l leaderLog) StoreLogs(entries []*raft.Log) error {
	if len(entries) > 0 {
		l.notices.appended(entries[len(entries)-1].Index)
	}
	other := func(entry *raft.Log) bool { return entry.Type != raft.LogCommand }
	if !l.leads() || l.alone() || slices.ContainsFunc(entries, other) {
		return l.Log.StoreLogs(entries)
	}
	return l.StoreLogsAsync(entries)
}

// DeleteRange doesn't truncate the log after a snapshot itself. It lets the log hold remove those entries once no
// reader needs them. Raft works correctly with a log that is longer than it expects.
func (l leaderLog) DeleteRange(first, last uint64) error {
	newest, err := l.LastIndex()
	if err != nil {
		return err
	}
	// Delete immediately in two cases. A range that reaches the end of the log has entries that conflict with the
	// leader's. And a log that an installed snapshot has superseded is of no use to any reader.
	if _, superseded := l.snapshots.supersedesLog(); last >= newest || superseded {
		return l.Log.DeleteRange(first, last)
	}
	l.snapshots.hold.Allow(last)
	return nil
}
