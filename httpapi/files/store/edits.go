package store

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/snipdb/snipdb/httpapi/files"
	"github.com/snipdb/snipdb/storage/snippet"
)

// LostEdits returns the keys of the stored documents in which a step would overwrite or delete what no import has
// written: a label, or a correction of the text, the title or a field.
func (s *Source) LostEdits(ctx context.Context, step Step) (lost []string, _ error) {
	var keys []string
	byKey, byText := map[string]*files.Document{}, map[string][]*files.Document{}
	for _, c := range step.Changes {
		if c.Patch == nil && c.Revision != 0 {
			keys = append(keys, c.Key)
		}
		if c.Put != nil {
			text := textHash(c.Put.Texts())
			byKey[c.Key] = c.Put
			byText[text] = append(byText[text], c.Put)
		}
	}
	err := s.read(ctx, keys, true, func(doc *Document) {
		d := newStored(doc)
		successors := byText[d.text] // a deleted document may have moved to another id, with its labels
		if put := byKey[d.key]; put != nil {
			successors = []*files.Document{put}
		}
		keepsLabels := !hasLabels(d) || slices.ContainsFunc(successors, d.labels.areIn)
		isKept := slices.ContainsFunc(successors, func(put *files.Document) bool { return isContainedIn(doc, put) })
		if !keepsLabels || !isKept && d.isCorrectedIn(doc) {
			lost = append(lost, d.key)
		}
	})
	return lost, err
}

// areIn reports whether a document has all of these labels.
func (l *labels) areIn(doc *files.Document) bool {
	canonical, _ := snippet.CanonicalMetadata("metadata", doc.First.Metadata) // the write reports an error
	fields := FieldsOf(canonical)
	for name, value := range l.fields {
		if !bytes.Equal(fields[name], value) {
			return false
		}
	}
	return l.expiresAt.IsZero() || l.expiresAt.Equal(doc.ExpiresAt())
}

// isCorrectedIn reports whether a stored document differs from what its file gave, apart from its labels.
func (d *stored) isCorrectedIn(doc *Document) bool {
	switch {
	case d.earlier != nil: // there is no hash to compare
		return d.File == "" || doc.IsEdited
	case d.hasVector: // Origin.Doc covers the file's vector, which may have been scaled since
		return d.text != textHash(doc.Texts)
	}
	fields, expiresAt := FieldsOf(doc.Metadata), doc.ExpiresAt
	if hasLabels(d) {
		maps.DeleteFunc(fields, func(name string, _ json.RawMessage) bool { return d.labels.fields[name] != nil })
		if !d.labels.expiresAt.IsZero() {
			expiresAt = time.Time{}
		}
	}
	var named snippet.Owner
	if d.NamedOwner {
		named = d.owner
	}
	given := files.NewDocument("", named, doc.Title, reencode(fields), doc.Texts)
	given.First.ExpiresAt = files.OptionalTime(expiresAt)
	// The origin doesn't say whether the file has dated the document.
	return !slices.ContainsFunc([]time.Time{{}, doc.CreatedAt}, func(createdAt time.Time) bool {
		given.First.CreatedAt = files.OptionalTime(createdAt)
		return base64.RawURLEncoding.EncodeToString(given.Digest(named)[:contentHashBytes]) == d.doc
	})
}
