package write

import (
	"context"
	"slices"

	"github.com/snipdb/snipdb/httpapi/files"
	"github.com/snipdb/snipdb/httpapi/files/sandbox"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// The importer continues a text in a further document after each snippet.MaxSnippets. Only then does the node cut the
// snippets that exceed its model's window, which may take a document over that limit. Such a text is divided again.

// fitItems applies fit to all documents of a file.
func (w modelWindow) fitItems(ctx context.Context, items []sandbox.Item) ([]sandbox.Item, error) {
	if w.count == nil {
		return items, nil
	}
	fitted := make([]sandbox.Item, 0, len(items))
	for len(items) > 0 {
		parts := items[:countParts(items)]
		items = items[len(parts):]
		overflows := false
		for i := range parts {
			doc := &parts[i].Document
			if err := w.fitDocument(ctx, doc); err != nil {
				return nil, err
			}
			overflows = overflows || doc.Snippets > snippet.MaxSnippets
		}
		if overflows {
			parts = divideAgain(parts)
		}
		fitted = append(fitted, parts...)
	}
	return fitted, nil
}

// fitDocument applies fit to all snippets of a document. It leaves the groups and the estimate of bytes as they are,
// because they decide the steps of the upload, which all releases must agree on.
func (w modelWindow) fitDocument(ctx context.Context, doc *files.Document) (err error) {
	var lines []int // where the further parts of a snippet begin is unknown
	doc.Snippets = 0
	before := 0 // snippets
	fit := func(group []wire.SnippetInput) (fitted []wire.SnippetInput) {
		for i := 0; i < len(group) && err == nil; i++ {
			var parts []wire.SnippetInput
			parts, err = w.fit(ctx, doc.First.Title, group[i:i+1])
			fitted = append(fitted, parts...)
			if before < len(doc.Lines) {
				lines = append(lines, doc.Lines[before])
				lines = append(lines, make([]int, max(len(parts)-1, 0))...)
			}
			before++
		}
		doc.Snippets += len(fitted)
		return fitted
	}
	doc.First.Snippets = fit(doc.First.Snippets)
	for i := range doc.Rest {
		doc.Rest[i] = fit(doc.Rest[i])
	}
	doc.Lines = lines
	return err
}

// countParts returns into how many items the importer has divided the snippets of the first one.
func countParts(items []sandbox.Item) int {
	first := &items[0].Document.First
	for n := 1; n < len(items); n++ {
		next := &items[n].Document.First
		follows := items[n-1].Document.Snippets == snippet.MaxSnippets && next.ID == files.PartID(first.ID, n+1)
		if !follows || items[n].Problem != "" || !sameOwner(first.Owner, next.Owner) {
			return n
		}
	}
	return len(items)
}

// divideAgain moves the snippets that a part has too many to the next part, and adds a part at the end if necessary.
func divideAgain(parts []sandbox.Item) (divided []sandbox.Item) {
	var snippets []wire.SnippetInput
	for i := range parts {
		snippets = append(snippets, parts[i].Document.Whole().Snippets...)
	}
	for some := range slices.Chunk(snippets, snippet.MaxSnippets) {
		i := len(divided)
		in := parts[min(i, len(parts)-1)].Document.First // an added part has the title and metadata of the last one
		in.ID = files.PartID(parts[0].Document.First.ID, i+1)
		in.Snippets = some
		doc, _ := files.Item{Doc: in}.Divide() // the parser has checked the other limits, and no snippet has grown
		doc.Path = parts[0].Document.Path
		divided = append(divided, sandbox.Item{Document: doc})
	}
	return divided
}

func sameOwner(a, b *wire.Owner) bool {
	if a == nil || b == nil {
		return a == b
	}
	return *a == *b
}
