package ingest

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/importer"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// This file decides which stored documents are the folder's: folders move, others take their place, and drives are
// not always mounted.

// load reads which documents came from the folder, and sets s.own.
func (s *folderSync) load(ctx context.Context) error {
	all, err := s.listImported(ctx)
	if err != nil {
		return err
	}
	// A sync without --owner has an owner's documents only if its token is that owner's. readQuota finds that out.
	hasOwnerFlag := func(doc *storedDocument) bool { return doc.Owner != "" }
	if s.origin.Owner == "" && slices.ContainsFunc(all, hasOwnerFlag) {
		if err := s.readQuota(ctx); err != nil {
			return err
		}
		if !s.ownersToken {
			all = slices.DeleteFunc(all, hasOwnerFlag)
		}
	}
	groups := map[folderGroup][]*storedDocument{}
	for _, doc := range all {
		group := folderGroup{lastPath: doc.lastPath, displaced: doc.Held == heldForOtherFolder}
		groups[group] = append(groups[group], doc)
	}
	s.own = map[string]*storedDocument{}
	for group, docs := range groups {
		for _, doc := range s.cameFromHere(group.lastPath, docs) {
			s.own[doc.key] = doc
		}
	}
	s.indexFiles()
	return nil
}

// folderGroup identifies the documents that were in one folder together.
type folderGroup struct {
	lastPath  string
	displaced bool // another folder has taken their place, and has documents of its own
}

// listImported returns the documents that were imported with this prefix and owner, from any folder.
func (s *folderSync) listImported(ctx context.Context) (all []*storedDocument, err error) {
	newest := map[string]*storedDocument{} // by source, of the documents without origin.Inode
	query := client.ListQuery{Limit: snippet.MaxPage}
	query.Match = `{"` + originField + `.source":{"$exists":true}}`
	err = s.list(ctx, query, func(doc *wire.Document) {
		from := originOf(doc)
		if from.Source == "" || from.Prefix != s.origin.Prefix || !s.isForSameOwner(doc, from) {
			return
		}
		stored := &storedDocument{
			origin: from, key: s.key(doc), owner: doc.Owner, lastPath: from.Folder, updated: doc.UpdatedAt.Time,
			complete: from.Snippets == doc.SnippetCount, added: from.addedFields(doc.Metadata),
		}
		all = append(all, stored)
		last := newest[from.Source]
		isNewest := last == nil || stored.updated.After(last.updated)
		if from.Inode == nil && isNewest {
			newest[from.Source] = stored
		}
	})
	if err != nil {
		return nil, fmt.Errorf("list the documents of earlier imports: %w", err)
	}
	for _, doc := range all {
		if doc.Inode == nil { // earlier releases recorded a move only in the documents that they wrote afterwards
			doc.lastPath = newest[doc.Source].Folder
		}
	}
	return all, nil
}

// isForSameOwner reports whether the import that wrote a document may have been for the same owner as this one.
func (s *folderSync) isForSameOwner(doc *wire.Document, from origin) bool {
	if isOffLimits(&s.options, doc) {
		return false
	}
	if from.Owner != s.origin.Owner {
		// One of the two imports may have left it to its token to name the owner. Then the document's owner tells,
		// unless it is from the file.
		bothHaveFlag := from.Owner != "" && s.origin.Owner != ""
		if bothHaveFlag || from.NamedOwner || display.Owner(doc.Owner) != cmp.Or(from.Owner, s.origin.Owner) {
			return false
		}
	}
	// Tokens for different owners import a folder without --owner, each into a copy of its own.
	return !s.options.IDsPerOwner || from.NamedOwner || remote.SameOwner(doc.Owner, s.options.Owner)
}

// cameFromHere returns those documents of the folder at a path that belong to the folder that is imported now: it has
// that path, or it has moved here. A copy on another machine seems to have moved too.
func (s *folderSync) cameFromHere(folder string, docs []*storedDocument) []*storedDocument {
	if folder == s.origin.Folder {
		return docs
	}
	there, thereErr := os.Stat(folder)
	here, _ := os.Stat(s.origin.Folder) // after an error, SameFile is false
	if thereErr == nil && os.SameFile(there, here) {
		return docs // a link or a bind mount gives the folder two paths
	}
	had := s.filesOf(docs)
	listed := s.countListed(had)
	var moved []*storedDocument
	switch {
	case slices.ContainsFunc(docs, s.wasSeenHere):
		// The folder was renamed. A copy may have taken its path, and keeps the documents that it has written since.
		successor := inodeOf(folder)
		moved = filter(docs, func(doc *storedDocument) bool { return successor == "" || doc.inode() != successor })
	case sameShare*listed < len(had) || !s.hasUnchanged(had):
		// It is another folder. Unrelated ones share names such as README.md, so one file must have the same content.
	case isEmptyFolder(folder) && listed < len(had):
		// The old path may be a drive that isn't mounted, and has the other files.
	case errors.Is(thereErr, fs.ErrNotExist):
		moved = docs
	default:
		moved = s.leftBehind(folder, docs)
	}
	for _, doc := range moved {
		doc.moved = true
	}
	// The documents came from a folder that can't be reached. The user may think that this is the same folder, so
	// explain why the documents are not deleted.
	if len(moved) < len(docs) && thereErr != nil {
		s.notes[fmt.Sprintf("the document stays, because it came from another folder, %q", folder)] += len(docs)
	}
	return moved
}

