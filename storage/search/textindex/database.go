// Package textindex maintains the inverted index of a node, as a log-structured set of immutable segments.
//
// Each node derives the index from the texts, so the index isn't part of the replicated state. Its rows are in a column
// family of their own. The package reaches the database only through the interface Database, so it can't write any
// other family.
//
// For each collection, the index has
//
//   - a delta in memory with the newest texts, which commits add to (commit.go);
//   - segments in the database. A background goroutine flushes full deltas as segments and merges small segments;
//   - the number of snippets and tokens of each owner, written in the same batch as the texts, so that BM25 has exact
//     statistics at any position;
//   - tombstones for the snippets that were deleted since their segment was written.
//
// Searches within small owners use a cached index of each owner instead of the deltas and segments (owners.go).
//
// A restart rebuilds the delta from the texts that are in no segment.
//
//	database.go     what the index needs of the database
//	index.go        the indexes of all collections, and the keys of their rows
//	commit.go       applying a commit
//	delta.go        the newest texts, and when they are inverted
//	open.go         loading the indexes, and deleting what a crash has left
//	background.go   the background goroutine
//	flush.go        turning deltas into segments
//	merge.go        merging segments, and rewriting them without their deleted snippets
//	segments.go     the rows of a segment, which segmentwriter.go writes
//	tombstones.go   the rows of tombstones
//	rebuild.go      building an index again from the texts
//	search.go       the index as one search sees it
//	cache.go        the cache of posting lists
//	limits.go       changing the memory limits
//	dictionary.go   the terms of a segment in memory, with their short posting lists
//	ownerfilter.go  Bloom filters that say which owners have a term in a segment
//	largeowners.go  the owners whose posting lists are cached like a collection's
//	owners.go       the cached indexes of small owners
//	tinyowners.go   indexes that a search within tiny owners builds for itself
//	vocabulary.go   the words of an index, for word forms and typos
//	wordlist.go     the stored words of a segment, from which a vocabulary is loaded
//	signatures.go   the cache of phrase signatures
//	singles.go      whether every document has only one snippet
//	purge.go        removing the terms of deleted snippets
//	verify.go       comparing an index with the texts
//
// Invariant W1: a commit is applied to the index before it is written to the database. So the index has everything that
// a view has. The index may also have newer changes, which a search ignores: it recognizes newer snippets by their
// numbers, and newer deletions by their Raft indexes.
//
// Invariant W2: a segment has only committed texts. A segment's rows are written before an indexState refers to the
// segment, and are deleted only when no new view can be paired with that indexState.
package textindex

import (
	"context"
	"iter"

	"github.com/snipdb/snipdb/storage/snippet"
)

// Database stores the index and provides the texts from which it is built. All keys and rows are those of the index's
// column family.
type Database interface {
	// View opens a view of the newest state.
	View() (View, error)
	// Get returns a row of the newest state, or nil.
	Get(key []byte) ([]byte, error)
	// Content returns the text of a snippet in the newest state, or "".
	Content(coll uint32, number uint64) (string, error)
	// NewRows starts a write.
	NewRows() Rows
	// Hold blocks commits until release is called. at is the Raft index of the last commit.
	Hold() (at uint64, release func())
}

// Reader reads the rows of one state. A returned key or row is valid until the next call or, in a loop, until the next
// iteration. If an error ends a loop, the error is stored in *failed.
type Reader interface {
	// Get returns a row, or nil.
	Get(key []byte) ([]byte, error)
	// Few yields the rows with keys in [lo, hi), without reading ahead. It is for callers that stop after a few rows.
	// The caller must not use the Reader inside the loop.
	Few(lo, hi []byte, failed *error) iter.Seq2[[]byte, []byte]
	// All yields the rows with keys in [lo, hi), without filling the block cache.
	All(ctx context.Context, lo, hi []byte, failed *error) iter.Seq2[[]byte, []byte]
	// Scan is like All, but fills the block cache.
	Scan(ctx context.Context, lo, hi []byte, failed *error) iter.Seq2[[]byte, []byte]
}

// CachingReader is a Reader with a cache that serves later views too. Only commits invalidate that cache.
type CachingReader interface {
	// Index is the Raft index of the view's last commit.
	Index() uint64
	// GetCached is Reader.Get through the cache.
	GetCached(key []byte) ([]byte, error)
}

// View is one state of the database.
type View interface {
	Reader
	OwnerReader
	// Index is the Raft index of the view's last commit.
	Index() uint64
	Collections() ([]snippet.Collection, error)
	// Collection returns nil if no collection has the name.
	Collection(name string) (*snippet.Collection, error)
	// Texts yields the texts of a collection with numbers in [from, to), in order.
	Texts(ctx context.Context, coll uint32, from, to uint64, failed *error) iter.Seq[*Text]
	// Contents yields the numbers and texts of snippets with numbers in [from, to), in order.
	Contents(ctx context.Context, coll uint32, from, to uint64, failed *error) iter.Seq2[uint64, string]
	// HasSeveralSnippets reports whether a document of a collection has more than one snippet.
	HasSeveralSnippets(ctx context.Context, coll uint32) (bool, error)
	// VectorOwners yields the owner of each vector of a collection.
	VectorOwners(ctx context.Context, coll uint32, failed *error) iter.Seq[snippet.Owner]
	Close()
}

// Rows is a write batch for the index's rows.
type Rows interface {
	// Put writes a row whose value is head followed by tail.
	Put(key, head, tail []byte)
	Delete(key []byte)
	// DeleteRange deletes the keys in [lo, hi).
	DeleteRange(lo, hi []byte)
	// Len is the size of the changes in bytes.
	Len() int
	// Write applies the batch atomically, and empties it for reuse.
	Write() error
}
