package cluster

import (
	"slices"
	"time"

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
	sent  *sentSnapshots
	// notices is told of new entries.
	notices *notices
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

// DeleteRange keeps the log since the snapshots in sent. A leader only deletes the beginning of its log.
func (l leaderLog) DeleteRange(first, last uint64) error {
	if sent := l.sent.oldest(time.Now()); sent != nil && l.leads() {
		newest, err := l.LastIndex()
		if err != nil {
			return err
		}
		// Sending another snapshot is faster than sending a log that is larger.
		most := l.EntriesIn(uint64(sent.Size))
		keepFrom := max(sent.Index, newest-most+1)
		last = min(last, keepFrom-1)
		if first > last {
			return nil
		}
	}
	return l.Log.DeleteRange(first, last)
}
