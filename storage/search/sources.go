package search

import (
	"context"
	"iter"

	"github.com/snipdb/snipdb/storage/internal/searchqueue"
	"github.com/snipdb/snipdb/storage/internal/textindex"
	"github.com/snipdb/snipdb/storage/internal/vectorcache"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Sources are the database and its indexes in memory.
type Sources struct {
	Database Database
	Text     *textindex.Indexes
	Vectors  *vectorcache.Cache
	// Permits is the queue in which searches wait before they rank. With nil, all searches of the process wait in one
	// queue, in the order of their arrival.
	Permits searchqueue.Queue
}

// Database is what is searched.
type Database interface {
	// View opens a view of the newest state.
	View() (View, error)
}

// View is one state of the database, read by one goroutine at a time. Byte slices and vectors that it returns are valid
// until the next call, and must not be changed.
type View interface {
	// Index returns the log index of the last commit in the view.
	Index() uint64
	// Collection returns a collection, or nil.
	Collection(name string) (*snippet.Collection, error)
	// Document returns a document, or nil.
	Document(coll uint32, id string) (*snippet.Document, error)
	// Text returns the text of a snippet. ok is false if there is no such snippet.
	Text(coll uint32, number uint64) (t Text, ok bool, err error)
	// SnippetNumbers returns the numbers of a document's snippets with indexes in [from, to), which must exist.
	SnippetNumbers(ctx context.Context, coll uint32, d *snippet.Document, from, to int) ([]uint64, error)
	// Vector returns the stored vector of a snippet, or nil. space is Collection.VectorSpace.
	Vector(space uint32, owner snippet.Owner, number uint64) (snippet.Vector, error)
	// Vectors yields the stored vectors of an owner, or of the whole collection if owner is nil. If the loop ends
	// without all of them, failed is set.
	Vectors(ctx context.Context, space uint32, owner *snippet.Owner,
		failed *error) iter.Seq2[vectorcache.Key, snippet.Vector]
	// TextIndexRows returns the rows of the text index.
	TextIndexRows() textindex.Reader

	// Newest returns when the newest document of an owner was created or renewed, or that of the whole collection for
	// the zero owner. ok is false if there is no document.
	Newest(ctx context.Context, coll uint32, owner snippet.Owner) (ms int64, ok bool, err error)
	// HasExpired reports whether a stored document has expired at a time.
	HasExpired(ctx context.Context, coll uint32, nowMs int64) (bool, error)
	// Select returns the snippets of the documents that a selector chooses. Unless exhaustive is set, it returns nil
	// instead of reading more than a thousand documents or so.
	Select(ctx context.Context, coll uint32, selector *snippet.Selector, exhaustive bool) (*Selection, error)

	Close()
}

// DatedView is a View that can tell which documents are dated in the future.
type DatedView interface {
	// NewestAt is Newest without the documents that are dated in the future: after both nowMs and the owner's last
	// write. With nowMs 0, it leaves none out.
	NewestAt(ctx context.Context, coll uint32, owner snippet.Owner, nowMs int64) (ms int64, ok bool, err error)
}

// prefetcher is a View that may read the rows of a small owner ahead, for the owner's next searches.
type prefetcher interface {
	Prefetch(ctx context.Context, coll uint32, owner snippet.Owner, snippets int64) error
}

// fullView is a View with all optional methods. View is released, so it can't declare these methods itself.
type fullView struct {
	View
	DatedView
	CreatedView
	prefetcher
}

// completeView looks up the optional methods of a view, and uses a default for each method that is missing.
func completeView(v View) fullView {
	d := &viewDefaults{v}
	return fullView{v, optional[DatedView](v, d), optional[CreatedView](v, d), optional[prefetcher](v, d)}
}

// optional returns v if it implements the interface I, and otherwise the fallback.
func optional[I any](v View, fallback I) I {
	if found, ok := v.(I); ok {
		return found
	}
	return fallback
}

// viewDefaults describe a view that treats future dates like any others, knows no creation times and doesn't prefetch.
type viewDefaults struct{ view View }

func (d viewDefaults) NewestAt(ctx context.Context, coll uint32, owner snippet.Owner, _ int64) (int64, bool, error) {
	return d.view.Newest(ctx, coll, owner)
}

func (viewDefaults) Created(context.Context, uint32, snippet.Owner, snippet.Period) (int64, int64, bool, error) {
	return 0, 0, false, nil
}

func (viewDefaults) Prefetch(context.Context, uint32, snippet.Owner, int64) error { return nil }

// Text is the stored text of a snippet.
type Text struct {
	DocumentID []byte
	// Index is the snippet's index when the text was written. It may have moved since (snippet.Document.Moved).
	Index   int
	Content []byte
}
