package mcpserver

import (
	"context"
	"fmt"
	"strings"

	"golang.org/x/text/unicode/norm"

	"github.com/snipdb/snipdb/cmd/internal/remote"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// A search shows one passage of a document, but a link hides all of them, and forget deletes them with the successor.
// One outdated sentence must not take the rest of a chat, a file or a long memory with it.

// hasPassages reports whether a search result shows only a part of a document.
func hasPassages(doc *wire.Document) bool { return doc.SnippetCount > 1 }

// isRemembered reports whether remember has written a document.
func isRemembered(doc *wire.Document) bool { return metadataOf(doc)[hashField] != nil }

// isRecord reports whether a document is another program's and has several passages, as a chat or an imported file
// does. The tools never make it a former version: that program may add to it, and what it adds would be hidden too.
func isRecord(doc *wire.Document) bool { return hasPassages(doc) && !isRemembered(doc) }

// checkSeen returns an error if replacing a memory would hide passages that the model may not know.
func (r *rememberCall) checkSeen(ctx context.Context, old *wire.Document) error {
	if isRecord(old) {
		return fmt.Errorf("nothing was stored, because %q is a chat, a file or another document of %d passages "+
			"that remember didn't write. Replacing it would hide them all. Call again without this id in replaces",
			old.ID, old.SnippetCount)
	}
	if !hasPassages(old) || r.in.Whole {
		return nil
	}
	q := client.ListQuery{Filter: client.Filter{IDs: []string{old.ID}}, WithSnippets: true}
	var docs []wire.Document
	err := remote.WithOwner(old.Owner, func(owner *wire.Owner) (err error) {
		q.Owner = owner
		docs, err = r.m.list(ctx, r.cl, q)
		return err
	})
	if err != nil {
		return err
	}
	doc := findDocument(docs, old.ID, old.Owner)
	if doc == nil {
		return errConflict
	}
	if isEditOf(r.in.Text, doc.Snippets) {
		return nil
	}
	return fmt.Errorf("nothing was stored, because the memory %q has %d passages, and replacing it would hide "+
		"them all. Read it, put what is still true into the text, and call again with \"whole\": true",
		old.ID, old.SnippetCount)
}

// isEditOf reports whether a text repeats all passages but one at most. It must repeat more than the one passage that
// a search has shown.
func isEditOf(text string, passages []wire.Snippet) bool {
	rest := norm.NFC.String(text)
	missing := 0
	for _, passage := range passages {
		_, after, found := strings.Cut(rest, norm.NFC.String(strings.TrimSpace(passage.Content)))
		if found {
			rest = after
			continue
		}
		missing++
		if missing > 1 {
			return false
		}
	}
	return len(passages)-missing > 1
}
