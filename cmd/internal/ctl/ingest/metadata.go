package ingest

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/httpapi/importer"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// A sync replaces the fields that came from the file, and keeps those that others have added.

// fieldHashBytes is the size of a hash in origin.Fields. The names themselves would double the metadata of a wide row.
const fieldHashBytes = 3

// shortHash returns the first bytes of a text's hash, in base64.
func shortHash(text string, bytes int) string {
	sum := sha256.Sum256([]byte(text))
	return base64.RawURLEncoding.EncodeToString(sum[:bytes])
}

// fieldsOf returns the fields of metadata, without the origin.
func fieldsOf(metadata json.RawMessage) (fields map[string]json.RawMessage) {
	_ = json.Unmarshal(metadata, &fields) // anything but an object has no fields
	delete(fields, originField)
	return fields
}

// hashNames returns the value of origin.Fields for metadata.
func hashNames(metadata json.RawMessage) string {
	var hashes strings.Builder
	for _, name := range slices.Sorted(maps.Keys(fieldsOf(metadata))) {
		hashes.WriteString(shortHash(name, fieldHashBytes))
	}
	return hashes.String()
}

// addedFields returns the fields of metadata that are not known to be from the file; nil if there are none.
func (o *origin) addedFields(metadata json.RawMessage) map[string]json.RawMessage {
	fromFile := map[string]bool{}
	for hash := range slices.Chunk([]byte(o.Fields), base64.RawURLEncoding.EncodedLen(fieldHashBytes)) {
		fromFile[string(hash)] = true
	}
	fields := fieldsOf(metadata)
	maps.DeleteFunc(fields, func(name string, _ json.RawMessage) bool {
		return fromFile[shortHash(name, fieldHashBytes)]
	})
	if len(fields) == 0 {
		return nil
	}
	return fields
}

// keepFields gives a document those of the added fields that it doesn't have.
func keepFields(doc *wire.DocumentInput, added map[string]json.RawMessage) {
	if len(added) == 0 {
		return
	}
	own := fieldsOf(doc.Metadata)
	for name, value := range added {
		if own[name] == nil {
			importer.SetMetadata(doc, name, value)
		}
	}
}

// isNumbered reports whether an item's id is its number in its file, which changes when a row is inserted above it.
func (s *folderSync) isNumbered(item *importer.Item) bool {
	_, numbered := s.options.FileInID(item.Doc.ID, item.File)
	return numbered
}

// droppedNote is the note on a document whose added metadata is not passed on to any other.
const droppedNote = "added metadata is dropped, because its text is gone, or was edited and has another name or number"

// keepAdded gives an item the added fields of its former version. stored is the document that it replaces, or nil.
func (s *folderSync) keepAdded(item *importer.Item, v *version, stored *storedDocument) {
	var former *storedDocument
	if v != nil {
		former = v.former
	}
	if former != nil {
		keepFields(&item.Doc, former.added)
	}
	if stored == nil || stored.added == nil || stored == former {
		return
	}
	// The replaced document has added fields, and had another text.
	switch {
	case v == nil: // matchVersions hasn't seen the item, so nothing says that the text has moved
		keepFields(&item.Doc, stored.added)
	case v.numbered && stored.followed: // the row has another number, and its fields go with it
	case v.numbered: // the number may be another row's now
		s.notes[droppedNote]++
	case stored.followed:
		s.notes["added metadata has moved with its text to the document of another file"]++
	default: // the file was edited, or replaced by another
		keepFields(&item.Doc, stored.added)
	}
}

// hasUnparsedCell reports whether a metadata field is a string that looks like a vector, an array or a JSON object.
// Earlier releases stored such cells of a table as strings, without parsing them.
func hasUnparsedCell(metadata json.RawMessage) bool {
	for _, value := range fieldsOf(metadata) {
		if strings.HasPrefix(string(value), `"[`) || strings.HasPrefix(string(value), `"{`) {
			return true
		}
	}
	return false
}
