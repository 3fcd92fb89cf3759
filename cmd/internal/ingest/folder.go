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

	"github.com/snipdb/snipdb/cmd/internal/display"
	"github.com/snipdb/snipdb/cmd/internal/remote"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/importer"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// This file decides which stored documents are the folder's: folders move, others take their place, and drives are
// not always mounted.

// load reads which documents came from the folder.
func (s *folderSync) load(ctx context.Context) error {
	var all []*storedDocument
	newest := map[string]*storedDocument{} // by source, of the documents without origin.Inode
	query := client.ListQuery{Limit: snippet.MaxPage}
	query.Match = `{"` + originField + `.source":{"$exists":true}}`
	err := s.list(ctx, query, func(doc *wire.Document) {
		o := originOf(doc)
		if o.Source == "" || o.Prefix != s.origin.Prefix {
			return
		}
		// Either import may have left it to its token to name the owner.
		if o.Owner != s.origin.Owner && (o.NamedOwner || o.Owner != "" && s.origin.Owner != "" ||
			display.Owner(doc.Owner) != cmp.Or(o.Owner, s.origin.Owner)) {
			return
		}
		// Tokens for different owners import a folder without --owner, each into a copy of its own.
		if s.options.IDsPerOwner && !o.NamedOwner && !remote.SameOwner(doc.Owner, s.options.Owner) {
			return
		}
		stored := &storedDocument{
			origin: o, key: s.key(doc), owner: doc.Owner, place: o.Folder, updated: doc.UpdatedAt.Time,
			complete: o.Snippets == doc.SnippetCount, added: o.addedFields(doc.Metadata),
		}
		all = append(all, stored)
		if last := newest[o.Source]; o.Inode == nil && (last == nil || stored.updated.After(last.updated)) {
			newest[o.Source] = stored
		}
	})
	if err != nil {
		return fmt.Errorf("list the documents of earlier imports: %w", err)
	}
	hasOwner := func(doc *storedDocument) bool { return doc.Owner != "" }
	if s.origin.Owner == "" && slices.ContainsFunc(all, hasOwner) {
		if err := s.readQuota(ctx); err != nil {
			return err
		}
		if !s.ownersToken {
			all = slices.DeleteFunc(all, hasOwner)
		}
	}
	groups := map[folderGroup][]*storedDocument{}
	for _, doc := range all {
		if doc.Inode == nil { // earlier releases recorded a move only in the documents that they wrote afterwards
			doc.place = newest[doc.Source].Folder
		}
		group := folderGroup{place: doc.place}
		if doc.Held == heldForOtherFolder {
			group.held = doc.Held
		}
		groups[group] = append(groups[group], doc)
	}
	s.own = map[string]*storedDocument{}
	for group, docs := range groups {
		for _, doc := range s.cameFromHere(group.place, docs) {
			s.own[doc.key] = doc
		}
	}
	s.indexFiles()
	return nil
}

// folderGroup is the documents that were in one folder together. Those that were held back are not judged together with
// the ones that came after them.
type folderGroup struct{ place, held string }

// cameFromHere returns those documents of the folder at a path that belong to the folder that is imported now: it has
// that path, or it has moved here. A folder of another machine seems to have moved too, and unrelated folders share
// names such as README.md. So unless the inode tells, one of the files must also have the same content.
func (s *folderSync) cameFromHere(folder string, docs []*storedDocument) []*storedDocument {
	if folder == s.origin.Folder {
		return docs
	}
	there, err := os.Stat(folder)
	if here, _ := os.Stat(s.origin.Folder); err == nil && os.SameFile(there, here) {
		return docs
	}
	moved := docs
	if slices.ContainsFunc(docs, s.wasSeenHere) {
		if successor := inodeOf(folder); successor != "" { // a copy may have taken the path, and been synchronised
			moved = slices.DeleteFunc(slices.Clone(docs), func(doc *storedDocument) bool {
				return doc.inode() == successor
			})
		}
	} else {
		had := s.filesOf(docs)
		if sameShare*s.countListed(had) < len(had) || !s.hasUnchanged(had) {
			moved = nil
		} else if isEmptyFolder(folder) && s.countListed(had) < len(had) {
			moved = nil // it may be a drive that isn't mounted, and has the other files
		} else if !errors.Is(err, fs.ErrNotExist) {
			moved = s.leftBehind(folder, docs)
		}
	}
	for _, doc := range moved {
		doc.moved = true
	}
	if len(moved) < len(docs) && err != nil {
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
	had, there := s.filesOf(docs), map[string]bool{}
	for file := range had {
		if _, err := os.Lstat(filepath.Join(folder, file)); !errors.Is(err, fs.ErrNotExist) {
			there[file] = true
		}
	}
	if sameShare*len(there) >= len(had) {
		return nil // the folder is still there, and this one is a copy
	}
	return slices.DeleteFunc(slices.Clone(docs), func(doc *storedDocument) bool { return there[doc.File] })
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
	listed, compared := false, false
	for name, stored := range had {
		if file, ok := s.files[name]; ok {
			hashes := s.hashes(file)
			if slices.Contains(hashes, stored) {
				return true
			}
			listed, compared = true, compared || len(hashes) > 0
		}
	}
	return listed && !compared
}

// hashes returns all that an earlier import may have stored as the hash of a file.
func (s *folderSync) hashes(file importer.File) []string {
	hashes := s.options.Hashes(file)
	if assumed := s.options; assumed.Window == 0 {
		assumed.Window = usualWindow
		hashes = append(hashes, assumed.Hashes(file)...)
	}
	return hashes
}

// recordPlaces stores in the documents' origins where their files are now, and which of them are held back. It comes
// before all other writes, because those change what the next run concludes.
func (s *folderSync) recordPlaces(ctx context.Context) error {
	// A copy that is used only once, like the checkout of a CI job, must not rewrite all documents just for its inode.
	// An earlier run from here has written a document, or has held back one whose file has arrived since.
	inUse := s.count(s.wasSeenHere)+s.count(wasHeld) > 0

	var marks, others []wire.Operation
	for _, docs := range []map[string]*storedDocument{s.held, s.own} {
		for _, key := range slices.Sorted(maps.Keys(docs)) {
			doc := docs[key]
			inode := doc.inode()
			if (inUse || doc.moved) && s.canVouchFor(doc) {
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

// patchOrigin returns the operation that records the place of a document.
func (s *folderSync) patchOrigin(doc *storedDocument, inode string) wire.Operation {
	changes := map[string]any{"folder": s.origin.Folder, "inode": inode, "held": nil}
	if doc.Fields != "" { // originOf may have inferred them, which it can't once the document is patched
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
