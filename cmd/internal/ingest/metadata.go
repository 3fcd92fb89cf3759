package ingest

import (
	"context"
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

// isNumbered reports whether an item's id is its place in its file, which changes when a row is inserted above it.
func (s *folderSync) isNumbered(item *importer.Item) bool {
	return strings.HasPrefix(item.Doc.ID, s.origin.Prefix+item.File+":")
}

// earlierRow returns the stored version of a numbered row, or nil: the row with its text, or else the one with its
// number, if that one's text hasn't moved to another number. next has the texts of the items that follow.
func (s *folderSync) earlierRow(
	ctx context.Context, item *importer.Item, sameNumber *storedDocument, next map[string]bool,
) (*storedDocument, error) {
	rows := s.rows[item.File]
	if rows == nil { // this is the file's first change, so all stored rows are still there
		unclaimed := slices.Clone(s.byFile[item.File])
		unclaimed = slices.DeleteFunc(unclaimed, func(doc *storedDocument) bool { return doc.wanted })
		if err := s.readTexts(ctx, unclaimed); err != nil {
			return nil, err
		}
		rows = newContentIndex()
		rows.addTexts(unclaimed)
		s.rows[item.File] = rows
	}
	text := textHash(textsOf(&item.Doc))
	if sameNumber != nil && sameNumber.text.hash == text && !rows.taken[sameNumber] {
		rows.taken[sameNumber] = true
		return sameNumber, nil
	}
	if row := rows.take(text); row != nil {
		return row, nil
	}
	if sameNumber == nil || rows.taken[sameNumber] || next[sameNumber.text.hash] {
		return nil, nil
	}
	return sameNumber, nil
}
