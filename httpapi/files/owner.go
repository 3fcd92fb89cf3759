package files

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// This file confines an import to the owner that its caller names, whatever the file says.

// ErrOtherOwner ends the reading of a file that names another owner than Options.Owner. ReadFile fails with it.
var ErrOtherOwner = errors.New("add --force-owner to store it as yours, or leave out --owner to keep its owners")

// ErrIDCollision is the error of an item that would replace an earlier item of its file, because Options.ForceOwner
// gives both the same owner. ReadFile fails with it.
var ErrIDCollision = errors.New("their ids would collide under one owner; use a file with the documents of one owner")

// syncMarks are the metadata fields by which an upload or an import finds the documents of a file's earlier version.
var syncMarks = []string{"_upload", "_upload_by", "_import"}

// IsForOneOwner reports whether the import may only write and delete documents of Options.Owner.
func (o *Options) IsForOneOwner() bool { return o.Owner != nil && o.OwnerField == "" }

// confine refuses a document that names another owner than Options.Owner, or gives it that owner if it is forced.
func (in *input) confine(doc *wire.DocumentInput) error {
	namesCaller := doc.Owner != nil && *doc.Owner == *in.Owner
	if doc.Owner != nil && !namesCaller {
		if !in.ForceOwner {
			return fmt.Errorf("the document %.100q names the owner %.100q instead of %s; %w",
				doc.ID, ownerName(doc.Owner), ownerName(in.Owner), ErrOtherOwner)
		}
		// Bypass in.Note, which would drop this note if the file has already caused too many others.
		in.Notes["a document is stored under "+ownerName(in.Owner)+", although the file names another owner"]++
		doc.Owner = in.Owner
	}
	// When owners import their own exports, the documents keep their syncMarks, so that the next sync recognises them.
	// All other marks are dropped, or the sync of an unrelated file could treat the document as part of that file.
	if !namesCaller || isMarkedForOther(doc.Metadata, ownerName(in.Owner)) {
		in.dropSyncMarks(doc)
	}
	return nil
}

func ownerName(owner *wire.Owner) string { return owner.Type + "/" + owner.ID }

// isMarkedForOther reports whether metadata claims to come from an upload or an import that wasn't for this owner.
func isMarkedForOther(metadata []byte, owner string) bool {
	var marks struct {
		Uploader *string `json:"_upload_by"`
		Import   *struct {
			Owner      string `json:"owner,case:ignore"`
			Source     string `json:"source,case:ignore"`
			File       string `json:"file"`
			NamedOwner bool   `json:"named_owner,case:ignore"`
		} `json:"_import"`
	}
	if json.Unmarshal(metadata, &marks) != nil {
		return true
	}
	if from := marks.Import; from != nil && from.Owner != owner {
		// The short mark of a single file leaves out the owner if it is the document's.
		impliesOwner := from.File != "" && from.Owner == "" && from.Source == "" && !from.NamedOwner
		if !impliesOwner {
			return true
		}
	}
	return marks.Uploader != nil && *marks.Uploader != owner
}

func (in *input) dropSyncMarks(doc *wire.DocumentInput) {
	var metadata map[string]jsontext.Value
	if json.Unmarshal(doc.Metadata, &metadata) != nil {
		return // there is no metadata, or it is invalid and the node will refuse it
	}
	before := len(metadata)
	for _, name := range syncMarks {
		delete(metadata, name)
	}
	if dropped := before - len(metadata); dropped > 0 {
		in.LeaveOut("marks of other uploads and imports (_upload, _upload_by, _import)", dropped)
		doc.Metadata, _ = json.Marshal(metadata, json.Deterministic(true)) // the values have just been decoded
	}
}
