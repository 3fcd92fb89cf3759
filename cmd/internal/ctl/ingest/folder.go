package ingest

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"path"
	"slices"

	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/files/store"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// This file decides, before anything is written, which stored documents a sync may replace and delete.

// load reads which documents came from the source, and sets s.own.
func (s *folderSync) load(ctx context.Context) error {
	var all []*storedDocument
	newest := map[string]*storedDocument{} // by Origin.Source, of the documents without Origin.Inode
	tracked := map[string]any{store.OriginField + ".source": map[string]bool{"$exists": true}}
	filter := map[string]any{"$or": []any{tracked, s.filter()}}
	err := s.listMatching(ctx, filter, func(doc *wire.Document, from store.Origin) {
		stored := &storedDocument{
			Origin: from, key: s.key(doc), owner: doc.Owner, updated: doc.UpdatedAt.Time,
			complete: from.Snippets == doc.SnippetCount, added: from.AddedFields(doc.Metadata),
		}
		isOld := from.IsTracked() && from.Inode == nil
		if isOld || s.source.Is(from.Folder) {
			all = append(all, stored)
		}
		if last := newest[from.Source]; isOld && (last == nil || stored.updated.After(last.updated)) {
			newest[from.Source] = stored
		}
	})
	s.own = map[string]*storedDocument{}
	for _, doc := range all {
		from := doc.Origin
		if last := newest[doc.Source]; doc.Inode == nil && last != nil {
			from.Folder = last.Folder // those releases recorded a move only in the documents that they wrote afterwards
		}
		// A file that was imported by itself, and is gone, may never have been part of the folder's sync.
		isInScope := !s.isGone(doc) || s.source.InFolder && doc.IsTracked()
		if isInScope && s.source.Has(&wire.Document{Owner: doc.owner}, &from) {
			doc.needsName = doc.Folder != s.source.Name && (s.job.Source != "" || from.Folder != doc.Folder)
			s.own[doc.key] = doc
		}
	}
	s.indexFiles()
	return err
}

// recordName stores the source's name in the documents that were found by the folder's path, so that they are found
// after the folder has moved.
func (s *folderSync) recordName(ctx context.Context) error {
	var patches []wire.Operation
	for _, doc := range s.sorted() {
		if !doc.needsName || !doc.IsTracked() { // the others are written anew
			continue
		}
		// OriginOf may have inferred the fields, and can't do so again once the document is patched.
		changes := map[string]string{"folder": s.source.Name, "inode": "", "fields": doc.Fields}
		patch, _ := json.Marshal(map[string]any{store.OriginField: changes}) // strings can't fail
		operation := operationOn(doc.key, wire.OpPatchDoc)
		operation.Patch = &wire.DocumentPatch{Metadata: patch}
		patches = append(patches, operation)
	}
	err := s.apply(ctx, patches)
	if client.IsQuotaExceeded(err) { // the files are yet to be written, and may make room
		s.notes["the source's name is not recorded in all documents: "+remote.Message(err)]++
	} else if err != nil {
		return fmt.Errorf("record the source's name: %w", err)
	}
	return nil
}

// holdBack removes from s.own the documents that this run neither deletes nor replaces.
func (s *folderSync) holdBack(ctx context.Context) error {
	missing := map[string]store.Absence{}
	stored := 0
	for file, docs := range s.byFile {
		// Installed packages don't count as held back, or every later sync would fail.
		if dir := s.skippedFolderOf(file); dir != "" {
			s.notes["documents from "+dir+" stay as they were imported; --force deletes them"] += len(docs)
			s.setAside(docs)
			continue
		}
		stored++
		switch doc := docs[0]; {
		case s.isGone(doc) && (s.mayExist(file) || doc.Held != ""):
			missing[file] = store.Skipped
		case s.isGone(doc):
			missing[file] = store.Gone
		case s.isEmptied(doc) && !slices.Contains(plainText, extensionOf(file)): // an empty note is a document
			missing[file] = store.Gone
		}
	}
	held := store.HoldBack(stored, missing)
	isRenamable := func(file string) bool { return missing[file] == store.Gone }
	if slices.ContainsFunc(slices.Collect(maps.Keys(held)), isRenamable) { // only then is it worth reading ahead
		renamed, err := s.findRenamed(ctx)
		if err != nil {
			return err
		}
		for file := range held {
			isLeft := func(doc *storedDocument) bool { return !renamed[doc] }
			if isRenamable(file) && !slices.ContainsFunc(s.byFile[file], isLeft) {
				missing[file] = store.Renamed
			}
		}
		held = store.HoldBack(stored, missing)
	}
	for file, why := range held {
		s.keep(len(s.byFile[file]), why)
		s.setAside(s.byFile[file])
	}
	// Format level 12 has stored another folder at this path beside the first, whose files had the same names.
	for key, doc := range s.own {
		if doc.Held != "" && s.own[s.options.Key(s.otherID(snippet.DocumentID(key)), doc.owner)] != nil {
			s.keep(1, "documents of an earlier folder at this path stay")
			delete(s.own, key)
		}
	}
	s.indexFiles()
	return nil
}

func (s *folderSync) setAside(docs []*storedDocument) {
	for _, doc := range docs {
		delete(s.own, doc.key)
	}
}

// skippedFolderOf returns the name of the outermost folder above a file that the importer skips by its name, or "".
func (s *folderSync) skippedFolderOf(file string) (outermost string) {
	for dir := range parents(file) {
		if slices.Contains(s.options.SkipFolders, path.Base(dir)) {
			outermost = path.Base(dir)
		}
	}
	return outermost
}
