package ingest

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/cmd/internal/exportfile"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// This file preserves a document's saved_at through an import or an undo. saved_at is the time of the last change, by
// which MCP lists memories. A document that is written in parts needs its times corrected afterwards, because a node
// treats each part as an edit. An edit updates saved_at, and removes the expiry that a former version has inherited.

// maxExpiresMs is the end of the year 9999, the last time that the API takes.
const maxExpiresMs = 253_402_300_799_999

// savedTimes returns the times in the file beside an export.
func (j *Job) savedTimes() (exportfile.Times, error) {
	name := j.besideExport(exportfile.TimesSuffix)
	if name == "" || j.DryRun {
		return nil, nil
	}
	return exportfile.ReadTimes(name)
}

// lastChange returns the time of the last change that a line of an export shows.
func lastChange(doc *wire.DocumentInput) *wire.Time {
	return cmp.Or(doc.SavedAt, doc.RenewedAt, doc.CreatedAt)
}

// finish corrects the document's times after the last part, and returns the final revision. If another client has
// patched the document between two parts, the patch counts as the later write, and the times are left alone. The
// exception is a former version, whose expiry must be corrected even then.
func (w *partWriter) finish(ctx context.Context, doc *wire.DocumentInput, old *storedVersion) uint64 {
	mark := []byte(`"_snipdb_replaced_text"`)
	isFormerVersion := bytes.Contains(doc.Metadata, mark) || old != nil && bytes.Contains(old.doc.Metadata, mark)
	if w.patched && !isFormerVersion {
		return w.revision
	}
	return w.run.keepTimes(ctx, doc, old, w.revision)
}

// keepTimes patches the document so that it has the times that it would have if doc had replaced old in one put. old is
// nil for a new document and for an undo. keepTimes returns the resulting revision. A failure only adds a note to the
// report, because the texts are already stored.
func (r *importRun) keepTimes(
	ctx context.Context, doc *wire.DocumentInput, old *storedVersion, revision uint64,
) uint64 {
	var patches []wire.DocumentPatch
	// The expiry gets a separate patch, because an older cluster refuses a patch with saved_at.
	if doc.ExpiresAt != nil {
		patches = append(patches, wire.DocumentPatch{ExpiresAt: expiryAfter(doc, old)})
	}
	if saved := savedAfter(doc, old); saved != nil {
		patches = append(patches, wire.DocumentPatch{SavedAt: saved})
	}
	owner := client.OwnedBy(remote.KeyOwner(r.keyOf(doc)).OrAny())
	for _, patch := range patches {
		stored, _, err := r.cl.PatchDocument(ctx, r.name, doc.ID, patch, client.IfMatch(revision), owner)
		if err == nil {
			revision = stored.Revision
			continue
		}
		switch client.CodeOf(err) {
		case wire.CodeRevisionMismatch, wire.CodeNotFound: // another writer has changed the document
		default:
			r.note("check its saved_at and expires_at, which couldn't be set after its parts: " + remote.Message(err))
		}
		break
	}
	return revision
}

// expiryAfter returns the expiry that a single put of doc would leave. That is usually doc.ExpiresAt, which must be
// set. But a former version that gets a new text also gets its own expiry back, so that the new text doesn't expire
// with the successor: see restoreOwnExpiry in package fsm.
func expiryAfter(doc *wire.DocumentInput, old *storedVersion) wire.Expiry {
	given := wire.ExpiresAt(doc.ExpiresAt.Time)
	if old == nil || sameTexts(doc, &old.doc) || !sameTime(doc.ExpiresAt, old.doc.ExpiresAt) {
		return given
	}
	var metadata struct {
		Mark struct {
			InheritedMs int64  `json:"expires_ms"`
			OwnMs       *int64 `json:"own_expires_ms"`
		} `json:"_snipdb_replaced_text"`
	}
	err := json.Unmarshal(old.doc.Metadata, &metadata)
	switch mark := metadata.Mark; {
	case err != nil, mark.OwnMs == nil, mark.InheritedMs != doc.ExpiresAt.UnixMilli():
	case *mark.OwnMs == 0:
		return wire.Expiry{Never: true}
	case *mark.OwnMs > mark.InheritedMs && *mark.OwnMs <= maxExpiresMs:
		return wire.ExpiresAt(time.UnixMilli(*mark.OwnMs))
	}
	return given
}

// savedAfter returns the saved_at that a single put of doc would leave. It returns nil if the put counts as an edit,
// which gets the current time: see backdateCopy in package fsm.
func savedAfter(doc *wire.DocumentInput, replaced *storedVersion) *wire.Time {
	if doc.CreatedAt == nil {
		return nil
	}
	if replaced == nil {
		return lastChange(doc)
	}
	old := &replaced.doc
	wasCopy := lastChange(old).Before(replaced.updated)
	if wasCopy && lastChange(doc).UnixMilli() > lastChange(old).UnixMilli() {
		return lastChange(doc)
	}
	sameMetadata := bytes.Equal(canonicalMetadata(doc.Metadata), canonicalMetadata(old.Metadata))
	sameTimes := sameTime(doc.ExpiresAt, old.ExpiresAt) &&
		sameTime(cmp.Or(doc.RenewedAt, doc.CreatedAt), cmp.Or(old.RenewedAt, old.CreatedAt))
	if doc.Title == old.Title && sameMetadata && sameTimes && sameTexts(doc, old) {
		return lastChange(old)
	}
	return nil
}

func sameTexts(a, b *wire.DocumentInput) bool {
	return slices.EqualFunc(a.Snippets, b.Snippets, func(x, y wire.SnippetInput) bool { return x.Content == y.Content })
}

// sameTime reports whether two times are equal to the millisecond, which is a node's precision. Either may be nil.
func sameTime(a, b *wire.Time) bool {
	return cmp.Or(a, &wire.Time{}).UnixMilli() == cmp.Or(b, &wire.Time{}).UnixMilli()
}
