package ingest

import (
	"encoding/json"
	"strings"

	"github.com/snipdb/snipdb/httpapi/files"
	"github.com/snipdb/snipdb/httpapi/files/store"
)

// A sync replaces the fields that came from the file, and keeps those that others have added.

// isNumbered reports whether an item's id is its number in its file, which changes when a row is inserted above it.
func (s *folderSync) isNumbered(item *files.Item) bool {
	_, numbered := s.options.FileInID(item.Doc.ID, item.File)
	return numbered
}

// droppedNote is the note on a document whose added metadata is not passed on to any other.
const droppedNote = "added metadata is dropped, because its text is gone, or was edited and has another name or number"

// keepAdded gives an item the added fields of its former version. stored is the document that it replaces, or nil.
func (s *folderSync) keepAdded(item *files.Item, v *version, stored *storedDocument) {
	var former *storedDocument
	if v != nil {
		former = v.former
	}
	if former != nil {
		store.KeepFields(&item.Doc, former.added)
	}
	if stored == nil || stored.added == nil || stored == former {
		return
	}
	// The replaced document has added fields, and had another text.
	switch {
	case v == nil: // matchVersions hasn't seen the item, so nothing says that the text has moved
		store.KeepFields(&item.Doc, stored.added)
	case v.numbered && stored.followed: // the row has another number, and its fields go with it
	case v.numbered: // the number may be another row's now
		s.notes[droppedNote]++
	case stored.followed:
		s.notes["added metadata has moved with its text to the document of another file"]++
	default: // the file was edited, or replaced by another
		store.KeepFields(&item.Doc, stored.added)
	}
}

// hasUnparsedCell reports whether a metadata field is a string that looks like a vector, an array or a JSON object.
// Earlier releases stored such cells of a table as strings, without parsing them.
func hasUnparsedCell(metadata json.RawMessage) bool {
	for _, value := range store.FieldsOf(metadata) {
		if strings.HasPrefix(string(value), `"[`) || strings.HasPrefix(string(value), `"{`) {
			return true
		}
	}
	return false
}
