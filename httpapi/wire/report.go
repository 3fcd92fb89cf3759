package wire

// Report is the response of /v1/cluster/report: the results of one node's probes of its environment.
type Report struct {
	Node         string        `json:"node"`
	Observations []Observation `json:"observations"`
	// BackupTaken is the time of the newest backup of the node's shard, and BackupUntil is the end of its archived log.
	// Both are absent if the node found no backup before the probe timed out.
	BackupTaken *Time `json:"backup_taken,omitempty"`
	BackupUntil *Time `json:"backup_until,omitempty"`
}

// Observation is the result of one probe. In a healthy cluster it has no error, and the same value on all nodes.
type Observation struct {
	// Name is the kind of probe, such as "raft port" or "setting". Later releases may add more.
	Name string `json:"name"`
	// Subject distinguishes probes of the same kind. For a setting, it is the setting's name.
	Subject string `json:"subject,omitempty"`
	// Peer is the id of the node to which the probe connects.
	Peer  string `json:"peer,omitempty"`
	Value string `json:"value,omitempty"`
	Error string `json:"error,omitempty"`
	// TimedOut is true if the error is a timeout.
	TimedOut bool `json:"timed_out,omitempty"`
}
