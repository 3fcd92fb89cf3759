package contract

import (
	"errors"
	"fmt"
	"time"
)

// All these errors say that a write was not applied (see Outcome).
var (
	// ErrNoLeader: no leader is known now.
	ErrNoLeader = notApplied("the cluster has no leader now")
	// ErrNotReady: this node is starting, restoring, or not yet a member.
	ErrNotReady = notApplied("this node is not ready")
	// ErrRemoved: this node was removed from the cluster. It is an ErrNotReady.
	ErrRemoved = fmt.Errorf("%w: it was removed from the cluster", ErrNotReady)
	// ErrNoVote: this node serves, but it is not a voter yet, so no other member may be stopped. It is an ErrNotReady.
	ErrNoVote = fmt.Errorf("%w: it has caught up, but has no vote yet", ErrNotReady)
	// ErrInUse: another node has this node's id. It is an ErrNotReady.
	ErrInUse = fmt.Errorf("%w: another node has its id", ErrNotReady)
	// ErrForeign: this node is the only voter of its cluster, and the nodes at its join
	// addresses belong to another cluster. It is an ErrNotReady.
	ErrForeign = fmt.Errorf("%w: its cluster is not that of its join addresses", ErrNotReady)
	// ErrReplaced: another cluster with the same data has taken the place of this node's cluster. It is an
	// ErrNotReady.
	ErrReplaced = fmt.Errorf("%w: its cluster was replaced", ErrNotReady)
	// ErrOldData: a shard's format level is still below the one at which nodes serve. It is an ErrNotReady.
	ErrOldData = fmt.Errorf("%w: its shard has data of an older release", ErrNotReady)
	// ErrShutdown: this node is stopping.
	ErrShutdown = notApplied("this node is stopping")
	// ErrTooStale: a bounded read could not be served in time.
	ErrTooStale = notApplied("this node's state is older than the read allows")
	// ErrBehind: the read needs an entry that this node did not apply in time.
	ErrBehind = notApplied("this node has not applied the index yet")
	// ErrTooLarge: the command does not fit into a log entry.
	ErrTooLarge = notApplied("the command is larger than a log entry may be")
	// ErrExpired: the deadline passed before the command was proposed.
	ErrExpired = notApplied("the deadline passed before the write was proposed")
	// ErrToken: the client's token was revoked or has expired, as the leader knows.
	ErrToken = notApplied("the token was revoked or has expired")
	// ErrOldRelease: the called node runs an older release, which doesn't know the request.
	ErrOldRelease = notApplied("the other node runs an older release, which doesn't know this request")
	// ErrDiverged: this node's state differs from that of the others, so it serves nothing.
	ErrDiverged = notApplied("this node's state differs from the cluster's")
)

// ErrOtherModel means that the stored vectors were made by a different model than the one that embeds a search's text.
// An error that wraps ErrOtherModel is meant to be shown to clients.
var ErrOtherModel = errors.New("the query can't be compared with the stored vectors")

func notApplied(text string) error { return &NotAppliedError{Cause: errors.New(text)} }

// CostError says that applying a write would take more than the leader allows one entry. It is an ErrTooLarge.
type CostError struct {
	// Detail is for clients, and says what to do instead.
	Detail string
}

func (e *CostError) Error() string { return e.Detail }

func (e *CostError) Unwrap() error { return ErrTooLarge }

// ShardError says that a request needs a shard that can't serve it. It is an ErrNoLeader.
type ShardError struct {
	Shard string
	Why   string // a relative clause, for clients: it names no addresses
}

func (e *ShardError) Error() string { return "the request needs shard " + e.Shard + ", " + e.Why }

func (e *ShardError) Unwrap() error { return ErrNoLeader }

// NotLeaderError says that this node can't propose, and which one can.
type NotLeaderError struct {
	Leader LeaderInfo
}

func (e *NotLeaderError) Error() string {
	return fmt.Sprintf("this node is not the leader; the leader is %q at %q", e.Leader.ID, e.Leader.HTTPAddr)
}

// NotApplied marks the error for Outcome.
func (e *NotLeaderError) NotApplied() {}

