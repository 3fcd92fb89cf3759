package cluster

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// notices keeps an idle leader from repeating its commit notices. A commit notice is an AppendEntries without entries,
// which Raft sends every 50 to 100 ms besides the heartbeats, so that followers learn of commits soon.
//
// If a follower has acknowledged the same notice, Raft gets that response again. If the follower also knows that all
// entries are committed, there is nothing to tell it before the next entry. The call then blocks until there is one,
// which stops Raft's timer.
type notices struct {
	// repeatAfter is how long a notice is not sent again.
	repeatAfter time.Duration
	// maxSilence is how recently a follower must have answered for Raft to get a cached response, which Raft counts as
	// contact. See Options.leaderLease.
	maxSilence time.Duration

	mu        sync.Mutex // guards the fields below
	acked     map[raft.ServerAddress]*ackedNotice
	lastIndex uint64        // of the log
	changed   chan struct{} // closed to wake the calls that block; nil if there are none
}

type commitNotice struct{ term, lastIndex, lastTerm, commit uint64 }

func noticeOf(a *raft.AppendEntriesRequest) commitNotice {
	return commitNotice{a.Term, a.PrevLogEntry, a.PrevLogTerm, a.LeaderCommitIndex}
}

// ackedNotice is the last commit notice that a follower has acknowledged.
type ackedNotice struct {
	notice   commitNotice
	response raft.AppendEntriesResponse
	sent     time.Time
	heard    time.Time // when the newest notice or heartbeat was sent that the follower has answered
}

func newNotices(repeatAfter, maxSilence time.Duration) *notices {
	return &notices{repeatAfter: repeatAfter, maxSilence: maxSilence, acked: map[raft.ServerAddress]*ackedNotice{}}
}

// answer sets resp and returns true if a request needn't be sent. It may block for repeatAfter, or until ctx ends.
func (n *notices) answer(
	ctx context.Context, to raft.ServerAddress, a *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) bool {
	if len(a.Entries) > 0 || isHeartbeat(a) {
		return false
	}
	notice := noticeOf(a)
	if changed, until := n.idleUntil(to, notice); changed != nil {
		select {
		case <-changed:
		case <-time.After(time.Until(until)):
		case <-ctx.Done():
		}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	last := n.acked[to]
	if last == nil || last.notice != notice {
		return false
	}
	if time.Since(last.sent) >= n.repeatAfter || time.Since(last.heard) >= n.maxSilence {
		return false
	}
	*resp = last.response
	return true
}

// idleUntil returns what a call with this notice should wait for, and until when. It returns nil if it shouldn't wait.
func (n *notices) idleUntil(to raft.ServerAddress, notice commitNotice) (changed <-chan struct{}, until time.Time) {
	n.mu.Lock()
	defer n.mu.Unlock()
	last := n.acked[to]
	allCommitted := notice.commit == notice.lastIndex && notice.lastIndex >= n.lastIndex
	if last == nil || last.notice != notice || !allCommitted {
		return nil, time.Time{}
	}
	if n.changed == nil {
		n.changed = make(chan struct{})
	}
	return n.changed, last.sent.Add(n.repeatAfter)
}

// sent notes the outcome of a request that was sent at start.
func (n *notices) sent(
	to raft.ServerAddress, a *raft.AppendEntriesRequest, start time.Time, resp *raft.AppendEntriesResponse, err error,
) {
	if len(a.Entries) > 0 {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	last := n.acked[to]
	switch {
	case err != nil || !resp.Success:
		if last != nil { // the follower may have restarted, and then needs the notice to apply its log
			delete(n.acked, to)
			n.wake()
		}
	case !isHeartbeat(a):
		n.acked[to] = &ackedNotice{notice: noticeOf(a), response: *resp, sent: start, heard: start}
	case last != nil:
		last.heard = start
	}
}

// appended notes the log's new last index. Call it before Raft tries to send the entries.
func (n *notices) appended(lastIndex uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lastIndex = lastIndex
	n.wake()
}

// wake ends the waits in answer. n.mu must be held.
func (n *notices) wake() {
	if n.changed != nil {
		close(n.changed)
		n.changed = nil
	}
}
