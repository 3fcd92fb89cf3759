package write

import (
	"context"
	"maps"
	"slices"

	"github.com/snipdb/snipdb/httpapi/files"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// findReplaced sets u.result.Replaced if the file is going to replace another text.
func (u *upload) findReplaced(ctx context.Context) error {
	sameText := func(old snippet.Snippet, now wire.SnippetInput) bool { return old.Content == now.Content }
	sample := u.readable()
	sample = sample[:min(len(sample), FileBatchDocuments)] // they stand for a file with many
	return u.readVersions(ctx, sample, func(doc *files.Document, stored storedDocument) error {
		// The stored texts may be far larger than the file, so they are read only while no difference is known.
		if u.result.Replaced || stored.SnippetCount != doc.Snippets {
			u.result.Replaced = true
			return nil
		}
		old, err := stored.readSnippets(stored.SnippetCount)
		u.result.Replaced = !slices.EqualFunc(old, doc.Whole().Snippets, sameText)
		return err
	})
}

// readVersions calls use for each of the documents that is stored with the same id and owner.
func (u *upload) readVersions(
	ctx context.Context, docs []*files.Document, use func(*files.Document, storedDocument) error,
) error {
	byKey := map[snippet.Key][]*files.Document{} // a file may have an id twice
	for _, doc := range docs {
		key := u.options.Key(doc.First.ID, doc.First.Owner)
		if snippet.ValidateDocumentKey("id", key) == nil {
			byKey[snippet.Key(key)] = append(byKey[snippet.Key(key)], doc)
		}
	}
	return u.lookUp(ctx, slices.Collect(maps.Keys(byKey)), func(stored storedDocument) error {
		for _, doc := range byKey[stored.Key()] {
			if stored.Owner != u.ownerOf(doc.First.Owner) {
				continue
			}
			if err := use(doc, stored); err != nil {
				return err
			}
		}
		return nil
	})
}
