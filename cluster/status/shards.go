package status

// ShardStatus is a shard: a Raft group with its part of the data.
type ShardStatus struct {
	Name string `json:"name"`
	// ClusterID is the id of the shard's Raft group, and of its backups.
	ClusterID string `json:"cluster_id"`
	Leader    string `json:"leader"`
	Term      uint64 `json:"term"`
	// Error says why the shard can't serve.
	Error string `json:"error,omitempty"`
	State string `json:"state"`
	// Slots is how many of the 256 hash slots the shard serves. Leaving counts the slots that are moving to other
	// shards, and Arriving those that are moving here.
	Slots    int `json:"slots"`
	Leaving  int `json:"leaving,omitempty"`
	Arriving int `json:"arriving,omitempty"`
	// Moved is how many documents the current move has taken to other shards, and ToMove about how many are left.
	Moved      uint64 `json:"moved,omitempty"`
	ToMove     uint64 `json:"to_move,omitempty"`
	MovedBytes uint64 `json:"moved_bytes,omitempty"`
	Documents  uint64 `json:"documents"`
	// Bytes is how large the shard's data is on one node.
	Bytes uint64 `json:"bytes"`
	// Nodes are the shard's nodes, without their storage options.
	Nodes []NodeStatus `json:"nodes"`
}

// The values of ShardStatus.State.
const (
	ShardJoining  = "joining" // it has no data yet
	ShardActive   = "active"
	ShardDraining = "draining" // its data moves to the other shards
	ShardDrained  = "drained"  // it has no data, and its nodes can be stopped
)
