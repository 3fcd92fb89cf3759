package cluster

import (
	"errors"
	"fmt"
	"log/slog"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/cluster/admission"
	"github.com/snipdb/snipdb/cluster/raftlog"
)

// requestFilter decides which requests of other nodes reach this node's Raft.
type requestFilter struct {
	log       *slog.Logger
	state     StateMachine
	metrics   *metrics
	replica   *replica
	roster    *roster
	fencing   *fencingState
	gate      *admission.Gate
	entries   raft.LogStore
	snapshots raft.SnapshotStore
}

// admit returns false if it has refused the request.
func (f *requestFilter) admit(rpc raft.RPC) bool {
	switch request := rpc.Command.(type) {
	case *raft.RequestVoteRequest:
		return f.admitVote(rpc, request.RPCHeader, &raft.RequestVoteResponse{})
	case *raft.RequestPreVoteRequest:
		return f.admitVote(rpc, request.RPCHeader, &raft.RequestPreVoteResponse{})
	case *raft.AppendEntriesRequest:
		f.compareLog(request.Term, request.PrevLogEntry, request.PrevLogTerm)
		for _, e := range request.Entries {
			f.compareLog(request.Term, e.Index, e.Term)
		}
		return f.admitEntries(rpc, request)
	case *raft.InstallSnapshotRequest:
		f.compareLog(request.Term, request.LastLogIndex, request.LastLogTerm)
	}
	return true
}

// compareLog checks that this node's applied position is consistent with an entry of a leader's log. Leaders of older
// terms are ignored: only the leader of the newest term is sure to have every committed entry.
func (f *requestFilter) compareLog(leaderTerm, index, term uint64) {
	applied, at := f.state.Applied()
	if index <= applied && leaderTerm >= f.replica.term() {
		f.fencing.check.CompareLog(applied, at, index, term)
	}
}

// admitVote refuses requests for a vote that don't come from the member's address: see
// duplicates.go.
func (f *requestFilter) admitVote(rpc raft.RPC, from raft.RPCHeader, refusal any) bool {
	id, addr := splitAddress(raft.ServerAddress(from.Addr))
	s, known := f.replica.server(id)
	if !known || f.roster.addressOf(s) == addr {
		return true
	}
	rpc.Respond(refusal, fmt.Errorf("cluster: node %s is not known to be at %s, but at %s", id, addr,
		f.roster.addressOf(s)))
	return false
}

// admitEntries refuses entries for which the disk has no room. The log store can't do that, because
// after a failed append Raft is wrong about its last entry. Requests without entries pass, so that
// this node still hears its leader and doesn't stand for election.
func (f *requestFilter) admitEntries(rpc raft.RPC, a *raft.AppendEntriesRequest) bool {
	if len(a.Entries) == 0 {
		return true
	}
	f.joinLogToSnapshot(a)
	var bytes uint64
	for _, e := range a.Entries {
		bytes += raftlog.EntrySize(e)
	}
	if f.gate.TakeEntries(int64(bytes)) {
		return true
	}
	f.metrics.appendsRefused.Inc()
	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}
	rpc.Respond(&raft.AppendEntriesResponse{RPCHeader: header}, errNoSpace)
	return false
}

// joinLogToSnapshot makes Raft accept entries that follow the snapshot.
//
// A follower may crash after it has installed a snapshot and stored the first entries after it, but
// before it told the leader. Then its log begins right after the snapshot. The leader continues at
// the snapshot's index, but the library looks for the previous entry only in the log (raft.go,
// appendEntries), and refuses. The leader goes back until its own log ends, and installs the same
// snapshot again, until it has one above the follower's log.
//
// Everything in a snapshot is committed. So if the previous entry is the snapshot's last one, it is
// the same as the leader's, and Raft gets the request without a previous entry. Raft still removes
// entries that conflict.
func (f *requestFilter) joinLogToSnapshot(a *raft.AppendEntriesRequest) {
	if a.PrevLogEntry == 0 {
		return
	}
	// Nearly always, it is the last entry of the log.
	if last, err := f.entries.LastIndex(); err != nil || a.PrevLogEntry >= last {
		return
	}
	if err := f.entries.GetLog(a.PrevLogEntry, new(raft.Log)); !errors.Is(err, raft.ErrLogNotFound) {
		return
	}
	newest, err := newestSnapshot(f.snapshots)
	if err != nil || newest == nil || newest.Index != a.PrevLogEntry || newest.Term != a.PrevLogTerm {
		return
	}
	if applied, _ := f.state.Applied(); applied < newest.Index {
		return // the snapshot is not restored yet
	}
	f.log.Info("the log begins after the snapshot, and the leader continues there", "index", newest.Index,
		"term", newest.Term)
	a.PrevLogEntry, a.PrevLogTerm = 0, 0
}
