// Package ingest writes what package files reads into a collection, for snipctl import. With --sync and --watch, it
// keeps the collection equal to a folder. deploy/manual/FILES.md says what users must know; the rules are here.
//
// # Files
//
// These files serve every kind of import:
//
//   - job.go has the entry points, and settings.go creates the collection of an export.
//   - existing.go compares the settings of an export with a collection that exists already.
//   - oldvectors.go leaves out the vectors from before a change of model.
//   - vectors.go creates the collection of a table with vectors, and checks its metric.
//   - run.go sends the documents as lines of a bulk import, and keeps the report.
//   - large.go writes what is too large for a line, and deletes the former parts of a shortened text.
//   - missing.go takes the place of run.go and large.go for --only-missing.
//   - append.go writes an export's document that is too large for a request.
//   - owner.go has the checks of --owner.
//   - documents.go reads and deletes stored documents.
//
// An import has no local state. All it knows of earlier runs is the documents' store.Origin. source.go applies
// store.Source to a named file or folder, and refuses a file before its first write. The steps of a sync are:
//
//  1. folder.go finds the documents of the source, and sets aside those that store.HoldBack names: this run neither
//     deletes nor replaces them. files.go inspects the folder for this step.
//  2. sync.go compares the files with the documents, and passes on the changes. If a text has moved to another
//     document, text.go, versions.go and metadata.go carry over the metadata that users have added. groups.go postpones
//     documents that a quota must accept or refuse together.
//  3. stale.go deletes the documents that no file has produced. quota.go retries the documents that a quota has
//     refused, using the room of the deleted ones.
//
// watch.go repeats the sync whenever the size or the modification time of a file has changed.
//
// # Which documents wait for their replacement
//
// A document isn't deleted while its new version may be in a file that is refused or can't be read (findReplacements).
// That is assumed if the file has the document's file name, its hash, or a third of its text (similarShare). In most
// formats, a file's raw bytes can't be compared with a text. If such a file is new or only partly stored, the sync
// keeps the documents of all missing files with the same extension. A file's former rows and continuations are also
// kept while one of the file's documents is refused.
//
// # A new field of a document
//
// This package passes documents on whole, so a new field needs no code here. If the field counts toward a quota, see
// package store.
package ingest
