package wire

// Change is the current state of a document that has changed. Consumers key documents by owner and id.
type Change struct {
	ID    string `json:"id"`
	Owner *Owner `json:"owner,omitempty"`
	// Deleted is true if the document was deleted or has expired.
	Deleted bool `json:"deleted"`
	// Document is the document with its snippets. It is absent for a deletion.
	Document *Document `json:"document,omitempty"`
}

// ChangeList is the response of GET …/changes: a page of a collection's change feed.
type ChangeList struct {
	Changes []Change `json:"changes"`
	// Cursor continues the feed after this page. Store it once all changes of the page are processed.
	Cursor string `json:"cursor"`
	// More is false when the consumer has caught up.
	More bool `json:"more"`
}
