package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/importer"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

const (
	// lookupDocuments and lookupBytes bound the documents that wait until it is known whether their ids are free.
	lookupDocuments = 500
	lookupBytes     = 8 << 20
	// maxVanished is how many documents are deleted if their folder is empty. With more, it is more likely a drive that
	// isn't mounted.
	maxVanished = 20
	// movedShare tells whether a folder that no longer exists has moved here: at least one in so many of its files must
	// be here.
	movedShare = 3
)

// folderSync is one run of import --sync. It compares the folder with the documents that came from it.
type folderSync struct {
	cl         *client.Client
	collection string
	origin     origin
	hash       func(importer.File) string
	// untouched has the files that are known not to have changed since the last run.
	untouched map[string]bool

	own    map[string]*storedDocument // by id
	byFile map[string][]string        // the ids in own
	failed map[string]bool            // files that could not be read in full; their documents stay
	items  int
	notes  map[string]int
}

// storedDocument is a document of the collection that came from a folder.
type storedDocument struct {
	origin
	updated  time.Time
	complete bool // it has all its snippets
	wanted   bool // the folder still has it
}

// load reads which documents came from the folder. files are the folder's.
func (s *folderSync) load(ctx context.Context, files []importer.File) error {
	all := map[string]*storedDocument{}
	newest := map[string]*storedDocument{} // by source; it tells where the folder was last seen
	query := client.ListQuery{Limit: snippet.MaxPage}
	query.Match = `{"` + originField + `.source":{"$exists":true}}`
	err := s.list(ctx, query, func(doc *wire.Document) {
		o := originOf(doc)
		if o.Source == "" || o.Prefix != s.origin.Prefix || o.Owner != s.origin.Owner {
			return
		}
		stored := &storedDocument{origin: o, updated: doc.UpdatedAt.Time, complete: o.Snippets == doc.SnippetCount}
		all[doc.ID] = stored
		if last := newest[o.Source]; last == nil || stored.updated.After(last.updated) {
			newest[o.Source] = stored
		}
	})
	if err != nil {
		return fmt.Errorf("nothing is imported: list the documents of earlier imports: %w", err)
	}
	byFolder := map[string]map[string]*storedDocument{}
	for id, doc := range all {
		folder := newest[doc.Source].Folder
		if byFolder[folder] == nil {
			byFolder[folder] = map[string]*storedDocument{}
		}
		byFolder[folder][id] = doc
	}
	s.own, s.byFile, s.failed = map[string]*storedDocument{}, map[string][]string{}, map[string]bool{}
	for folder, docs := range byFolder {
		if s.isThisFolder(folder, docs, files) {
			maps.Copy(s.own, docs)
		}
	}
	source := ""
	for id, doc := range s.own {
		s.byFile[doc.File] = append(s.byFile[doc.File], id)
		source = min(cmp.Or(source, doc.Source), doc.Source)
	}
	s.origin.Source = cmp.Or(source, s.origin.Source)
	return nil
}

// list calls use for each document of a query. A collection that doesn't exist has none.
func (s *folderSync) list(ctx context.Context, query client.ListQuery, use func(*wire.Document)) error {
	for {
		page, _, err := s.cl.ListDocuments(ctx, s.collection, query, client.WithConsistency(client.Linearizable()))
		if isMissing(err) {
			return nil
		}
		if err != nil {
			return err
		}
		for i := range page.Items {
			use(&page.Items[i])
		}
		if query.Cursor = page.NextCursor; query.Cursor == "" {
			return nil
		}
	}
}

// isThisFolder reports whether the folder from which docs were imported is the one that is imported now: it has the
// same path, or it is gone and its files are here. A folder of another machine seems to be gone too, and unrelated folders
// share names such as README.md. So one of the files must also have the same content, unless all of them are tables.
func (s *folderSync) isThisFolder(folder string, docs map[string]*storedDocument, files []importer.File) bool {
	if folder == s.origin.Folder {
		return true
	}
	there, err := os.Stat(folder)
	if !errors.Is(err, fs.ErrNotExist) {
		here, _ := os.Stat(s.origin.Folder)
		return err == nil && os.SameFile(there, here)
	}
	had := map[string]string{} // the hash, by file
	for _, doc := range docs {
		had[doc.File] = doc.Hash
	}
	shared, compared, identical := 0, false, false
	for _, file := range files {
		stored, ok := had[file.Path]
		if !ok {
			continue
		}
		if shared++; !identical {
			hash := s.hash(file)
			compared, identical = compared || hash != "", hash == stored
		}
	}
	moved := movedShare*shared >= len(had) && (identical || !compared)
	if !moved {
		s.notes[fmt.Sprintf("the document stays, because it came from another folder, %q", folder)] += len(docs)
	}
	return moved
}

// Unchanged implements importer.Previous.
func (s *folderSync) Unchanged(file string, hash func() string) (ids []string, ok bool) {
	ids = s.byFile[file]
	if len(ids) == 0 || slices.ContainsFunc(ids, func(id string) bool { return !s.own[id].complete }) {
		return nil, false
	}
	if !s.untouched[file] && (len(ids) > 1 || s.own[ids[0]].Hash != hash()) {
		return nil, false
	}
	return ids, true
}

// FileOf implements importer.Previous.
func (s *folderSync) FileOf(id string) string {
	if doc := s.own[id]; doc != nil {
		return doc.File
	}
	return ""
}

