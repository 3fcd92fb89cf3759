package write

import (
	"context"
	"slices"

	"github.com/snipdb/snipdb/httpapi/importer"
	"github.com/snipdb/snipdb/httpapi/internal/query"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// replacesOtherText reports whether the file is going to replace another text. Only the client can know whether that
// is an earlier version, or another file with the same name or with records of the same ids. Of a file with many
// documents, the first ones are compared.
func (u *upload) replacesOtherText(ctx context.Context) (differs bool, err error) {
	var sample []*importer.Document
	for i := 0; i < len(u.items) && len(sample) < FileBatchDocuments; i++ {
		if u.items[i].Problem == "" {
			sample = append(sample, &u.items[i].Document)
		}
	}
	if len(sample) == 0 {
		return false, nil
	}
	same := func(old snippet.Snippet, now wire.SnippetInput) bool { return old.Content == now.Content }
	err = u.read(ctx, func(v query.View, coll *snippet.Collection) error {
		stored, err := u.storedIn(ctx, v, coll, sample)
		if err != nil {
			return err
		}
		for doc, d := range stored {
			if differs = d.SnippetCount != doc.Snippets; differs {
				return nil
			}
			old, err := v.Snippets(ctx, coll.ID, d, 0, d.SnippetCount, false)
			if differs = !slices.EqualFunc(old, doc.Whole().Snippets, same); differs || err != nil {
				return err
			}
		}
		return nil
	})
	return differs, err
}
