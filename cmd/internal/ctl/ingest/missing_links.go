package ingest

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Deleting a fact also changes documents that stay: a home that was waiting for a trip becomes current. So an import
// of the missing documents undoes a deletion only if it puts back the links to the documents that it has stored.

// lostLink is a link that the input has, and the stored document with the same text doesn't.
type lostLink struct {
	// successor is the id in the input, and now that in the stored document, or "".
	successor, now string
	owner          *wire.Owner
	restore        wire.Operation
}

// noteLostLink remembers a stored document if the input has it as a former version of another successor.
func (w *missingWriter) noteLostLink(in *wire.DocumentInput, stored *wire.Document) {
	metadata := canonicalMetadata(in.Metadata)
	was, _ := snippet.LinkOf(metadata)
	now, _ := snippet.LinkOf(canonicalMetadata(stored.Metadata))
	if was.To == "" || was.To == now.To {
		return
	}
	link, mark := snippet.LinkFields(metadata)
	patch, _ := json.Marshal(map[string]json.RawMessage{snippet.LinkField: link, snippet.MarkField: mark}) // valid JSON
	w.lostLinks = append(w.lostLinks, lostLink{successor: was.To, now: now.To, owner: in.Owner, restore: wire.Operation{
		Op: wire.OpPatchDoc, ID: stored.ID, Owner: stored.Owner.OrAny(), IfRevision: stored.Revision,
		Patch: &wire.DocumentPatch{Metadata: patch},
	}})
}

// noteRestored remembers a document that the run has stored, if former versions may link to it.
func (w *missingWriter) noteRestored(in *wire.DocumentInput) {
	if metadata := canonicalMetadata(in.Metadata); snippet.MayBeSuccessor(metadata) {
		link, _ := snippet.LinkOf(metadata)
		w.restored[w.keyOf(in)] = link.To
	}
}

// isUndone reports whether the deletion of documents that the run has stored explains a lost link. That deletion has
// removed the link, or passed it on to a later successor. Any other link is a newer replacement, which stays.
func (w *missingWriter) isUndone(lost lostLink) bool {
	id := lost.successor
	for range w.restored { // bounded, because links may form a cycle
		next, isRestored := w.restored[w.keyOf(&wire.DocumentInput{ID: id, Owner: lost.owner})]
		if !isRestored || lost.now == "" || lost.now == next {
			return isRestored
		}
		id = next
	}
	return false
}

// restoreLinks puts back the links to the documents that the run has stored so far.
func (w *missingWriter) restoreLinks(ctx context.Context) error {
	var left []lostLink
	for _, lost := range w.lostLinks {
		if !w.isUndone(lost) {
			left = append(left, lost)
			continue
		}
		_, _, err := w.cl.Batch(ctx, w.name, []wire.Operation{lost.restore})
		hasChanged := client.CodeOf(err) == wire.CodeRevisionMismatch || client.IsNotFound(err)
		if err != nil && !hasChanged {
			return fmt.Errorf("make %q a former version of %q again: %w", lost.restore.ID, lost.successor, err)
		}
	}
	w.lostLinks = left
	return nil
}