// changes gives the items that needn't be written the error importer.ErrUnchanged, and marks the others with their
// origin.
func (s *folderSync) changes(ctx context.Context, items iter.Seq[importer.Item]) iter.Seq[importer.Item] {
	return func(yield func(importer.Item) bool) {
		var waiting []importer.Item
		size := 0
		flush := func() bool {
			taken, err := s.takenIDs(ctx, waiting)
			if err != nil {
				yield(importer.Item{Number: waiting[0].Number, Err: fmt.Errorf("%w: %w", importer.ErrInput, err)})
				return false
			}
			for _, item := range waiting {
				if !s.compare(item, taken[item.Doc.ID], yield) {
					return false
				}
			}
			waiting, size = waiting[:0], 0
			return true
		}
		for item := range items {
			s.items++
			waiting = append(waiting, item)
			if size += item.Size(); (len(waiting) == lookupDocuments || size > lookupBytes) && !flush() {
				return
			}
		}
		flush()
	}
}

// compare yields an item as changed or unchanged. taken means that a document from elsewhere has its id.
func (s *folderSync) compare(item importer.Item, taken bool, yield func(importer.Item) bool) bool {
	switch {
	case errors.Is(item.Err, importer.ErrUnchanged):
		for _, id := range s.byFile[item.File] {
			if s.own[id].wanted = true; !yield(item) { // once for each document, which the report counts
				return false
			}
		}
		return true
	case errors.Is(item.Err, importer.ErrSkip):
		return yield(item)
	case item.Err != nil:
		s.failed[item.File] = true
		return yield(item)
	}
	now := s.origin.of(&item)
	if other := s.otherID(item.Doc.ID); taken || s.own[other] != nil && s.own[item.Doc.ID] == nil {
		item.Doc.ID = other
		s.notes[`the id ends with "~`+s.origin.Source+`", because a document from elsewhere has it`]++
	}
	stored := s.own[item.Doc.ID]
	if stored != nil && !stored.wanted && stored.complete && stored.File == now.File && stored.Hash == now.Hash {
		item.Err = importer.ErrUnchanged
	} else {
		now.addTo(&item.Doc)
	}
	if stored != nil {
		stored.wanted = true
	}
	return yield(item)
}

// otherID returns the id for a document whose own id is taken.
func (s *folderSync) otherID(id string) string { return importer.FitID(id + "~" + s.origin.Source) }

// takenIDs returns the ids of new documents that documents from elsewhere have.
func (s *folderSync) takenIDs(ctx context.Context, items []importer.Item) (map[string]bool, error) {
	byID := map[string]*importer.Item{}
	for i := range items {
		id := items[i].Doc.ID
		if items[i].Err == nil && s.own[id] == nil && s.own[s.otherID(id)] == nil && snippet.ValidateID("", id) == nil {
			byID[id] = &items[i]
		}
	}
	taken := map[string]bool{}
	if len(byID) == 0 {
		return taken, nil
	}
	query := client.ListQuery{Filter: client.Filter{IDs: slices.Collect(maps.Keys(byID))}, WithSnippets: true}
	err := s.list(ctx, query, func(doc *wire.Document) {
		if o := originOf(doc); o.Source != "" {
			taken[doc.ID] = o.Source != s.origin.Source
		} else if item := byID[doc.ID]; item != nil {
			taken[doc.ID] = !isEarlierImport(doc, item, s.origin.Prefix)
		}
	})
	return taken, err
}

// isEarlierImport reports whether a stored document without an origin came from the same file as an item with its id.
// Imports of single files leave no origin, and neither did those of the first release.
func isEarlierImport(doc *wire.Document, item *importer.Item, prefix string) bool {
	const enough = 100 // bytes of the first snippet
	var stored, read struct{ Path string }
	_ = json.Unmarshal(doc.Metadata, &stored) // without a path, it stays empty
	_ = json.Unmarshal(item.Doc.Metadata, &read)
	if strings.HasPrefix(doc.ID, prefix+item.File+":") || stored.Path != "" && stored.Path == read.Path {
		return true
	}
	var was, now string
	if len(doc.Snippets) > 0 {
		was = oneSpace(doc.Snippets[0].Content)
	}
	if len(item.Doc.Snippets) > 0 {
		now = oneSpace(item.Doc.Snippets[0].Content)
	} else if len(item.Doc.Content) > 0 {
		now = oneSpace(item.Doc.Content[0])
	}
	// The first release stored some records without their text.
	return doc.Title == item.Doc.Title && (was == "" || was[:min(len(was), enough)] == now[:min(len(now), enough)])
}

// stale returns the ids of the documents that the folder no longer has, sorted.
func (s *folderSync) stale() (ids []string, err error) {
	for id, doc := range s.own {
		if doc.wanted {
			continue
		}
		file := doc.File
		for file != "." && file != "/" && !s.failed[file] {
			file = path.Dir(file)
		}
		if s.failed[file] {
			s.notes["the document stays, because its file can't be read in full"]++
		} else {
			ids = append(ids, id)
		}
	}
	if s.items == 0 && len(ids) > maxVanished {
		return nil, fmt.Errorf("%s is empty; in case it is only not mounted, its %d documents stay. "+
			"To delete them, run\n"+`  snipctl doc delete %s --filter '{"%s.source":"%s"}'`,
			s.origin.Folder, len(ids), s.collection, originField, s.origin.Source)
	}
	slices.Sort(ids)
	return ids, nil
}

// deleteStale deletes the documents that the folder no longer has. Call it after all changes have been written, so that
// a renamed file is never missing.
func (s *folderSync) deleteStale(ctx context.Context) (deleted int, err error) {
	ids, err := s.stale()
	if err != nil {
		return 0, err
	}
	for some := range slices.Chunk(ids, lookupDocuments) {
		for more := true; more; {
			result, _, err := s.cl.DeleteDocuments(ctx, s.collection, client.Filter{IDs: some})
			if err != nil {
				return deleted, fmt.Errorf("delete the documents of files that are gone: %w", err)
			}
			deleted, more = deleted+result.Deleted, result.More
		}
	}
	return deleted, nil
}
