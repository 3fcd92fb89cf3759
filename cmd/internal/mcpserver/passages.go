package mcpserver

import (
	"fmt"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// A search shows one passage of a document, but a link hides all of them, and forget deletes them with the successor.
// One outdated sentence must not take the rest of a chat or a file with it.

// hasPassages reports whether a search result shows only a part of a document.
func hasPassages(doc *wire.Document) bool { return doc.SnippetCount > 1 }

// isRemembered reports whether remember has written a document.
func isRemembered(doc *wire.Document) bool { return metadataOf(doc)[hashField] != nil }

// isRecord reports whether a document is another program's and has several passages, as a chat or an imported file
// does. The tools never make it a former version: that program may add to it, and what it adds would be hidden too.
func isRecord(doc *wire.Document) bool { return hasPassages(doc) && !isRemembered(doc) }

// checkReplaceable returns an error for a chat or a file. A long memory is about one topic and can be replaced, but the
// model may have seen only one of its passages, so a note says how many are hidden.
func checkReplaceable(old *wire.Document, remarks *notes) error {
	if isRecord(old) {
		return fmt.Errorf("nothing was stored, because %q is a chat, a file or another document of %d passages "+
			"that remember didn't write. Replacing it would hide them all. Call again without this id in replaces",
			old.ID, old.SnippetCount)
	}
	if hasPassages(old) {
		remarks.note(fmt.Sprintf("all %d passages of %q are history now; if you haven't seen them all, read that "+
			"memory, and remember what is still true", old.SnippetCount, old.ID))
	}
	return nil
}
