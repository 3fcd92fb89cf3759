package wire

import "encoding/json"

// HeaderFolder is the absolute path of an uploaded file's folder, percent-encoded. It is the default for ParamSource.
// Clients send it unasked, so it is a header, which a node that knows no sources ignores.
const HeaderFolder = "X-Snipdb-Folder"

// FileResult is the response of POST …/files. At least one document was stored. Check Failed for the others.
type FileResult struct {
	// Documents is how many documents of the file are stored now. The unchanged ones among them were not written again.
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
	// Replaced: the file has replaced another text that was stored under its name, or under the id of one of its
	// records. That was an earlier version, or a different file. A replay doesn't report it.
	Replaced bool `json:"replaced,omitempty"`
	// Stale is how many documents of an earlier file with this name are left, which this file doesn't have.
	Stale int `json:"stale,omitempty"`
	// Deleted is how many such documents were deleted. Without sync=true, only those whose ids are made of the name are.
	Deleted int `json:"deleted,omitempty"`
	// Dropped is how many documents have lost added metadata or an added expiry because of drop_added=true.
	Dropped int `json:"dropped,omitempty"`
	// WouldReplace has the ids of all stored documents that the file would replace. It is there with dry_run=true.
	WouldReplace []string `json:"would_replace,omitempty"`
	// WouldDelete is the same for those that it would delete.
	WouldDelete []string `json:"would_delete,omitempty"`
	// WouldAdd is the same for the file's documents that aren't stored.
	WouldAdd []string `json:"would_add,omitempty"`
	// WouldLoseEdits has the replaced and deleted ones that would lose something which no import has written.
	WouldLoseEdits []string `json:"would_lose_edits,omitempty"`
	// EditsTag stands for would_lose_edits, and is "none" if that is empty. With it as its parameter edits_tag, an
	// upload fails with 412 if it would now lose the edits of other documents.
	EditsTag string `json:"edits_tag,omitempty"`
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
	// Field is as in a problem. It names a parameter that may mend the failure, such as "encoding" or "dates".
	Field string `json:"field,omitempty"`
}

// SyncInput is the body of POST …/sync: a folder as it is now. All paths are below the folder, with slashes.
type SyncInput struct {
	// Files are the files that the client would upload, including the empty ones.
	Files []SyncFile `json:"files"`
	// Skipped are files and subfolders that exist, but are left out. Only Force deletes their documents.
	Skipped []string `json:"skipped,omitempty"`
	// Failed are files and subfolders that can't be read, or were refused. Their documents stay. So do those of missing
	// files with the extension of a new file that has failed, unless Force is set.
	Failed []string `json:"failed,omitempty"`
	// Delete deletes the documents of the missing files. Without it, nothing is changed.
	Delete bool `json:"delete,omitempty"`
	// MissingRevisions is that of the response before the uploads. With it, Delete keeps each file that another sync
	// has stored since.
	MissingRevisions map[string]uint64 `json:"missing_revisions,omitempty"`
	// Force holds nothing back.
	Force bool `json:"force,omitempty"`
}

// SyncFile is a file of a folder.
type SyncFile struct {
	Path string `json:"path"`
	// SHA256 is the hash of the file's bytes, in hexadecimal. A file without one is always to be sent.
	SHA256 string `json:"sha256,omitempty"`
	// Metadata is the parameter metadata of the file's upload, if it isn't that of this request.
	Metadata json.RawMessage `json:"metadata,omitempty"`
}

// SyncResult is the response of POST …/sync. A file that isn't in Send, Unknown or Postponed is unchanged.
type SyncResult struct {
	// Send are the files to upload, in this order. A file may be there twice; only its second response counts.
	Send []FileToSend `json:"send"`
	// Unknown are the files whose names show no format that a node reads.
	Unknown []string `json:"unknown"`
	// Postponed are the files not to upload yet, because all stored ones are missing and Force isn't set.
	Postponed []string `json:"postponed,omitempty"`
	// Missing are the files whose documents Delete deletes. A final slash means rows that may move to another file.
	Missing []string `json:"missing"`
	// MissingRevisions has the highest revision of each of them. Send it back with Delete.
	MissingRevisions map[string]uint64 `json:"missing_revisions,omitempty"`
	// Deleted is how many documents were deleted.
	Deleted int `json:"deleted"`
	// Dropped is how many of them had added metadata or an added expiry. It is 0 without drop_added=true.
	// Version 0.3 leaves it out, and deletes an emptied file only if Files lacks it.
	Dropped int `json:"dropped"`
	// WouldDelete has the ids of the documents that Delete would delete. It is there with dry_run=true.
	WouldDelete []string `json:"would_delete,omitempty"`
	// WouldLoseEdits has those of them with something that no import has written.
	WouldLoseEdits []string `json:"would_lose_edits,omitempty"`
	// HeldBack is how many documents of other missing files only Force deletes.
	HeldBack int `json:"held_back"`
	// Notes say why.
	Notes []string `json:"notes"`
}

// FileToSend is a file that is new, has changed, or isn't stored in full.
type FileToSend struct {
	Path string `json:"path"`
	// TakesOver is for the upload's parameter of that name. It lets a renamed file keep its ids and added metadata.
	TakesOver string `json:"takes_over,omitempty"`
}
