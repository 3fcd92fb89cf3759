package search

import (
	"cmp"
	"context"
	"iter"

	"github.com/snipdb/snipdb/storage/search/searchqueue"
	"github.com/snipdb/snipdb/storage/search/textindex"
	"github.com/snipdb/snipdb/storage/search/vectorcache"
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
	// ScansDuringLoads is the queue in which large scans also wait while an index is loaded.
	ScansDuringLoads searchqueue.Queue
}

// defaultPermits is the queue that all searches of the process share if their Sources have no Permits.
var defaultPermits = searchqueue.Ranking.New(nil)

// newTurn returns the place in the queues of a search among some owners.
func (s Sources) newTurn(owners []snippet.Owner) *searchqueue.Turn {
	return &searchqueue.Turn{Permits: cmp.Or(s.Permits, defaultPermits), DuringLoads: s.ScansDuringLoads, Owners: owners}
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

	// NewestAt returns when the newest document of an owner was created or renewed, or that of the whole collection for
	// the zero owner. It leaves out those that are dated after both nowMs and the owner's last write, unless nowMs is 0.
	NewestAt(ctx context.Context, coll uint32, owner snippet.Owner, nowMs int64) (ms int64, ok bool, err error)
	// Created returns when the oldest and the newest document of an owner were created in a period, or those of the
	// whole collection for the zero owner. ok is false if there is no document.
	Created(
		ctx context.Context, coll uint32, owner snippet.Owner, p snippet.Period,
	) (firstMs, lastMs int64, ok bool, err error)
	// Prefetch may read the rows of a small owner ahead, for the owner's next searches.
	Prefetch(ctx context.Context, coll uint32, owner snippet.Owner, snippets int64) error
	// HasExpired reports whether a stored document has expired at a time.
	HasExpired(ctx context.Context, coll uint32, nowMs int64) (bool, error)
	// Select returns the snippets of the documents that a selector chooses. Unless exhaustive is set, it returns nil
	// instead of reading more than a thousand documents or so. The search holds turn. If the filter index is missing
	// and the documents are many, Select queues again, and makes turn yield to the load of that index.
	Select(
		ctx context.Context, turn *searchqueue.Turn, coll uint32, selector *snippet.Selector, exhaustive bool,
	) (*Selection, error)

	Close()
}

// Text is the stored text of a snippet.
type Text struct {
	DocumentID []byte
	// Index is the snippet's index when the text was written. It may have moved since (snippet.Document.Moved).
	Index   int
	Content []byte
}
