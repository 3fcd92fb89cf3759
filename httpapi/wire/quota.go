package wire

// Quota limits what each owner may store in a collection. A limit of 0, or an absent one, is no limit.
type Quota struct {
	// Documents is how many documents each owner may have.
	Documents uint64 `json:"documents,omitempty"`
	// Bytes is how many bytes the documents of each owner may have together.
	Bytes uint64 `json:"bytes,omitempty"`
}

// The resources that a Quota limits.
const (
	ResourceDocuments = "documents"
	ResourceBytes     = "bytes"
)

// QuotaViolation has the figures of a write that was refused with quota_exceeded.
type QuotaViolation struct {
	// Resource is "documents" or "bytes".
	Resource string `json:"resource"`
	// Limit is the collection's quota for the resource.
	Limit uint64 `json:"limit"`
	// Used is how much the owner had before the write.
	Used uint64 `json:"used"`
	// Requested is how much the write would have added.
	Requested uint64 `json:"requested"`
}

// Usage is what one owner stores in a collection, as its quota counts it.
type Usage struct {
	Owner     Owner  `json:"owner"`
	Documents uint64 `json:"documents"`
	Bytes     uint64 `json:"bytes"`
}

// UsageList is a page of the response of GET …/usage.
type UsageList struct {
	Items      []Usage `json:"items"`
	NextCursor string  `json:"next_cursor,omitempty"`
}
