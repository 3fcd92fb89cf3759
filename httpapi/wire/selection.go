package wire

import "encoding/json"

// MaxQueryBytes bounds the query string of a request. Proxies often allow only 8 KiB. Longer lists of ids and longer
// filters go into a body: SelectionInput, FilterInput or FilteredPatch.
const MaxQueryBytes = 68 << 10

// SelectionInput is the body of POST /v1/collections/{c}/list and /delete. It replaces the query parameters id and
// filter.
type SelectionInput struct {
	// IDs names 1 to 1,000 documents. Any other condition narrows them down.
	IDs []string `json:"ids,omitzero"`
	// Filter selects documents by their metadata, as in a search.
	Filter json.RawMessage `json:"filter,omitempty"`
	// Owners selects the documents of 1 to 1,000 owners. It can't be combined with owner_type and owner_id, and isn't
	// allowed in a deletion.
	Owners []Owner `json:"owners,omitzero"`
}

// FilterInput is the body of POST /v1/collections/{c}/count and /export. It replaces the query parameter filter.
type FilterInput struct {
	// Filter selects documents by their metadata, as in a search.
	Filter json.RawMessage `json:"filter,omitempty"`
	// Owners selects the documents of 1 to 1,000 owners. It can't be combined with owner_type and owner_id, and isn't
	// allowed in an export.
	Owners []Owner `json:"owners,omitzero"`
}

// FilteredPatch is the body of POST /v1/collections/{c}/patch: a MetadataPatch together with its filter.
type FilteredPatch struct {
	// Filter selects documents by their metadata, as in a search.
	Filter json.RawMessage `json:"filter,omitempty"`
	// Metadata is merged into the metadata of each document (RFC 7396): null removes a field.
	Metadata json.RawMessage `json:"metadata"`
}
