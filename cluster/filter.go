package cluster

import (
	"fmt"
	"log/slog"
	"slices"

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
	f.joinToSnapshot(a)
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

// joinToSnapshot removes the entries that this node's snapshot has replaced from a request.
//
// The leader repeats entries if it has missed the response to them, and a request that has timed out may still arrive.
// Meanwhile a snapshot may have replaced those entries here, or the one before them. The library looks for them only in
// the log (raft.go, appendEntries), which goes wrong in two ways:
//
//   - If the request begins before the log, the library refuses it. The leader then goes back entry by entry until its
//     own log ends, and sends a snapshot to a node that needs none.
//   - If the request continues a log that ends before an installed snapshot, the library stores the entries again, and
//     an old configuration among them rolls the membership back (hashicorp/raft #761).
//
// Everything in a snapshot is committed, and so is the same as in the leader's log. So Raft gets only the remaining
// entries, without a previous entry. It still checks the leader's term, and removes entries that conflict.
func (f *requestFilter) joinToSnapshot(a *raft.AppendEntriesRequest) {
	// Unlike the state machine's index, Raft's includes the no-ops at the end of a snapshot.
	f.joinAt(f.replica.raft.Load().AppliedIndex(), a)
}

// joinAt is joinToSnapshot for a node with that applied index.
func (f *requestFilter) joinAt(applied uint64, a *raft.AppendEntriesRequest) {
	first, _ := f.entries.FirstIndex() // an error of the log ends the process
	beginsBeforeLog := first > 1 && a.PrevLogEntry < first
	end := a.PrevLogEntry + uint64(len(a.Entries))
	if !beginsBeforeLog && end > applied {
		return // the usual request, for which the snapshots needn't be listed
	}
	newest, err := newestSnapshot(f.snapshots)
	switch {
	case err != nil, newest == nil:
		return
	case contradicts(a, newest):
		return // this node has diverged
	case conflicts(f.entries, newest):
		return // the leader must see that this node is stuck, and install its snapshot again: see countInstall
	case end <= min(applied, newest.Index):
		// This makes it a heartbeat. The request says nothing about this node's log, so it must commit none of it.
		a.Entries = nil
		a.LeaderCommitIndex = 0
	case !beginsBeforeLog, newest.Index+1 < first:
		return
	case supersedes(newest, f.entries):
		return // the snapshot was installed, and the log ends before it
	case applied < newest.Index:
		return // the snapshot is not restored yet
	default:
		a.Entries = a.Entries[first-1-a.PrevLogEntry:]
	}
	f.log.Info("the leader repeats entries that a snapshot has replaced", "after", a.PrevLogEntry, "start", first)
	a.PrevLogEntry, a.PrevLogTerm = 0, 0
}

// contradicts reports whether a request names another term than the snapshot for the snapshot's last entry.
func contradicts(a *raft.AppendEntriesRequest, snapshot *raft.SnapshotMeta) bool {
	if a.PrevLogEntry == snapshot.Index {
		return a.PrevLogTerm != snapshot.Term
	}
	return slices.ContainsFunc(a.Entries, func(e *raft.Log) bool {
		return e.Index == snapshot.Index && e.Term != snapshot.Term
	})
}
