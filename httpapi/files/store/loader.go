// Package store has the rules for storing files that snipctl import and a node's uploads share. Each has its own
// implementation of Collection. It reads no files: package files does.
//
//   - origin.go has what a document records of its file, and source.go decides which documents a file may replace.
//   - missing.go decides which deletions a sync holds back.
//   - overlay.go gives the caller's metadata to the documents.
//   - text.go stores a text that is continued in further documents, and finds the continuations of earlier versions.
//   - quota.go computes what documents add to a quota, and predicts whether a sequence of writes fits.
//   - swap.go stores documents in place of stale ones, for an owner whose quota has no room for both.
//
// # What the two callers do differently
//
// snipctl (cmd/internal/ctl/ingest) streams a folder of any size, and resumes by writing documents again. An upload
// (httpapi/internal/write) has one file in memory, and its retry must apply nothing twice. Therefore:
//
//   - snipctl sends ordinary documents as lines of a bulk import. An upload writes batches with idempotency keys.
//   - Only snipctl swaps documents in several steps. The steps depend on what is stored, so a retried upload would take
//     different steps, which wouldn't match the stored idempotency keys.
//   - Only snipctl builds an export's document by appends, if it is too large for one request.
//   - snipctl lists a source's documents before it writes, so that it can skip unchanged rows and notice those that
//     have moved to another file. An upload lists a file's rows after it has written, and compares their times, because
//     a replay must not undo a later upload.
//
// The package is importable only because two top-level folders need it. It must stay free of cgo.
//
// # A new field of a document
//
// If it counts toward a quota, add it to headerBytes (quota.go).
package store

import (
	"context"
	"slices"

	"github.com/snipdb/snipdb/httpapi/files"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Collection is the collection that a file is stored in. Documents are named by their keys (files.Options.Key), and
// reads see all earlier writes.
//
// A write has three outcomes. It is applied. Or it returns a refusal, because of what it contains: nothing is applied,
// and other writes may still succeed. Or it returns an error, which ends the import, and may have been applied.
type Collection interface {
	Reader
	// Quota returns the limits for each owner. oneOwner is set if the token gives all documents its own owner.
	Quota(ctx context.Context) (quota wire.Quota, oneOwner bool, err error)
	// Usage returns what an owner stores. nil stands for the token's owner.
	Usage(ctx context.Context, owner *wire.Owner) (wire.Usage, error)

	// Put writes one document of any size. created is its revision if it is new, and otherwise 0.
	Put(ctx context.Context, doc *files.Document) (created uint64, refusal *wire.Problem, err error)
	// Batch writes and deletes documents atomically.
	Batch(ctx context.Context, puts []*files.Document, deletes []Stored) (refusal *wire.Problem, err error)
	// Delete deletes documents, not atomically, and counts them. It skips those that are gone or have another revision.
	Delete(ctx context.Context, docs []Stored) (deleted int, err error)
}

// Reader is the part of a Collection that reads documents.
type Reader interface {
	// Read calls use for each of the keys that has a document.
	Read(ctx context.Context, keys []string, withTexts bool, use func(key string, doc *wire.Document)) error
}

// Stored is a stored document that is to be deleted.
type Stored struct {
	Key string
	// Revision is the one that the document must still have; 0 means any.
	Revision uint64
	// Successor is the key of the document that takes over its text, if that is known.
	Successor string
}

// Result says how far the writing of several documents got. It is valid together with an error too.
type Result struct {
	// Written has the documents that are stored, and Deleted the keys of the stale ones that are gone.
	Written map[*files.Document]bool
	Deleted []string
	// Refusal is why the other documents are not stored; nil if none was refused.
	Refusal *wire.Problem
	// Mixture is a warning for the user if only some parts of a text may be stored, and otherwise "".
	Mixture string
}

// Loader applies the rules to one import.
type Loader struct {
	collection Collection
	options    files.Options
	// texts has the texts of NoteText by their paths, and partKeys the keys of all their parts.
	texts    map[string]notedText
	partKeys map[string]bool
}

// New returns the Loader for documents that were read with these options. Only those that make keys matter: Prefix,
// Owner and IDsPerOwner.
func New(c Collection, o files.Options) *Loader {
	return &Loader{collection: c, options: o, texts: map[string]notedText{}, partKeys: map[string]bool{}}
}

// read is Reader.Read for keys that come from a file. An invalid one has no document, and is left for its write to
// refuse.
func read(ctx context.Context, c Reader, keys []string, withTexts bool, use func(string, *wire.Document)) error {
	keys = slices.DeleteFunc(keys, func(key string) bool { return snippet.ValidateDocumentKey("id", key) != nil })
	return c.Read(ctx, keys, withTexts, use)
}

func (l *Loader) keyOf(doc *files.Document) string {
	return l.options.Key(doc.First.ID, doc.First.Owner)
}
