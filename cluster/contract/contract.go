// Package contract has the types in which a node talks to its callers: how fresh a read is,
// what a failed write means, who the members are. It imports only the standard library.
package contract

import "time"

// Level is how fresh a read must be.
type Level string

// The consistency levels, cheapest first.
const (
	// Local is this node's present state. It may be old, and a client that changes nodes may
	// see it go back in time.
	Local Level = "local"
	// Bounded is a state that was the newest one at most MaxStaleness ago.
	Bounded Level = "bounded"
	// Session is a state that includes the entry MinIndex, and everything that this node
	// showed before its last start. A client that sends the highest index it has seen reads
	// its own writes, and never sees the state go back in time.
	Session Level = "session"
	// Linearizable is a state that includes every write acknowledged before the
	// read began (Raft dissertation, section 6.4), on any node.
	Linearizable Level = "linearizable"
)

// Consistency is what a read asks for.
type Consistency struct {
	Level Level
	// MaxStaleness, for Bounded, is greater than 0.
	MaxStaleness time.Duration
	// MinIndex is for Session.
	MinIndex uint64
	// Reached, unless it is 0, is the index of a view that the same request has opened on this node with the same
	// consistency. That index satisfies the consistency, so a further read of this node's shard needn't ask or wait
	// again. It means nothing to other nodes, and is not sent to them.
	Reached uint64 `json:"-"`
}

// ReadStamp is the state that a read must be made from.
type ReadStamp struct {
	// Index must be applied before the read.
	Index uint64
	// Term is the term in which this was found, 0 if no leader was asked.
	Term uint64
}

// Role is what a node is now.
type Role string

// The roles.
const (
	Leader    Role = "leader"
	Follower  Role = "follower"
	Candidate Role = "candidate"
	Learner   Role = "learner"
	Unknown   Role = "unknown"
)

// Member is one node of the cluster.
type Member struct {
	ID       string
	RaftAddr string
	// HTTPAddr is the base URL of the node's API.
	HTTPAddr string
	// Voter is true if the node votes now.
	Voter bool
	// Learner is true if the node is never to vote.
	Learner bool
	Version string
}

// Write identifies the client behind a write, and what the write costs in rate limits. It is forwarded with the
// command to the leader, which checks the token and charges the limits.
type Write struct {
	// Token is the id of the client's token, or "". It is unverified unless Authenticated is set.
	Token string `json:"token,omitempty"`
	// Authenticated is false if the node that got the write needs no tokens.
	Authenticated bool `json:"authenticated,omitempty"`
	// Collection is the one that the client writes to. It is "" for the node's own work.
	Collection string `json:"collection,omitempty"`
	// Operations is how many writes the rate limits count. It is 0 for an operator's writes, which have no limit.
	Operations int `json:"operations,omitempty"`
	// Line is true for a line of an import. Imports can wait, so they leave part of the burst to other writes.
	Line bool `json:"line,omitempty"`
	// Divisible is true if the sender divides the write after a CostError. The leader then refuses it as soon as it
	// would hold up other writes, and not only if memory can't hold it.
	Divisible bool `json:"divisible,omitempty"`
	// Owner is the fair.Owner of the write. The leader charges a small write to this owner's allowance.
	Owner string `json:"owner,omitempty"`
	// Forgets is true for the writes of a request to forget facts. That is a deletion, even if it relinks other facts.
	Forgets bool `json:"forgets,omitempty"`
}

// Use is how many writes one shard's leader has charged to the rate limit of a collection or token.
type Use struct {
	Scope  string `json:"scope"`
	Name   string `json:"name"`
	Writes int    `json:"writes"`
}

// LeaderInfo is what a node knows about the leader.
type LeaderInfo struct {
	// ID and HTTPAddr are empty if no leader is known.
	ID       string
	HTTPAddr string
	Term     uint64
	// Self is true if this node is the leader.
	Self bool
}
