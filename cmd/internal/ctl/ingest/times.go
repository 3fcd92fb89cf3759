package ingest

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"unicode/utf8"

	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/cmd/internal/exportfile"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// This file keeps the time of a document's last change, by which MCP lists memories, through a copy or an undo.

// savedTimes returns the times in the file beside an export. If the cluster can't store them, it warns.
func (j *Job) savedTimes(ctx context.Context) (exportfile.Times, error) {
	name := j.besideExport(exportfile.TimesSuffix)
	if name == "" || j.DryRun {
		return nil, nil
	}
	// A cluster exports these times only if it can also import them. Unlike the status, an export is open to a token
	// for one owner. This one begins after all documents.
	probe := client.ExportQuery{WithSavedAt: true, Partial: true, After: string(utf8.MaxRune)}
	_, err := j.Client.Export(ctx, j.Collection, io.Discard, probe)
	if exportfile.RefusesTimes(err) {
		fmt.Fprintf(j.Stderr, "warning: the times in %s are not applied: the cluster is too old\n", name)
		return nil, nil
	}
	if err != nil && !remote.IsMissing(err) {
		return nil, fmt.Errorf("nothing is imported: %w", err)
	}
	return exportfile.ReadTimes(name)
}

// lastChange returns the time of the last change that a line of an export shows.
func lastChange(doc *wire.DocumentInput) *wire.Time {
	return cmp.Or(doc.SavedAt, doc.RenewedAt, doc.CreatedAt)
}

// keepTimes gives a revision the times of its original, because a node takes each part for an edit, which also ends the
// expiry of a former version. It returns the revision after that. The texts are stored, so a failure is only noted.
func (r *importRun) keepTimes(ctx context.Context, original *wire.DocumentInput, revision uint64) uint64 {
	if original.CreatedAt == nil {
		return revision
	}
	var patches []wire.DocumentPatch
	if original.ExpiresAt != nil { // by itself, because an older cluster refuses saved_at
		patches = append(patches, wire.DocumentPatch{ExpiresAt: wire.ExpiresAt(original.ExpiresAt.Time)})
	}
	patches = append(patches, wire.DocumentPatch{SavedAt: lastChange(original)})
	owner := client.OwnedBy(remote.KeyOwner(r.keyOf(original)))
	for _, patch := range patches {
		stored, _, err := r.cl.PatchDocument(ctx, r.name, original.ID, patch, client.IfMatch(revision), owner)
		if err == nil {
			revision = stored.Revision
			continue
		}
		switch client.CodeOf(err) {
		case wire.CodeInvalidJSON, wire.CodeInvalidField: // the cluster is too old to have that time
		case wire.CodeRevisionMismatch: // somebody has changed it since
		default:
			r.note("it counts as edited now, because its times couldn't be kept: " + remote.Message(err))
		}
		break
	}
	return revision
}

// originalOf returns the version whose time stays when doc replaces old, or nil if that is an edit. For a single put,
// the nodes decide this: see backdateCopy in package fsm.
func originalOf(doc, old wire.DocumentInput) *wire.DocumentInput {
	if doc.CreatedAt == nil || old.CreatedAt == nil {
		return nil
	}
	sameText := func(a, b wire.SnippetInput) bool { return a.Content == b.Content }
	sameTexts := slices.EqualFunc(doc.Snippets, old.Snippets, sameText)
	if lastChange(&doc).UnixMilli() > lastChange(&old).UnixMilli() {
		if !sameTexts && sameTime(doc.ExpiresAt, old.ExpiresAt) {
			doc.ExpiresAt = nil // leave it to the node: a former version's new text must not expire with its successor
		}
		return &doc
	}
	sameMetadata := bytes.Equal(canonicalMetadata(doc.Metadata), canonicalMetadata(old.Metadata))
	sameTimes := sameTime(doc.ExpiresAt, old.ExpiresAt) &&
		sameTime(cmp.Or(doc.RenewedAt, doc.CreatedAt), cmp.Or(old.RenewedAt, old.CreatedAt))
	if doc.Title == old.Title && sameMetadata && sameTimes && sameTexts {
		return &old
	}
	return nil
}

// sameTime compares two times as a node stores them. They may be nil.
func sameTime(a, b *wire.Time) bool {
	return cmp.Or(a, &wire.Time{}).UnixMilli() == cmp.Or(b, &wire.Time{}).UnixMilli()
}
