package status

import "github.com/snipdb/snipdb/cluster/jsontype"

// IDIndexCheck is the response of /v1/cluster/id-index: a comparison of the documents of all shards with the id index,
// through which a request finds a document by its id.
type IDIndexCheck struct {
	Node string `json:"node"`
	// Status is none, running, ok, failed (problems are left) or stopped (it did not finish: see error).
	Status string `json:"status"`
	// Rebuild is true if the node has started the check itself, because a shard was recovered, restored or removed.
	Rebuild bool           `json:"rebuild,omitempty"`
	Started *jsontype.Time `json:"started,omitempty"`
	Ended   *jsontype.Time `json:"ended,omitempty"`
	// Documents is how many documents were compared.
	Documents int64 `json:"documents"`
	// Missing counts the documents that a request by id doesn't find, and Duplicates the ids that two documents have.
	// Repaired is how many of both were repaired.
	Missing    int64 `json:"missing"`
	Duplicates int64 `json:"duplicates"`
	Repaired   int64 `json:"repaired"`
	// Problems describes the first of those that are left.
	Problems []string `json:"problems,omitempty"`
	// Moving is true if documents were moving between shards. Those that moved may not have been compared.
	Moving bool   `json:"moving,omitempty"`
	Error  string `json:"error,omitempty"`
}
