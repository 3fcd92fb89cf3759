// Package ingest writes what package importer reads into a collection, for snipctl import. With --sync and --watch, it
// keeps the collection equal to a folder. deploy/manual/FILES.md says what users must know; the rules are here.
//
// # Files
//
// Every import passes these:
//
//   - job.go has the entry points, and settings.go creates the collection of an export.
//   - existing.go compares the settings of an export with a collection that exists already.
//   - oldvectors.go leaves out the vectors from before a change of model, and floats.go decodes vectors.
//   - vectors.go creates the collection of a table with vectors.
//   - run.go sends the documents as lines of a bulk import, and keeps the report.
//   - large.go writes what is too large for a line, and deletes the former parts of a shortened text.
//   - missing.go takes the place of these two for --only-missing.
//   - parts.go writes what is too large for a request, and undoes that if a part fails. partwriter.go sends the parts.
//   - owner.go has the checks of --force-owner.
//   - documents.go reads and deletes stored documents.
//
// A sync has no local state. All it knows of earlier runs is the metadata field _import (origin.go). Its steps are:
//
//  1. folder.go finds the documents that came from the folder, which may have moved.
//  2. holdback.go sets aside those whose files are missing, but not known to be deleted. files.go looks at the folder
//     for it. folder.go records the result in the documents, before any other write.
//  3. sync.go compares the files with the documents, and passes on the changes. text.go, versions.go and metadata.go
//     let added metadata follow a text that has moved. groups.go postpones documents that a quota must not separate.
//  4. stale.go deletes the documents that no file has given, and quota.go retries refused ones in their place.
//
// watch.go repeats the sync whenever the size or the modification time of a file has changed.
//
// The rules for long texts and quotas are those of package loader, which a node's uploads follow too. It says why each
// finds its stale rows itself.
//
// # Which documents are the folder's
//
// They have the same prefix and owner, and the folder's path, or a path from which it has moved. Each document records
// its folder's inode and birth time (inodeOf), which a rename keeps and a copy doesn't. If they don't show a move, the
// files do: a third of them (sameShare) must be here, one of them unchanged, and less than a third at the old path. If
// the old path is an empty folder, as of an unmounted drive, all must be here. Tables, JSON and plain text have no hash
// as a whole, so their names suffice if there are no other files to compare.
//
// # Which missing files are deleted
//
// Only the folder that has had a file can show that it was deleted. So if a document has this folder's inode, it goes
// with its file, however many go. Any other folder, and any whose inode is unknown, is a copy. A copy may lack a few
// files, as a fresh checkout does: at most 20 (maxVanished), and at most a third. Renamed and ignored files don't
// count, and emptied ones do. If it lacks more, it is incomplete:
//
//   - The documents of the missing files are held back, and marked (origin.Held). They stay even when the copy has
//     grown until it lacks only a few. The mark goes when the file arrives, or when the original is synchronised.
//   - The rows that a table lacks are held back too, because it may be cut short.
//   - With less than a third of the file names, it may be another folder. If the inodes differ, a file with a known
//     name and other content then gets a document of its own, with a suffix. So it does if the earlier folder lies
//     beside this one, has added metadata, and shares no unchanged file with it.
//
// A complete copy writes its inode into the unchanged documents if it has another path, or if an earlier run shows that
// it is in use (recordPaths). An incomplete copy never does, so no run makes the next take it for the original.
//
// The inode doesn't show what is mounted below the folder, or whether a file was written in full. So in any folder, the
// documents of empty subfolders and files are held back if there are more than 20 in all. So are more than 20 of
// replaced subfolders: those that have less than a third of their file names, and no unchanged or renamed file. An
// empty note is the exception: the importer gives its name as its text, which replaces the document like any edit.
//
// # Which documents wait for their replacement
//
// A document stays while a file that is refused or can't be read may be its new version (findReplacements): the file
// has its name, its hash, or a third of its text (similarShare). The bytes of most formats can't be compared with a
// text. So such a file, if it is new or stored only in part, keeps the documents of all missing files with its
// extension. The former rows and continuations of a file stay while one of its documents is refused.
//
// # A new field of a document
//
// Documents pass through whole. If the field counts toward a quota, see package loader.
package ingest
