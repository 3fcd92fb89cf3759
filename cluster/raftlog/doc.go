// Package raftlog keeps the two things that a Raft group must never lose: its
// log entries (Log) and its votes (Votes).
//
// Both are fail-stop: an error, or a write that takes too long, ends the
// process. Raft's idea of its last entry can be wrong after a failed append, a
// leader that steps down for it is elected again (hashicorp/raft #614), and one
// whose disk hangs stays leader (#503, #666).
//
// The package implements raft's store interfaces and knows nothing of nodes,
// terms or leaders.
//
// Invariants:
//
//   - L1: Entries are written in ascending order above the last one.
//   - L2: The log has no gap: an append after a gap drops all earlier entries, which a snapshot covers.
//   - L3: Errors end the process, and so do slow writes, unless Options.KeepWaiting
//     says otherwise. raft sees neither the error nor a late result.
//   - L4: The size of everything above an index is known without I/O.
//   - L5: The term and the candidate of a vote change in one transaction.
package raftlog
