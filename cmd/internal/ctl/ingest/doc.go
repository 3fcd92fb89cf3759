// Package ingest writes what package importer reads into a collection, for snipctl import. With --sync and --watch, it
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
// A sync has no local state. All it knows of earlier runs is the metadata field _import (origin.go). Its steps are:
//
//  1. folder.go finds the documents that came from the folder, which may have moved.
//  2. holdback.go holds back the documents whose files are missing, but not known to be deleted: this run neither
//     deletes nor replaces them. files.go inspects the folder for this step. folder.go records the result in the
//     documents, before any other write.
//  3. sync.go compares the files with the documents, and passes on the changes. If a text has moved to another
//     document, text.go, versions.go and metadata.go carry over the metadata that users have added. groups.go postpones
//     documents that a quota must accept or refuse together.
//  4. stale.go deletes the documents that no file has produced. quota.go retries the documents that a quota has
//     refused, using the room of the deleted ones.
//
// watch.go repeats the sync whenever the size or the modification time of a file has changed.
//
// Package loader has the rules for long texts and quotas, which a node's uploads follow too. Its documentation explains
// why a sync and an upload each have their own way to find stale rows.
//
// # Which documents are the folder's
//
// A document belongs to the folder if it was imported with the same prefix and owner, either from the folder's path or
// from a path from which the folder has moved.
//
// Each document records its folder's inode and birth time (inodeOf). A rename keeps both and a copy doesn't, so a match
// proves a move. Without a match, the files decide. The folder counts as moved if at least a third of the files
// (sameShare) are at the new path, one of them is unchanged, and less than a third are still at the old path. If the
// old path is an empty folder, it may be an unmounted drive, so all files must be at the new path. Tables, JSON and
// plain text have no hash of the whole file. If there are no other files to compare, matching names are enough.
//
// # Which missing files are deleted
//
// A missing file is known to be deleted only if this very folder once had it. So a document that records this folder's
// inode is deleted when its file is gone, however many files are gone.
//
// A folder with a different or unknown inode counts as a copy. A copy may lack a few files, as a fresh checkout does,
// and their documents are deleted. "A few" means at most 20 (maxVanished), and at most a third. Renamed and ignored
// files don't count as missing, but emptied files do. A copy that lacks more files is incomplete:
//
//   - The documents of the missing files are held back, and marked (origin.Held). The mark protects them even when the
//     copy has grown so far that it lacks only a few files. It is removed when the file arrives, or when the original
//     folder is synchronised.
//   - The rows that a table lacks are held back too, because the table may be only partly copied.
//   - If the copy has less than a third of the file names, it may be an unrelated folder. If the inodes differ too, a
//     file with a known name but different content doesn't replace the stored document. It gets a new document, whose
//     id has a suffix. The same applies if the earlier folder is now beside this one under another name, its documents
//     have added metadata, and the two folders share no unchanged file.
//
// A complete copy records its own inode in the unchanged documents if it has a different path, or if an earlier run
// shows that the copy is in regular use (recordPaths). An incomplete copy never does, because the next run would
// mistake it for the original.
//
// The inode doesn't show what is mounted below the folder, or whether a file was written in full. So even in the
// original folder, the documents of empty subfolders and empty files are held back if there are more than 20 such
// documents. The same limit applies separately to the documents of replaced subfolders. A subfolder counts as replaced
// if it has less than a third of its former file names, and no unchanged or renamed file. An empty note is an
// exception: the importer uses the file's name as its text, which replaces the document like any edit.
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
// package loader.
package ingest
