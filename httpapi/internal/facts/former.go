package facts

import (
	"context"
	"iter"
	"slices"
	"strconv"
	"time"

	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// A document keeps its metadata when its text is edited or appended to. So whatever the metadata says about the text
// includes a hash of the text, and is valid only while the text has that hash:
//
//   - A document is a "former version" while it has the text that was replaced. With any other text it is current.
//   - A document is "remembered" while it has the text that remember wrote. Only remembered documents are deleted, or
//     get an earlier expiry, along with their successor.
//   - When the text changes, the state machine also undoes that earlier expiry (fsm/document_formerversion.go).
//
// A "note" is a document that isn't remembered, such as one that a user has put. A replaced note can outlive its
// successor, and then becomes current again. Nothing is written at the moment when the successor expires, so each read
// checks whether the successor exists. Reads check only notes that have the flag needsSuccessorField. A program that
// doesn't set the flag doesn't relink notes either (see relinkNotes), so a newer version may exist although the note's
// direct successor is gone.

// inspect reads a document's text, and sets the fields that depend on it.
func (m *memory) inspect(ctx context.Context, doc *document) error {
	if doc.hash != "" {
		return nil
	}
	return doc.inspectTexts(m.store.Texts(ctx, &doc.Document, doc.SnippetCount))
}

// inspectTexts is inspect for a caller that has another way to read the document's texts.
func (d *document) inspectTexts(texts iter.Seq2[string, error]) error {
	hasher := newTextHasher()
	for text, err := range texts {
		if err != nil {
			return err
		}
		hasher.add(text)
	}
	d.inspectHashes(hasher.sum())
	return nil
}

// inspectHashes is inspect for a caller that has hashed the document's text.
func (d *document) inspectHashes(hashes textHashes) {
	metadata := decodeFields(d.Metadata)
	storedHash, hasHash := metadata[hashField].(string)
	d.hash = hashes.composed
	d.remembered = slices.Contains(hashes.all(), storedHash)

	replaced, _ := metadata[replacedTextField].(map[string]any)
	switch {
	case d.link == "":
	case replaced["by"] == d.link:
		d.former = replaced["sha256"] == d.hash
		isNote := !d.remembered && replaced[needsSuccessorField] == true
		isSuspended := d.remembered && suspendedBy(metadata) == d.link
		d.needsSuccessor = d.former && (isNote || isSuspended) && snippet.ValidateID("id", d.link) == nil
	case hasHash: // an earlier release or another program has written the link, and not said which text it replaced
		d.former = d.remembered
	default:
		d.former = true
	}
}

// releaseNotes marks each note and each suspended fact in docs as current if its successor no longer exists. The
// documents with links must have been inspected. It writes nothing.
func (m *memory) releaseNotes(ctx context.Context, docs []document) error {
	var keys []snippet.Key
	for _, doc := range docs {
		if doc.needsSuccessor {
			keys = append(keys, keyOf(doc.link, doc.Owner))
		}
	}
	slices.Sort(keys)
	exists := map[snippet.Key]bool{}
	for _, q := range byOwner(slices.Compact(keys)) {
		// memory.list would go on to the successors' successors, and links may form a cycle.
		for more := true; more; more = q.Cursor != "" {
			page, err := m.store.List(ctx, q)
			if err != nil {
				return err
			}
			for _, successor := range page.Items {
				exists[keyOf(successor.ID, successor.Owner)] = true
			}
			q.Cursor = page.NextCursor
		}
	}
	for i, doc := range docs {
		if doc.needsSuccessor {
			docs[i].former = exists[keyOf(doc.link, doc.Owner)]
		}
	}
	return nil
}

// linkIn returns the value of replacedByField, or "". Anybody can write that field, so it needn't be a string.
func linkIn(metadata []byte) string {
	switch value := rawFields(metadata)[replacedByField]; {
	case value == nil, string(value) == "null":
		return ""
	case value[0] == '"':
		link, _ := decodeFields(metadata)[replacedByField].(string)
		return link
	default:
		return string(value)
	}
}

// linkTo returns the operation that makes an inspected document a former version of the fact with this id.
func linkTo(successor string, doc *document) wire.Operation {
	replaced := fields{"sha256": doc.hash, "by": successor}
	if !doc.remembered {
		replaced[needsSuccessorField] = true
	}
	return patchLink(doc, successor, replaced)
}

// patchLink returns the operation that sets a document's link and replacedTextField. A patch merges objects, so it must
// remove the sign of an earlier suspension explicitly.
func patchLink(doc *document, successor string, replaced fields) wire.Operation {
	if suspendedBy(decodeFields(doc.Metadata)) != "" {
		replaced[suspendedByField] = nil
	}
	return patch(doc, fields{replacedByField: successor, replacedTextField: replaced})
}

// linkUntil is like linkTo, but also sets the document's expiry. It records the original expiry in the metadata.
func linkUntil(successor string, doc *document, expiry *wire.Time) wire.Operation {
	op := patchLink(doc, successor, replacedTextUntil(successor, doc, expiry))
	op.Patch.ExpiresAt.Never = true
	if expiry != nil {
		op.Patch.ExpiresAt = wire.ExpiresAt(expiry.Time)
	}
	return op
}

// replacedTextUntil returns the replacedTextField of a former version that gets this expiry.
func replacedTextUntil(successor string, doc *document, expiry *wire.Time) fields {
	return fields{
		"sha256": doc.hash, "by": successor, "expires_ms": unixMs(expiry), "own_expires_ms": unixMs(ownExpiry(doc)),
	}
}

// unixMs converts an expiry to the form in replacedTextField: Unix milliseconds, or 0 for never.
func unixMs(expiry *wire.Time) int64 {
	if expiry == nil {
		return 0
	}
	return expiry.UnixMilli()
}

// ownExpiry returns when a document would expire if no successor had shortened its life; nil: never.
func ownExpiry(doc *document) *wire.Time {
	replaced := rawFields(rawFields(doc.Metadata)[replacedTextField])
	own, err := strconv.ParseInt(string(replaced["own_expires_ms"]), 10, 64)
	switch {
	case err != nil, string(replaced["expires_ms"]) != strconv.FormatInt(unixMs(doc.ExpiresAt), 10):
		return doc.ExpiresAt
	case own == 0:
		return nil
	}
	return later(doc.ExpiresAt, &wire.Time{Time: time.UnixMilli(own)})
}

// unlink returns the operation that removes a document's link, and sets other fields of its metadata.
func unlink(doc *document, others fields) wire.Operation {
	metadata := others.without()
	metadata[replacedByField] = nil
	metadata[replacedTextField] = nil
	return patch(doc, metadata)
}

// isRecord reports whether an inspected document has several passages that remember didn't write, as a chat or a file
// does. Such a document can't be replaced: the agent has seen one outdated passage in a search, but the replacement
// would hide all passages. The stored hash doesn't help here, because it only detects later edits.
func isRecord(doc *document) bool { return hasPassages(doc) && !doc.remembered }

// hasPassages reports whether a search result shows only a part of a document.
func hasPassages(doc *document) bool { return doc.SnippetCount > 1 }
