package wire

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

// Member is one node of the cluster.
type Member struct {
	ID       string `json:"id"`
	RaftAddr string `json:"raft"`
	HTTPAddr string `json:"http"`
	Voter    bool   `json:"voter"`
	Learner  bool   `json:"learner,omitempty"`
	Leader   bool   `json:"leader,omitempty"`
	Version  string `json:"version,omitempty"`
}

// MemberList is the response of GET /v1/cluster/members.
type MemberList struct {
	Items []Member `json:"items"`
}

// MemberInput is the body of POST /v1/cluster/members.
type MemberInput struct {
	ID       string `json:"id"`
	RaftAddr string `json:"raft"`
	HTTPAddr string `json:"http,omitempty"`
	Learner  bool   `json:"learner,omitempty"`
}

// TransferInput is the body of POST /v1/cluster/transfer-leader. An empty To
// lets the leader choose.
type TransferInput struct {
	To string `json:"to,omitempty"`
}

// TransferResult is the response of POST /v1/cluster/transfer-leader.
type TransferResult struct {
	Leader string `json:"leader"`
}

// SnapshotResult is the response of POST /v1/cluster/snapshot.
type SnapshotResult struct {
	Index uint64 `json:"index"`
	Node  string `json:"node"`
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
	ID            string  `json:"id"`
	HTTPAddr      string  `json:"http"`
	RaftAddr      string  `json:"raft"`
	Role          string  `json:"role"` // leader, follower, candidate, learner, unknown
	Voter         bool    `json:"voter"`
	AwaitsVote    bool    `json:"awaits_vote,omitempty"` // it gets a vote when it has caught up
	Reachable     bool    `json:"reachable"`
	Term          uint64  `json:"term"`
	Leader        string  `json:"leader,omitempty"`
	AppliedIndex  uint64  `json:"applied_index"`
	CommitIndex   uint64  `json:"commit_index"`
	Lag           uint64  `json:"lag"`
	FirstLogIndex uint64  `json:"first_log_index"`
	LastLogIndex  uint64  `json:"last_log_index"`
	LogBytes      uint64  `json:"log_bytes"`
	DBBytes       uint64  `json:"db_bytes"`
	SnapshotIndex uint64  `json:"snapshot_index"`
	SnapshotAge   float64 `json:"snapshot_age_seconds"`
	Version       string  `json:"version"`
	Started       Time    `json:"started"`
	Restoring     bool    `json:"restoring,omitempty"`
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

// Embedder is an embedding model that collections can name.
type Embedder struct {
	Name string `json:"name"`
	// Model is the model's name. That of a local model ends with @sha256: and the beginning of its weights' checksum.
	Model string `json:"model"`
	// Local says that the model runs in the node's process.
	Local bool `json:"local,omitempty"`
	// Default says that new collections get this embedder.
	Default    bool `json:"default,omitempty"`
	Dimensions int  `json:"dimensions"`
	// MaxTokens is how many tokens of a snippet, with its title, the model reads; absent if that is unknown.
	MaxTokens int `json:"max_tokens,omitempty"`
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

// Ready is the response of /readyz and /livez.
type Ready struct {
	Status string `json:"status"` // "ok" or "unavailable"
	Reason string `json:"reason,omitempty"`
	Node   string `json:"node"`
	Role   string `json:"role,omitempty"`
	// Loading says what is still being loaded into memory after the start. The node serves meanwhile, more slowly.
	Loading string `json:"loading,omitempty"`
}

// BackupInput is the body of POST /v1/cluster/backup.
type BackupInput struct {
	// To is the URL of the store, such as file:///mnt/backups or s3://bucket/folder. Default: the store in the node's
	// settings, except for prune.
	To     string `json:"to,omitempty"`
	Action string `json:"action,omitempty"` // create (default), list, verify, prune, log
	Backup string `json:"backup,omitempty"` // verify: its id; default: the whole store
	Keep   int    `json:"keep,omitempty"`   // prune: how many to keep, at least 1; 0 only with cluster
	// Cluster is for prune: the id of a cluster that no longer exists, whose backups are deleted. Default: this
	// cluster.
	Cluster string `json:"cluster,omitempty"`
	// MiBPerSecond limits how fast files are read; 0 means no limit.
	MiBPerSecond int `json:"mib_per_second,omitempty"`
}

// The values of BackupInput.Action.
const (
	BackupCreate = "create"
	BackupList   = "list"
	BackupVerify = "verify"
	BackupPrune  = "prune"
	BackupLog    = "log" // only with several shards: archive the log up to now
)

// BackupTask is the response of /v1/cluster/backup: what the node does, or did last.
type BackupTask struct {
	Node        string   `json:"node"`
	Status      string   `json:"status"` // none, running, ok, failed
	Action      string   `json:"action,omitempty"`
	To          string   `json:"to,omitempty"`
	Started     *Time    `json:"started,omitempty"`
	Ended       *Time    `json:"ended,omitempty"`
	DoneBytes   int64    `json:"done_bytes"`
	CopiedBytes int64    `json:"copied_bytes"`      // create: those that the store didn't have
	Backups     []Backup `json:"backups,omitempty"` // those concerned, newest first
	Error       string   `json:"error,omitempty"`
	// Warnings lists problems that didn't fail the task. A verification reports repaired gaps in the log, and backups
	// that have failed. A new backup reports that there was no leader, or that another node has made the backup.
	Warnings []string `json:"warnings,omitempty"`
}

// The values of BackupTask.Status.
const (
	BackupNone    = "none" // none since the node's start
	BackupRunning = "running"
	BackupOK      = "ok"
	BackupFailed  = "failed"
)

// Backup is one backup in a store.
type Backup struct {
	ID        string `json:"id"`
	Taken     Time   `json:"taken"`
	ClusterID string `json:"cluster_id"`
	Index     uint64 `json:"index"`
	Term      uint64 `json:"term"`
	StateHash string `json:"state_hash"`
	Bytes     int64  `json:"bytes"`
	// Any point in time from taken to until can be restored, and any log entry from index to until_index.
	Until      Time   `json:"until"`
	UntilIndex uint64 `json:"until_index"`
	// Shard is the name of the shard, and Set the id of the whole cluster: backups with the same Set belong together.
	// Both are present only in a sharded cluster.
	Shard string `json:"shard,omitempty"`
	Set   string `json:"set,omitempty"`
	// RestorePoint is the point in time to which all shards can be restored, with this backup for its shard. If there
	// is none, Incomplete says why. Both are present only in a sharded cluster.
	RestorePoint *Time  `json:"restore_point,omitempty"`
	Incomplete   string `json:"incomplete,omitempty"`
}
