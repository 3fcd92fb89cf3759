package cluster

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// lastAppend is safe because of this. A commit index may come before the leader's request, or after
// it.
func TestNoMoreIsCommittedThanTheLeaderSaid(t *testing.T) {
	const none = 0 // no request, or one that is not changed
	// The leader of term 3 has sent entry 8, and 7 was committed then.
	sent := func() *raft.AppendEntriesRequest {
		return &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 7, PrevLogTerm: 2,
			Entries: []*raft.Log{{Index: 8, Term: 3}}, LeaderCommitIndex: 7}
	}
	for _, c := range []struct {
		name       string
		news       namedCommit
		after      uint64 // the commit index of the request if the news comes after the entry
		beforehand uint64 // the same if the news comes first
	}{
		{"the entry is committed", namedCommit{index: 8, term: 3}, 8, 8},
		{"the leader committed more", namedCommit{index: 20, term: 3}, 8, 8},
		{"nothing new", namedCommit{index: 7, term: 3}, none, none},
		{"older news", namedCommit{index: 5, term: 3}, none, none},
		{"news of an older leader", namedCommit{index: 8, term: 2}, none, none},
		{"news of a newer leader", namedCommit{index: 8, term: 4}, none, none},
	} {
		var late lastAppend
		late.pass(sent())
		late.pass(&raft.AppendEntriesRequest{Term: 3}) // a heartbeat names no entry
		raised := late.raiseCommit(c.news)
		switch got := late.request; {
		case raised != (c.after != none):
			t.Errorf("%s: the request is %+v", c.name, got)
		case raised && (got.LeaderCommitIndex != c.after || got.Term != 3),
			raised && (got.PrevLogEntry != 8 || got.PrevLogTerm != 3 || len(got.Entries) > 0):
			t.Errorf("%s: the request is %+v", c.name, got)
		}
		if late.raiseCommit(c.news) {
			t.Errorf("%s: Raft gets the same news twice", c.name)
		}
		var early lastAppend
		if early.raiseCommit(c.news) {
			t.Errorf("%s: a request before the leader sent one: %+v", c.name, early.request)
		}
		request := sent()
		early.pass(request)
		if want := max(c.beforehand, 7); request.LeaderCommitIndex != want {
			t.Errorf("%s, first: the commit index is %d, want %d", c.name, request.LeaderCommitIndex, want)
		}
	}
}

// If the leader stores its first entry while this request waits to be repeated, the request has the new commit
// index, but not the entry. In its place, this node may have one that was never committed.
func TestNoMoreIsCommittedThanTheLeaderSent(t *testing.T) {
	var l lastAppend
	a := &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 7, PrevLogTerm: 2, LeaderCommitIndex: 8}
	if l.pass(a); a.LeaderCommitIndex != 7 {
		t.Errorf("entry 7 was sent, and %d is committed", a.LeaderCommitIndex)
	}
}

func TestCommitsAreHeldBackUnlessReadsNeedThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l lastAppend
		last := uint64(10)
		// The leader sends one more entry, and has committed those before.
		send := func() (held bool) {
			last++
			a := &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: last - 1, PrevLogTerm: 3,
				Entries: []*raft.Log{{Index: last, Term: 3}}, LeaderCommitIndex: last - 1}
			l.pass(a)
			return a.LeaderCommitIndex < last-1
		}
		if send() {
			t.Error("the first commit index was held back")
		}
		if !send() {
			t.Error("Raft got a commit index with every entry")
		}
		idle := &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: last, PrevLogTerm: 3, LeaderCommitIndex: last}
		if l.pass(idle); idle.LeaderCommitIndex != last {
			t.Error("a commit index was held back though no entries came")
		}
		time.Sleep(commitEvery)
		if send() {
			t.Error("a commit index was held back for too long")
		}
		if !l.raiseCommit(namedCommit{index: last, term: 3}) || send() {
			t.Error("a commit index was held back during reads")
		}
	})
}
