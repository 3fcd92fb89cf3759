package wire

// FileResult is the response of POST …/files. At least one document was stored. Check Failed for the others.
type FileResult struct {
	// Documents is how many documents were stored.
	Documents int `json:"documents"`
	// Snippets is how many snippets these documents have.
	Snippets int `json:"snippets"`
	// IDs are those of the first 1,000 stored documents, in the order of the file. With all_ids=true, it has all.
	IDs []string `json:"ids"`
	// ByOwner has the same ids for each owner. It is there with all_ids=true, if the collection's ids are per owner.
	ByOwner []OwnerIDs `json:"by_owner,omitempty"`
	// Failed is how many documents of the file were refused.
	Failed int `json:"failed"`
	// Failures are the first 100 of them.
	Failures []FileFailure `json:"failures,omitempty"`
	// Replaced: the file has replaced another text that was stored under its name, or under the id of one of its first
	// 250 records. That was an earlier version, or a different file. A replay doesn't report it.
	Replaced bool `json:"replaced,omitempty"`
	// Stale is how many documents of an earlier file with this name are left, which this file doesn't have.
	Stale int `json:"stale,omitempty"`
	// Deleted is how many such documents sync=true has deleted.
	Deleted int `json:"deleted,omitempty"`
	// Notes say what was left out of the file or converted.
	Notes []string `json:"notes,omitempty"`
	// VectorReport is about the vectors of the stored documents. Notes explain it.
	VectorReport
}

// OwnerIDs are the ids of the documents of a file that have the same owner, or none.
type OwnerIDs struct {
	Owner *Owner   `json:"owner,omitempty"`
	IDs   []string `json:"ids"`
}

// FileFailure is a document of a file that was refused.
type FileFailure struct {
	// Number is the document's line or position in the file, from 1. It is there if the document can't be parsed.
	Number int    `json:"number,omitempty"`
	ID     string `json:"id,omitempty"`
	Code   Code   `json:"code"`
	Detail string `json:"detail"`
}
