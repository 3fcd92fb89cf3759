package wire

// PurgeInput is the body of POST /v1/cluster/purge.
type PurgeInput struct {
	// Backups are the URLs of backup stores to look into, besides those that the nodes' schedules name.
	Backups []string `json:"backups,omitempty"`
}

// Purge is the response of /v1/cluster/purge: the removal of deleted data from the files of all nodes.
type Purge struct {
	// Node is the node that coordinates the purge.
	Node string `json:"node"`
	// Status is none, running, ok or failed. With ok, no file of any node has anything that was deleted, replaced or
	// had expired before the start.
	Status  string      `json:"status"`
	Started *Time       `json:"started,omitempty"`
	Ended   *Time       `json:"ended,omitempty"`
	Nodes   []PurgeNode `json:"nodes,omitempty"`
	// Stores are the backup stores, with what they may still have of the deleted data.
	Stores []PurgeStore `json:"stores,omitempty"`
	// FormerShards are the shards that were drained or removed. A purge doesn't reach their data directories.
	FormerShards []string `json:"former_shards,omitempty"`
	// Warnings is set if all nodes were purged, and the status is failed only because the stores of scheduled backups
	// couldn't be listed. It names those stores, which may still have the deleted data.
	Warnings []string `json:"warnings,omitempty"`
	// WarningCodes has the stable code of each of the warnings, in their order.
	WarningCodes []string `json:"warning_codes,omitempty"`
	Error        string   `json:"error,omitempty"`
}

// The values of Purge.Status and PurgeNode.Status.
const (
	PurgeNone    = "none" // none since the node's start
	PurgeRunning = "running"
	PurgeOK      = "ok"
	PurgeFailed  = "failed"
	PurgeStopped = "stopped" // only for a node: the purge has failed elsewhere before this node was done
)

// PurgeNode is the part of one node in a purge.
type PurgeNode struct {
	ID    string `json:"id"`
	Shard string `json:"shard"`
	// Status is running, ok, failed, or stopped if the purge has failed elsewhere before this node was done.
	Status string `json:"status"`
	// Step is what a running node does or waits for.
	Step  string `json:"step,omitempty"`
	Error string `json:"error,omitempty"`
}

// PurgeStore is what a backup store has from before the end of a purge.
type PurgeStore struct {
	URL     string        `json:"url"`
	Backups []Backup      `json:"backups,omitempty"`
	Logs    []ArchivedLog `json:"logs,omitempty"`
}

// ArchivedLog is the part of a Raft log that a backup store has from before a purge.
type ArchivedLog struct {
	// ClusterID is the id of the cluster, or of the shard.
	ClusterID  string `json:"cluster_id"`
	FirstIndex uint64 `json:"first_index"`
	LastIndex  uint64 `json:"last_index"`
}