func isEmptyFolder(name string) bool {
	entries, err := os.ReadDir(name)
	return err == nil && len(entries) == 0
}

// leftBehind returns the documents whose files are no longer at a path that exists, if another folder has taken it.
func (s *folderSync) leftBehind(folder string, docs []*storedDocument) []*storedDocument {
	had := s.filesOf(docs)
	there := map[string]bool{}
	for file := range had {
		if _, err := os.Lstat(filepath.Join(folder, file)); !errors.Is(err, fs.ErrNotExist) {
			there[file] = true
		}
	}
	if sameShare*len(there) >= len(had) {
		return nil // the folder is still there, and this one is a copy
	}
	return filter(docs, func(doc *storedDocument) bool { return !there[doc.File] })
}

// filesOf returns the files of documents, each with a hash. It leaves out those in skipped folders, which are never
// listed, and would make every folder seem to have lost most of its files.
func (s *folderSync) filesOf(docs []*storedDocument) map[string]string {
	files := map[string]string{}
	for _, doc := range docs {
		if s.skippedFolderOf(doc.File) == "" {
			files[doc.File] = doc.Hash
		}
	}
	return files
}

func (s *folderSync) countListed(had map[string]string) (n int) {
	for name := range had {
		if _, ok := s.files[name]; ok {
			n++
		}
	}
	return n
}

// hasUnchanged reports whether one of the files is here with its hash. If none of those that are here has a hash as a
// whole, like tables, their names suffice.
func (s *folderSync) hasUnchanged(had map[string]string) bool {
	listed := false
	compared := false
	for name, stored := range had {
		if file, ok := s.files[name]; ok {
			hashes := s.hashes(file)
			if slices.Contains(hashes, stored) {
				return true
			}
			listed = true
			compared = compared || len(hashes) > 0
		}
	}
	return listed && !compared
}

// hashes returns all that an earlier import may have stored as the hash of a file. The hash covers the window, and an
// import that couldn't read the collection's settings has assumed usualWindow.
func (s *folderSync) hashes(file importer.File) []string {
	hashes := s.options.Hashes(file)
	if s.options.Window == 0 {
		assumed := s.options
		assumed.Window = usualWindow
		hashes = append(hashes, assumed.Hashes(file)...)
	}
	return hashes
}

// recordPaths stores in the documents' origins where their files are now, and which documents are held back. It must
// run before all other writes, because those writes change the evidence from which the next run detects a moved or
// incomplete folder.
func (s *folderSync) recordPaths(ctx context.Context) error {
	// A copy that is used only once, like the checkout of a CI job, must not rewrite all documents just for its inode.
	// An earlier run from here has written a document, or has held back one whose file has arrived since.
	inUse := s.count(s.wasSeenHere)+s.count(wasHeld) > 0

	var marks, others []wire.Operation
	for _, docs := range []map[string]*storedDocument{s.held, s.own} {
		for _, key := range slices.Sorted(maps.Keys(docs)) {
			doc := docs[key]
			inode := doc.inode()
			wantsInode := inUse || doc.moved // a moved folder patches all its documents anyway
			if wantsInode && s.canVouchFor(doc) {
				inode = s.origin.inode()
			}
			switch {
			case doc.holdFor != "" && doc.holdFor != doc.Held:
				marks = append(marks, s.patchOrigin(doc, inode))
			case doc.moved || doc.holdFor != doc.Held || inode != doc.inode():
				others = append(others, s.patchOrigin(doc, inode))
			}
		}
	}
	// Without the marks, a later run might delete these documents. So this run must not go on without them.
	if err := s.apply(ctx, marks); err != nil {
		return fmt.Errorf("mark the documents that are held back; --force deletes them: %w", err)
	}
	err := s.apply(ctx, others)
	if client.IsQuotaExceeded(err) { // the files are yet to be written, and may make room
		s.notes["the folder's new path or inode is not recorded in all documents: "+remote.Message(err)]++
	} else if err != nil {
		return fmt.Errorf("record the folder's path: %w", err)
	}
	return nil
}

// canVouchFor reports whether a document may get this folder's inode, so that deleting its file here deletes it. An
// incomplete copy vouches for nothing: its documents stay those of the original, which goes on being synchronised.
func (s *folderSync) canVouchFor(doc *storedDocument) bool {
	return !s.incomplete && s.origin.inode() != "" && !s.isGone(doc)
}

// patchOrigin returns the operation that records the folder's path in a document's origin.
func (s *folderSync) patchOrigin(doc *storedDocument, inode string) wire.Operation {
	changes := map[string]any{"folder": s.origin.Folder, "inode": inode, "held": nil}
	// Store the fields too. originOf may have inferred them, and can't do so again once the document is patched.
	if doc.Fields != "" {
		changes["fields"] = doc.Fields
	}
	if doc.holdFor != "" {
		changes["held"] = doc.holdFor
	}
	patch, _ := json.Marshal(map[string]any{originField: changes}) // strings can't fail
	operation := operationOn(doc.key, wire.OpPatchDoc)
	operation.Patch = &wire.DocumentPatch{Metadata: patch}
	return operation
}
