package ingest

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/files/store"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// lookupDocuments is how many documents one request names by id.
const lookupDocuments = 500

// collection reads and deletes the documents of the import's collection by key: see files.Options.Key. Together with
// the writes of importRun, its exported methods implement store.Collection.
type collection struct {
	cl          *client.Client
	name        string
	idsPerOwner bool
	// withVectors makes reads return the snippets' vectors too.
	withVectors bool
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
	options := []client.ReadOption{remote.Linearizable}
	if c.withVectors && query.WithSnippets {
		options = append(options, client.WithEmbeddings(client.AsBase64))
	}
	for {
		page, _, err := c.cl.ListDocuments(ctx, c.name, query, options...)
		if remote.IsMissing(err) {
			return nil
		}
		if err != nil {
			return err
		}
		for i := range page.Items {
			use(&page.Items[i])
		}
		if page.NextCursor == "" {
			return nil
		}
		query.Cursor = page.NextCursor
	}
}

// Read calls use for each document that has one of the keys.
func (c collection) Read(
	ctx context.Context, keys []string, withSnippets bool, use func(key string, doc *wire.Document),
) error {
	for _, group := range remote.GroupByOwner(keys) {
		for ids := range slices.Chunk(group.IDs, lookupDocuments) {
			query := client.ListQuery{Filter: group.Filter(ids), WithSnippets: withSnippets}
			err := c.list(ctx, query, func(doc *wire.Document) {
				// Without an owner, a listing has the ids of all owners.
				if !c.idsPerOwner || remote.SameOwner(doc.Owner, group.Owner) {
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
	for _, group := range remote.GroupByOwner(keys) {
		for ids := range slices.Chunk(group.IDs, lookupDocuments) {
			for more := true; more; {
				result, _, err := c.cl.DeleteDocuments(ctx, c.name, group.Filter(ids))
				if err != nil {
					return deleted, err
				}
				deleted += result.Deleted
				more = result.More
			}
		}
	}
	return deleted, nil
}

// Delete implements store.Collection.
func (c collection) Delete(ctx context.Context, docs []store.Stored) (deleted int, err error) {
	var unconditional []string
	for _, doc := range docs {
		if doc.Revision == 0 {
			unconditional = append(unconditional, doc.Key)
			continue
		}
		// Only a request for one document takes a condition.
		_, err := c.cl.DeleteDocument(ctx, c.name, snippet.DocumentID(doc.Key),
			client.IfMatch(doc.Revision), client.OwnedBy(remote.KeyOwner(doc.Key).OrAny()))
		if err == nil {
			deleted++
		} else if !remote.IsMissing(err) && client.CodeOf(err) != wire.CodeRevisionMismatch {
			return deleted, err
		}
	}
	removed, err := c.remove(ctx, unconditional)
	return deleted + removed, err
}

// Quota implements store.Collection.
func (c collection) Quota(ctx context.Context) (quota wire.Quota, ownersToken bool, err error) {
	settings, ownersToken, err := c.settings(ctx, false)
	switch {
	case remote.IsMissing(err), remote.IsForbidden(err): // the writes will create the collection, or be refused
		return wire.Quota{}, ownersToken, nil
	case err != nil:
		return wire.Quota{}, false, fmt.Errorf("read the quota: %w", err)
	}
	return *cmp.Or(settings.Quota, &wire.Quota{}), ownersToken, nil
}

// Usage implements store.Collection.
func (c collection) Usage(ctx context.Context, owner *wire.Owner) (wire.Usage, error) {
	page, _, err := c.cl.ListUsage(ctx, c.name, client.UsageQuery{Owner: owner.OrAny()}, remote.Linearizable)
	if err != nil {
		return wire.Usage{}, fmt.Errorf("read the usage of the quota: %w", err)
	}
	if len(page.Items) == 0 { // the owner has no documents
		return wire.Usage{}, nil
	}
	return page.Items[0], nil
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
	if dryRun { // a dry run must not create the collection
		if _, _, err := c.cl.ListDocuments(ctx, c.name, client.ListQuery{Limit: 1}, remote.Linearizable); err != nil {
			return nil, true, err
		}
	}
	settings, _, err = c.cl.PutCollection(ctx, c.name, wire.CollectionInput{})
	return settings, true, err
}

// operationOn returns an operation of a batch on the document with a key.
func operationOn(key, op string) wire.Operation {
	return wire.Operation{Op: op, ID: snippet.DocumentID(key), Owner: remote.KeyOwner(key).OrAny()}
}
