// Package textindex keeps the text index of a node: which words are in which snippets.
//
// Each node derives the index from the texts. So it isn't part of the replicated state, and the package writes rows of
// its own, in a column family that nobody else writes. It can write no other: all that it gets of the database is a
// Database.
//
// For each collection, the index has
//
//   - a delta in memory with the newest texts, which commits add to (commit.go);
//   - segments in the database, with at least one row for each word. A goroutine writes full deltas as segments and
//     merges small ones (segments.go);
//   - the number of snippets and words of each owner, written in the same batch as the texts, so that the ranking has
//     exact numbers at any position;
//   - the snippets that were removed since their segment was written.
//
// A restart makes the delta again from the texts that are in no segment.
//
// Invariant W1: a commit is in the index before it is in the database. So the index has everything that a view has. It
// may have newer snippets too, which a search skips by their numbers and positions.
//
// Invariant W2: a segment has only committed texts. Its rows exist before a state refers to it, and are deleted when no
// new view can get that state.
package textindex

import (
	"context"
	"iter"

	"github.com/snipdb/snipdb/storage/snippet"
)

// Database is where the index is stored and what it is made from. Keys and rows are always those of the index.
type Database interface {
	// View opens a view of the newest state.
	View() (View, error)
	// Get returns a row of the newest state, or nil.
	Get(key []byte) ([]byte, error)
	// NewRows starts a write.
	NewRows() Rows
	// Hold keeps commits out until release is called. at is the index of the last one.
	Hold() (at uint64, release func())
}

// Reader reads the rows of one state. What it returns is valid until the next call, and in a loop until the next row.
// If a loop ends without all rows, failed is set.
type Reader interface {
	// Get returns a row, or nil.
	Get(key []byte) ([]byte, error)
	// Few yields the rows with keys in [lo, hi) to somebody who needs few of them, and reads nothing else meanwhile.
	Few(lo, hi []byte, failed *error) iter.Seq2[[]byte, []byte]
	// All yields the rows with keys in [lo, hi), past the cache.
	All(ctx context.Context, lo, hi []byte, failed *error) iter.Seq2[[]byte, []byte]
	// Keys yields the keys in [lo, hi).
	Keys(ctx context.Context, lo, hi []byte, failed *error) iter.Seq2[[]byte, []byte]
}

// View is one state of the database.
type View interface {
	Reader
	// Index is the index of the last commit in it.
	Index() uint64
	Collections() ([]snippet.Collection, error)
	// Texts yields the texts of a collection with numbers in [from, to), in order.
	Texts(ctx context.Context, coll uint32, from, to uint64, failed *error) iter.Seq[*Text]
	// Contents yields the numbers and texts of snippets with numbers in [from, to), in order.
	Contents(ctx context.Context, coll uint32, from, to uint64, failed *error) iter.Seq2[uint64, string]
	// VectorOwners yields the owner of each vector of a collection.
	VectorOwners(ctx context.Context, coll uint32, failed *error) iter.Seq[snippet.Owner]
	Close()
}

// Rows collects changes of the index's rows.
type Rows interface {
	// Put writes a row. Its value is in two pieces.
	Put(key, head, tail []byte)
	Delete(key []byte)
	// DeleteRange deletes the keys in [lo, hi).
	DeleteRange(lo, hi []byte)
	// Len is the size of the changes in bytes.
	Len() int
	// Write writes the changes at once. Rows can be used again afterwards.
	Write() error
}
