package cluster

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

func TestARepeatedNoticeWaitsUntilThereIsNews(t *testing.T) {
	const (
		repeatAfter = time.Second
		maxSilence  = 200 * time.Millisecond
		eventAt     = 500 * time.Millisecond
	)
	acked := &raft.AppendEntriesResponse{Term: 1, Success: true}
	heartbeat := func(n *notices, err error) {
		n.sent("n2", &raft.AppendEntriesRequest{Term: 1}, time.Now(), acked, err)
	}
	for name, c := range map[string]struct {
		commit, lastIndex uint64 // the follower has 5 entries
		event             func(*notices)
		waits             time.Duration
		cached            bool
	}{
		"without news, it is sent again in the end": {5, 5, func(n *notices) { heartbeat(n, nil) }, repeatAfter, false},
		"a new entry ends the wait": {5, 5, func(n *notices) {
			heartbeat(n, nil)
			n.appended(6)
		}, eventAt, true},
		"a silent follower doesn't seem to answer": {5, 5, func(n *notices) { n.appended(6) }, eventAt, false},
		"a follower that may have restarted is told again": {5, 5, func(n *notices) {
			heartbeat(n, errors.New("connection reset"))
			heartbeat(n, nil)
		}, eventAt, false},
		"the commit index may still rise": {4, 5, func(*notices) {}, 0, true},
		"an entry has come just before":   {5, 6, func(*notices) {}, 0, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			n := newNotices(repeatAfter, maxSilence)
			n.appended(c.lastIndex)
			notice := &raft.AppendEntriesRequest{Term: 1, PrevLogEntry: 5, PrevLogTerm: 1, LeaderCommitIndex: c.commit}
			start := time.Now()
			n.sent("n2", notice, start, acked, nil)
			defer time.AfterFunc(eventAt, func() { c.event(n) }).Stop()
			var resp raft.AppendEntriesResponse
			cached := n.answer(t.Context(), "n2", notice, &resp)
			if waited := time.Since(start); waited != c.waits || cached != c.cached || resp.Success != cached {
				t.Errorf("%s: after %v, the response is %+v; cached: %t", name, waited, resp, cached)
			}
		})
	}
}
