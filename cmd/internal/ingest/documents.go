package ingest

import (
	"context"
	"slices"

	"github.com/snipdb/snipdb/cmd/internal/remote"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// lookupDocuments is how many documents one request names by id.
const lookupDocuments = 500

// collection reads and deletes the documents of the import's collection by key: see importer.Options.Key.
type collection struct {
	cl          *client.Client
	name        string
	idsPerOwner bool
}

// key returns the key of a stored document, to which --owner doesn't apply.
func (c collection) key(doc *wire.Document) string {
	if !c.idsPerOwner {
		return doc.ID
	}
	return remote.DocumentKey(doc.ID, doc.Owner)
}

// list calls use for each document of a query. A collection that doesn't exist has none.
func (c collection) list(ctx context.Context, query client.ListQuery, use func(*wire.Document)) error {
	for {
		page, _, err := c.cl.ListDocuments(ctx, c.name, query, remote.Linearizable)
		if remote.IsMissing(err) {
			return nil
		}
		if err != nil {
			return err
		}
		for i := range page.Items {
			use(&page.Items[i])
		}
		if query.Cursor = page.NextCursor; query.Cursor == "" {
			return nil
		}
	}
}

// lookUp calls use for each document that has one of the keys.
func (c collection) lookUp(
	ctx context.Context, keys []string, withSnippets bool, use func(key string, doc *wire.Document),
) error {
	for _, filter := range remote.FiltersOf(keys) {
		for filter.IDs = range slices.Chunk(filter.IDs, lookupDocuments) {
			query := client.ListQuery{Filter: filter, WithSnippets: withSnippets}
			err := c.list(ctx, query, func(doc *wire.Document) {
				// Without an owner, a listing has the ids of all owners.
				if !c.idsPerOwner || remote.SameOwner(doc.Owner, filter.Owner) {
					use(c.key(doc), doc)
				}
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// remove deletes the documents with these keys, and counts those that existed.
func (c collection) remove(ctx context.Context, keys []string) (deleted int, err error) {
	for _, filter := range remote.FiltersOf(keys) {
		for filter.IDs = range slices.Chunk(filter.IDs, lookupDocuments) {
			for more := true; more; {
				result, _, err := c.cl.DeleteDocuments(ctx, c.name, filter)
				if err != nil {
					return deleted, err
				}
				deleted, more = deleted+result.Deleted, result.More
			}
		}
	}
	return deleted, nil
}

// apply writes small operations, in as many batches as they need.
func (c collection) apply(ctx context.Context, operations []wire.Operation) error {
	const perBatch = 200
	for batch := range slices.Chunk(operations, perBatch) {
		if _, _, err := c.cl.Batch(ctx, c.name, batch); err != nil {
			return err
		}
	}
	return nil
}

// settings returns the collection's settings. A token for one owner may not GET them, but an empty PUT returns them
// without the embedder's state; limited is set then. That PUT creates a missing collection, as the first write would.
func (c collection) settings(ctx context.Context, dryRun bool) (settings *wire.Collection, limited bool, err error) {
	settings, _, err = c.cl.GetCollection(ctx, c.name, remote.Linearizable)
	if !remote.IsForbidden(err) {
		return settings, false, err
	}
	if dryRun { // it must not create the collection
		if _, _, err = c.cl.ListDocuments(ctx, c.name, client.ListQuery{Limit: 1}, remote.Linearizable); err != nil {
			return nil, true, err
		}
	}
	settings, _, err = c.cl.PutCollection(ctx, c.name, wire.CollectionInput{})
	return settings, true, err
}

// operationOn returns an operation of a batch on the document with a key.
func operationOn(key, op string) wire.Operation {
	return wire.Operation{Op: op, ID: snippet.DocumentID(key), Owner: remote.KeyOwner(key)}
}
