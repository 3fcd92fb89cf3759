package wire

// Report is the response of /v1/cluster/report: what one node sees around it.
type Report struct {
	Node         string        `json:"node"`
	Observations []Observation `json:"observations"`
	// BackupTaken is the time of the newest backup of the node's shard, and BackupUntil the end of its archived log.
	// Both are absent if the node has found none in time.
	BackupTaken *Time `json:"backup_taken,omitempty"`
	BackupUntil *Time `json:"backup_until,omitempty"`
}

// Observation is the result of one probe. In a healthy cluster it has no error, and the same value on all nodes.
type Observation struct {
	// Name is the kind of probe, such as "raft port" or "setting". Later releases may add more.
	Name string `json:"name"`
	// Subject tells several probes of a kind apart, such as by the name of the setting.
	Subject string `json:"subject,omitempty"`
	// Peer is the id of the node to which the probe connects.
	Peer  string `json:"peer,omitempty"`
	Value string `json:"value,omitempty"`
	Error string `json:"error,omitempty"`
	// TimedOut means that the error is the lack of a result in time.
	TimedOut bool `json:"timed_out,omitempty"`
}
