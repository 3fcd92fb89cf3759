// Package vectorcache keeps the vectors of collections in memory, scalar-quantized to one byte per dimension (package
// vector), within a memory limit. The package knows no keys or column families: all that it gets of the database is a
// Database. DESIGN.md has the ordinary path of a set, its other states, and the rules. Begin with state.go.
package vectorcache

import (
	"context"
	"errors"
	"iter"
	"log/slog"

	"github.com/snipdb/snipdb/storage/search/searchqueue"
	"github.com/snipdb/snipdb/storage/snippet"
)

// The errors that callers branch on.
var (
	// ErrStale means that the cache can't serve a view this old, so the search needs a newer view.
	ErrStale = errors.New("the view is too old for the vector cache")
	// ErrClosed means that the cache has freed its memory for good.
	ErrClosed = errors.New("the vector cache is closed")
)

// Database is where the cache loads vectors from.
type Database interface {
	// View opens a view of the newest state. It waits for a running commit, so every commit is either in the view or
	// reaches Cache.Commit after View was called.
	View() (View, error)
	// Index returns the log index of the last commit.
	Index() uint64
	// HasVectors reports whether a collection has a vector in the newest state.
	HasVectors(coll uint32) (bool, error)
}

// View is one state of the database. Any number of goroutines may read it.
type View interface {
	// Index returns the log index of the last commit in the view.
	Index() uint64
	// Vectors returns scans that together yield the vectors of an owner, or of the whole collection if owner is nil.
	// With split there are up to 1<<Splits scans of similar size, otherwise there is one.
	Vectors(coll uint32, owner *snippet.Owner, split bool) ([]Scan[snippet.Vector], error)
	// VectorsFrom returns a scan of a collection's vectors that begins at a key. The zero Key is the first.
	VectorsFrom(coll uint32, from Key) Scan[snippet.Vector]
	// Digests returns scans that together yield the XXH64 of each vector of an owner, or of the whole collection if
	// owner is nil. The scans don't read the vectors.
	Digests(coll uint32, owner *snippet.Owner) ([]Scan[uint64], error)
	// Vector returns a vector, or nil.
	Vector(coll uint32, key Key) (snippet.Vector, error)
	Close()
}

// Scan yields rows of a view, grouped by owner. A value is valid until the next one. If the loop ends without all
// rows, failed is set.
type Scan[Value any] func(ctx context.Context, failed *error) iter.Seq2[Key, Value]

// Key identifies a vector in a collection.
type Key struct {
	Owner  snippet.Owner
	Number uint64 // of the snippet
}

// Change is a vector that a commit stores, replaces or deletes.
type Change struct {
	Collection uint32
	Key
	// Vector is nil if it is deleted. The cache doesn't keep the slice.
	Vector snippet.Vector
}

// Options configure a cache.
type Options struct {
	// LimitBytes limits the memory.
	LimitBytes int64
	// Dir is the directory of the spill files.
	Dir string
	// SpareBytes returns the free space in Dir that the database's writes don't need.
	SpareBytes func() (int64, error)
	// OutOfSpace reports whether a write of the database waits for disk space.
	OutOfSpace func() bool
	// NewQueue makes the queue of BeginDatabaseScan. With nil, that is a searchqueue.FIFO.
	NewQueue func(permits, reserve int) searchqueue.Queue
	Log      *slog.Logger
	// ApproximateFrom is the number of vectors from which a search may be approximate; 0 means
	// snippet.MinApproximateVectors.
	ApproximateFrom int
}
