package wire

import "github.com/snipdb/snipdb/cluster/status"

// What a node reports about itself and its cluster. Package cluster/status describes the fields of these types.
type (
	Identity         = status.Identity
	Status           = status.Status
	NodeStatus       = status.NodeStatus
	Install          = status.Install
	StorageStatus    = status.StorageStatus
	OptionValue      = status.OptionValue
	ShardStatus      = status.ShardStatus
	IDIndexCheck     = status.IDIndexCheck
	HashPoint        = status.HashPoint
	StateStatus      = status.StateStatus
	Consistency      = status.Consistency
	ConsistencyState = status.ConsistencyState
	Verification     = status.Verification
	Embedder         = status.Embedder
	Embedding        = status.Embedding
	ModelChange      = status.ModelChange
)

// The verdicts on a node's state.
const (
	StateAgreed    = status.StateAgreed
	StateDiverged  = status.StateDiverged
	StateDisputed  = status.StateDisputed
	StateUnchecked = status.StateUnchecked
)

// The values of Verification.Status.
const (
	VerifyNone    = status.VerifyNone
	VerifyRunning = status.VerifyRunning
	VerifyOK      = status.VerifyOK
	VerifyFailed  = status.VerifyFailed
	VerifyStopped = status.VerifyStopped
)

// The values of ShardStatus.State.
const (
	ShardJoining  = status.ShardJoining
	ShardActive   = status.ShardActive
	ShardDraining = status.ShardDraining
	ShardDrained  = status.ShardDrained
)
