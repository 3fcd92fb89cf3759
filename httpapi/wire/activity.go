package wire

// Activity is the response of /v1/cluster/activity: whose requests have kept one node busy.
type Activity struct {
	Node string `json:"node"`
	// Since is when the counting began: five to ten minutes ago, or at the node's start.
	Since Time `json:"since"`
	// Items has up to 100 entries with the most running time, the busiest first.
	Items []OwnerActivity `json:"items"`
}

// OwnerActivity sums the requests for one owner in one collection. With over 1,024 owners, the sums may be too low.
type OwnerActivity struct {
	// Owner is TYPE/ID, or several of them with commas for searches of several owners.
	Owner string `json:"owner,omitempty"`
	// Token is the id of the token. It is set instead of owner for requests that name no owner.
	Token      string `json:"token,omitempty"`
	Collection string `json:"collection,omitempty"`
	Requests   int64  `json:"requests"`
	// Slow is how many of the requests took longer than the node's --slow-request.
	Slow int64 `json:"slow"`
	// QueuedMS is the time in the node's queues.
	QueuedMS float64 `json:"queued_ms"`
	// RunningMS is all other time, including waits for models, other nodes and the client.
	RunningMS float64 `json:"running_ms"`
	// LongestMS is the time of the longest request.
	LongestMS float64 `json:"longest_ms"`
}
