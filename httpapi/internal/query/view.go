// Package query has the operations that read: the wait for a consistency level, and a search with its settings,
// embedding and reranking. It knows nothing of HTTP, so every API of the server can use it. Its errors are translated
// by package apierr.
//
//   - view.go: the wait for a consistency level, and listings. document.go: documents by id. count.go: counts.
//   - fields.go: filters that name a field which no document has.
//   - input.go: NewSearch turns the body of a search into a snippet.Search.
//   - search.go: Searcher.Search has the steps of a search in order. speakers.go makes the query's vector, and
//     unreadable.go handles texts that the model can't read. rerank.go and turns.go rerank the hits.
//   - example.go: the query of a search by example. explain.go: the words that a hit has matched.
//   - current.go: hits without the former versions of facts.
//   - othermodel.go: the fallback to a text search if the stored vectors are from another model.
//   - embed.go: vectors of texts, for Julep's API.
//
// # A new field of a document
//
// Only if a search can select or rank by the field does it need a field in wire.SearchInput, which NewSearch copies.
package query

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/budget"
	"github.com/snipdb/snipdb/storage/feed"
	"github.com/snipdb/snipdb/storage/snippet"
)

// View is the state at one position. It is the part of httpapi.View that operations need.
type View interface {
	AppliedPosition() (index, term uint64)
	// Collection returns nil, nil if there is none of that name. The caller must not change it.
	Collection(name string) (*snippet.Collection, error)
	// Gather must be called before Document is called for each of these keys, so that they are read together.
	Gather(ctx context.Context, keys []string) error
	// Document returns nil, nil if there is none with that id.
	Document(coll uint32, id string) (*snippet.Document, error)
	Snippets(ctx context.Context, coll uint32, d *snippet.Document, from, limit int, withVectors bool) (
		[]snippet.Snippet, error)
	// Documents returns a *snippet.FieldError on "cursor" for a bad cursor.
	Documents(ctx context.Context, coll uint32, q snippet.ListQuery) (*snippet.ListPage, error)
	Usage(ctx context.Context, coll *snippet.Collection, q snippet.UsageQuery) (*snippet.UsagePage, error)
	// Removals returns the recorded deletions and expiries of these versions, or of their direct predecessors.
	Removals(ctx context.Context, collection string, versions []snippet.Key, ofPredecessors bool) (
		[]*command.VersionChange, error)
	Close()
}

// Viewer opens views.
type Viewer interface {
	// View waits until this node may answer a read of that consistency, and pins its state. The caller closes the view.
	View(ctx context.Context, c contract.Consistency) (View, error)
}

// Open is b.View with the errors of Waited.
func Open(ctx context.Context, b Viewer, want contract.Consistency) (View, error) {
	v, err := b.View(ctx, want)
	return v, Waited(want, err)
}

// Waited turns a timeout into an error that names the consistency that this node did not reach. Another
// node may have it.
func Waited(want contract.Consistency, err error) error {
	if !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	if want.Level == contract.Bounded {
		return fmt.Errorf("%w: %w", contract.ErrTooStale, err)
	}
	return fmt.Errorf("%w: %w", contract.ErrBehind, err)
}

// CollectionAt reads a collection at a consistency level. It returns nil if there is none.
func CollectionAt(ctx context.Context, b Viewer, name string, level contract.Level) (*snippet.Collection, error) {
	v, err := Open(ctx, b, contract.Consistency{Level: level})
	if err != nil {
		return nil, err
	}
	defer v.Close()
	return v.Collection(name)
}

// WithShardTotals adds the counts of the other shards, if the view spans several. It returns nil if the collection
// has just been deleted.
func WithShardTotals(v View, coll *snippet.Collection) (*snippet.Collection, error) {
	type sharded interface {
		Total(*snippet.Collection) (*snippet.Collection, error)
	}
	if all, ok := v.(sharded); ok {
		return all.Total(coll)
	}
	return coll, nil
}

// Documents reads a page of documents, and charges it to the request. If q is invalid, the error names the URL
// parameter at fault.
func Documents(ctx context.Context, v View, coll *snippet.Collection, q snippet.ListQuery) (*snippet.ListPage, error) {
	page, err := budget.Read(ctx, func(ctx context.Context) (*snippet.ListPage, error) {
		return v.Documents(ctx, coll.ID, q)
	})
	if field, ok := errors.AsType[*snippet.FieldError](err); ok {
		return nil, apierr.BadParameter(field.Field, err)
	}
	return page, err
}

// Snippets reads snippets of a document, and charges them to the request.
func Snippets(
	ctx context.Context, v feed.SnippetReader, coll uint32, d *snippet.Document, from, limit int, withVectors bool,
) ([]snippet.Snippet, error) {
	return budget.Read(ctx, func(ctx context.Context) ([]snippet.Snippet, error) {
		return v.Snippets(ctx, coll, d, from, limit, withVectors)
	})
}

// HalfTime returns the time halfway between now and the request's deadline.
func HalfTime(ctx context.Context) time.Time {
	deadline, _ := ctx.Deadline()
	return deadline.Add(-time.Until(deadline) / 2)
}

// Document is v.Document for a key.
func Document(v View, coll uint32, key snippet.Key) (*snippet.Document, error) {
	return v.Document(coll, string(key))
}

// Gather is v.Gather for keys. It charges the request for the documents that the view keeps.
func Gather(ctx context.Context, v View, keys []snippet.Key) error {
	raw := make([]string, len(keys))
	for i, key := range keys {
		raw[i] = string(key)
	}
	_, err := budget.Read(ctx, func(ctx context.Context) (struct{}, error) { return struct{}{}, v.Gather(ctx, raw) })
	return err
}