// NotAppliedError says that a write was not applied and never will be, even if its cause says
// nothing about that.
type NotAppliedError struct {
	Cause error
}

func (e *NotAppliedError) Error() string { return e.Cause.Error() }

// Unwrap returns the cause.
func (e *NotAppliedError) Unwrap() error { return e.Cause }

// NotApplied marks the error for Outcome.
func (e *NotAppliedError) NotApplied() {}

// OutcomeUnknownError says that a write was proposed, and that this node can't tell whether it
// will be committed. It may still be applied, so a retry is safe only with the same idempotency
// key.
type OutcomeUnknownError struct {
	// Cause is nil if a retry got a result that says nothing about the earlier attempt.
	Cause error
	// Detail tells the client more. It may be empty.
	Detail string
}

func (e *OutcomeUnknownError) Error() string {
	if e.Cause == nil {
		return "the outcome of the write is unknown"
	}
	return fmt.Sprintf("the outcome of the write is unknown: %v", e.Cause)
}

// Unwrap returns the cause.
func (e *OutcomeUnknownError) Unwrap() error { return e.Cause }

// OverloadReason is why a node refuses work now. The words are part of the API.
type OverloadReason string

// The reasons.
const (
	QueueFull      OverloadReason = "queue_full"      // too many writes wait for Raft
	ApplyLag       OverloadReason = "apply_lag"       // too many committed entries wait to be applied
	StorageStalled OverloadReason = "storage_stalled" // RocksDB is near a write stall
	DiskLow        OverloadReason = "disk_low"        // the free space is below the threshold
	MemoryLow      OverloadReason = "memory_low"      // the memory budget is used up
	Concurrency    OverloadReason = "concurrency"     // too many requests of this class at once
	RateLimited    OverloadReason = "rate_limited"    // the client is over its own limit: 429
	TxnLocked      OverloadReason = "joint_write"     // another write has the document, and waits for a shard
)

// OverloadError says that the node accepts no more of this work now.
type OverloadError struct {
	Reason OverloadReason
	// RetryAfter is when a retry may succeed, estimated from the rate of finished writes. The
	// API sends at least one second.
	RetryAfter time.Duration
	// Detail is for people.
	Detail string
}

func (e *OverloadError) Error() string {
	return fmt.Sprintf("overloaded (%s): %s", e.Reason, e.Detail)
}

// NotApplied marks the error for Outcome.
func (e *OverloadError) NotApplied() {}

// MembershipError says why a change of the members is refused.
type MembershipError struct {
	// NotFound is true if the named node is no member.
	NotFound bool
	// InUse is true if another node has this node's id.
	InUse  bool
	Detail string
}

func (e *MembershipError) Error() string { return e.Detail }

// NotApplied marks the error for Outcome.
func (e *MembershipError) NotApplied() {}

// Outcome says what the error of a write means for the data. "not_applied": the write never
// will be, and can be repeated. "unknown": it may or may not be applied. Every error without a
// method NotApplied means unknown, and so does one that wraps an OutcomeUnknownError.
func Outcome(err error) string {
	if _, ok := errors.AsType[*OutcomeUnknownError](err); ok {
		return OutcomeUnknown
	}
	var known interface{ NotApplied() }
	if errors.As(err, &known) {
		return OutcomeNotApplied
	}
	return OutcomeUnknown
}

// NeedsNextLeader reports whether a write was refused only because the leadership is changing: there is no leader, or
// the leader is stopping, handing over, or not ready yet. Such a write was not applied.
func NeedsNextLeader(err error) bool {
	_, notLeader := errors.AsType[*NotLeaderError](err)
	changing := notLeader || errors.Is(err, ErrNoLeader) || errors.Is(err, ErrNotReady)
	return changing && Outcome(err) == OutcomeNotApplied
}

// The outcomes of a failed write, as in the API.
const (
	OutcomeNotApplied = "not_applied"
	OutcomeUnknown    = "unknown"
)

// ErrLeaderUnreachable is the ErrNotReady of a follower that gets its leader's entries, but can't connect to it.
var ErrLeaderUnreachable = fmt.Errorf("%w: it can't forward writes", ErrNotReady)
