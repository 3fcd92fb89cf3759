package wire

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

// IDIndexInput is the body of POST /v1/cluster/id-index.
type IDIndexInput struct {
	// Repair writes the missing entries. Of two documents with the same id, it deletes the one that was updated first.
	Repair bool `json:"repair,omitempty"`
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
	// WarningCodes has the stable code of each of the warnings, in their order.
	WarningCodes []string `json:"warning_codes,omitempty"`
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
