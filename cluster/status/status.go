// Package status holds what a node reports about itself and its cluster: to other nodes, and through the HTTP API.
//
// Package httpapi/wire offers these types under the same names, so their names and fields are promised. Their comments
// become the descriptions in openapi.json, so write them for users of the API.
package status

import "github.com/snipdb/snipdb/cluster/jsontype"

// Identity is the response of GET /v1/cluster/identity: who this node is, for
// nodes that look for each other before there is a cluster.
type Identity struct {
	NodeID    string `json:"node_id"`
	ClusterID string `json:"cluster_id,omitempty"` // empty: not a member of any cluster yet
	// Lineage is the history of clusters that recoveries replaced, newest first; absent if
	// there was none.
	Lineage []string `json:"lineage,omitempty"`
	// LedMs is the leader uptime: how long the cluster has continuously had a leader, in milliseconds; -1 if it has
	// none now.
	LedMs int64 `json:"led_ms,omitempty"`
	// RecoveredMs is how long ago a recovery created the cluster, in milliseconds; absent if none did, or if the time
	// is unknown.
	RecoveredMs     int64  `json:"recovered_ms,omitempty"`
	RaftAddr        string `json:"raft_addr"`
	HTTPAddr        string `json:"http_addr"`
	BootstrapExpect int    `json:"bootstrap_expect,omitempty"`
	Learner         bool   `json:"learner,omitempty"` // never votes, so it can't form a cluster
	Shard           string `json:"shard,omitempty"`   // absent: default
	Version         string `json:"version"`
}

// Status is the cluster as the responding node sees it.
type Status struct {
	ClusterID string `json:"cluster_id"`
	// Lineage is as in Identity. If cluster_id is in it but not first, a recovery has replaced
	// this cluster.
	Lineage []string `json:"lineage,omitempty"`
	Leader  string   `json:"leader"`
	Term    uint64   `json:"term"`
	// FormatLevel is the format of the log and the data. It rises when all nodes run a release that knows the
	// next one.
	FormatLevel uint32 `json:"format_level"`
	// BackupNode is the node that makes backups; "" if none can.
	BackupNode string       `json:"backup_node"`
	Nodes      []NodeStatus `json:"nodes"`
	// Shard is the shard of the responding node, which leader, term and nodes describe. Shards lists all shards. Both
	// are absent if the cluster is not sharded.
	Shard  string        `json:"shard,omitempty"`
	Shards []ShardStatus `json:"shards,omitempty"`
}

// NodeStatus is one node. Durations are seconds, sizes bytes.
type NodeStatus struct {
	ID            string        `json:"id"`
	HTTPAddr      string        `json:"http"`
	RaftAddr      string        `json:"raft"`
	Role          string        `json:"role"` // leader, follower, candidate, learner, unknown
	Voter         bool          `json:"voter"`
	AwaitsVote    bool          `json:"awaits_vote,omitempty"` // it gets a vote when it has caught up
	Reachable     bool          `json:"reachable"`
	Term          uint64        `json:"term"`
	Leader        string        `json:"leader,omitempty"`
	AppliedIndex  uint64        `json:"applied_index"`
	CommitIndex   uint64        `json:"commit_index"`
	Lag           uint64        `json:"lag"`
	FirstLogIndex uint64        `json:"first_log_index"`
	LastLogIndex  uint64        `json:"last_log_index"`
	LogBytes      uint64        `json:"log_bytes"`
	DBBytes       uint64        `json:"db_bytes"`
	SnapshotIndex uint64        `json:"snapshot_index"`
	SnapshotAge   float64       `json:"snapshot_age_seconds"`
	Version       string        `json:"version"`
	Started       jsontype.Time `json:"started"`
	Restoring     bool          `json:"restoring,omitempty"`
	// Install is the progress of the snapshot that the node receives from the leader while Restoring is true.
	Install       *Install `json:"install,omitempty"`
	DiskFreeBytes uint64   `json:"disk_free_bytes"`
	// DiskLeftBytes is the free space minus what is in memory and still to be written. Below
	// DiskLowBytes, the node refuses all writes except deletions.
	DiskLeftBytes uint64 `json:"disk_left_bytes,omitempty"`
	DiskLowBytes  uint64 `json:"disk_low_bytes,omitempty"`
	// Refusing says why the node refuses writes now: queue_full, apply_lag, disk_low,
	// memory_low or storage_stalled.
	Refusing []string `json:"refusing,omitempty"`
	ClockMs  int64    `json:"clock_ms,omitempty"`
	// ClockCorrectionMs is what the node adds to its clock when it dates writes and backups. It is 0 unless the clock
	// is more than a minute from the majority's.
	ClockCorrectionMs int64         `json:"clock_correction_ms,omitempty"`
	State             StateStatus   `json:"state"`
	Storage           StorageStatus `json:"storage"`
	Errors            []string      `json:"errors"`
	// StaleCatalog means that the node can't reach the shard default, so that it knows of no changes of the tokens and
	// the shards.
	StaleCatalog bool `json:"stale_catalog,omitempty"`
	// Embedders are those of the node's configuration.
	Embedders []Embedder `json:"embedders,omitempty"`
	// EmbedderErrors are those of the errors that say how the node's embedders differ from the other nodes', or from
	// what the collections need.
	EmbedderErrors []string `json:"embedder_errors,omitempty"`
	// StalenessSeconds is how long ago the node was last known to have all committed writes.
	// A healthy node confirms that every two seconds. It is absent until the node has caught up after its start.
	StalenessSeconds float64 `json:"staleness_seconds,omitempty"`
	// SyncSeconds is how long the node's recent writes to its log have typically taken, each with its sync.
	SyncSeconds float64 `json:"sync_seconds,omitempty"`
}

// Install is how much of a snapshot has arrived.
type Install struct {
	ReceivedBytes uint64 `json:"received_bytes"`
	Bytes         uint64 `json:"bytes"`
}

// StorageStatus is the status of RocksDB.
type StorageStatus struct {
	Stall            string                 `json:"stall"` // none, slowdown, stop
	L0Files          uint64                 `json:"l0_files"`
	MemtableBytes    uint64                 `json:"memtable_bytes"`
	BlockCacheBytes  uint64                 `json:"block_cache_bytes"`
	PendingBytes     uint64                 `json:"pending_compaction_bytes"`
	BlobBytes        uint64                 `json:"blob_bytes"`
	LiveSSTBytes     uint64                 `json:"live_sst_bytes"`
	BackgroundErrors uint64                 `json:"background_errors"`
	Options          map[string]OptionValue `json:"options,omitempty"`
	// Reindexing is the number of collections whose text index the node is rebuilding.
	Reindexing uint64 `json:"reindexing,omitempty"`
	// MissingBytes is how much more free disk space the node needs, at most, to compact its files. It is 0 unless a
	// compaction has found no room.
	MissingBytes uint64 `json:"compaction_missing_bytes,omitempty"`
	// WithoutFilterIndex names the collections whose filters read documents, because their index doesn't fit into
	// memory.
	WithoutFilterIndex []string `json:"without_filter_index,omitempty"`
}

// OptionValue is an effective storage option and its source.
type OptionValue struct {
	Value  string `json:"value"`
	Source string `json:"source"`
}
