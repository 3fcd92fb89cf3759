package ingest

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

	"github.com/snipdb/snipdb/cmd/internal/display"
	"github.com/snipdb/snipdb/cmd/internal/remote"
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
	options    importer.Options
	// untouched has the files that are known not to have changed since the last run.
	untouched map[string]bool

	own    map[string]*storedDocument // by key: see importer.Options.Key
	byFile map[string][]string        // the keys in own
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
		// Tokens for different owners import a folder without --owner, each into a copy of its own.
		if s.options.IDsPerOwner && !o.NamedOwner && !remote.SameOwner(doc.Owner, s.options.Owner) {
			return
		}
		stored := &storedDocument{origin: o, updated: doc.UpdatedAt.Time, complete: o.Snippets == doc.SnippetCount}
		all[s.storedKey(doc)] = stored
		if last := newest[o.Source]; last == nil || stored.updated.After(last.updated) {
			newest[o.Source] = stored
		}
	})
	if err != nil {
		return fmt.Errorf("nothing is imported: list the documents of earlier imports: %w", err)
	}
	byFolder := map[string]map[string]*storedDocument{}
	for key, doc := range all {
		folder := newest[doc.Source].Folder
		if byFolder[folder] == nil {
			byFolder[folder] = map[string]*storedDocument{}
		}
		byFolder[folder][key] = doc
	}
	s.own, s.byFile, s.failed = map[string]*storedDocument{}, map[string][]string{}, map[string]bool{}
	for folder, docs := range byFolder {
		if s.isThisFolder(folder, docs, files) {
			maps.Copy(s.own, docs)
		}
	}
	source := ""
	for key, doc := range s.own {
		s.byFile[doc.File] = append(s.byFile[doc.File], key)
		source = min(cmp.Or(source, doc.Source), doc.Source)
	}
	s.origin.Source = cmp.Or(source, s.origin.Source)
	return nil
}

// storedKey returns the key of a document of the collection, to which --owner doesn't apply.
func (s *folderSync) storedKey(doc *wire.Document) string {
	if !s.options.IDsPerOwner {
		return doc.ID
	}
	return remote.DocumentKey(doc.ID, doc.Owner)
}

// keys returns the key of an item, and the one that it gets if its id is taken.
func (s *folderSync) keys(item *importer.Item) (key, other string) {
	return s.options.Key(item.Doc.ID, item.Doc.Owner), s.options.Key(s.otherID(item.Doc.ID), item.Doc.Owner)
}

// list calls use for each document of a query. A collection that doesn't exist has none.
func (s *folderSync) list(ctx context.Context, query client.ListQuery, use func(*wire.Document)) error {
	for {
		page, _, err := s.cl.ListDocuments(ctx, s.collection, query, client.WithConsistency(client.Linearizable()))
		if remote.IsMissing(err) {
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
			hashes := s.options.Hashes(file)
			compared, identical = compared || len(hashes) > 0, slices.Contains(hashes, stored)
		}
	}
	moved := movedShare*shared >= len(had) && (identical || !compared)
	if !moved {
		s.notes[fmt.Sprintf("the document stays, because it came from another folder, %q", folder)] += len(docs)
	}
	return moved
}

// Unchanged implements importer.Previous.
func (s *folderSync) Unchanged(file string, hash func() string) (keys []string, ok bool) {
	keys = s.byFile[file]
	if len(keys) == 0 || slices.ContainsFunc(keys, func(key string) bool { return !s.own[key].complete }) {
		return nil, false
	}
	if !s.untouched[file] && (len(keys) > 1 || s.own[keys[0]].Hash != hash()) {
		return nil, false
	}
	return keys, true
}

// FileOf implements importer.Previous.
func (s *folderSync) FileOf(key string) string {
	if doc := s.own[key]; doc != nil {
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
				if !s.compare(item, taken[s.options.Key(item.Doc.ID, item.Doc.Owner)], yield) {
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
		for _, key := range s.byFile[item.File] {
			if s.own[key].wanted = true; !yield(item) { // once for each document, which the report counts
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
	key, other := s.keys(&item)
	if taken || s.own[other] != nil && s.own[key] == nil {
		item.Doc.ID, key = s.otherID(item.Doc.ID), other
		s.notes[`the id ends with "~`+s.origin.Source+`", because a document from elsewhere has it`]++
	}
	stored := s.own[key]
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

// takenIDs returns the keys of new documents that documents from elsewhere have.
func (s *folderSync) takenIDs(ctx context.Context, items []importer.Item) (map[string]bool, error) {
	byKey := map[string]*importer.Item{}
	for i := range items {
		item := &items[i]
		key, other := s.keys(item)
		if item.Err == nil && s.own[key] == nil && s.own[other] == nil &&
			snippet.ValidateID("", item.Doc.ID) == nil && snippet.ValidateDocumentKey("", key) == nil {
			byKey[key] = item
		}
	}
	taken := map[string]bool{}
	for _, filter := range remote.FiltersOf(slices.Collect(maps.Keys(byKey))) {
		err := s.list(ctx, client.ListQuery{Filter: filter, WithSnippets: true}, func(doc *wire.Document) {
			key := s.storedKey(doc)
			if o := originOf(doc); o.Source != "" {
				taken[key] = o.Source != s.origin.Source
			} else if item := byKey[key]; item != nil {
				taken[key] = !isEarlierImport(doc, item, s.origin.Prefix)
			}
		})
		if err != nil {
			return nil, err
		}
	}
	return taken, nil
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
		was = display.OneSpace(doc.Snippets[0].Content)
	}
	if len(item.Doc.Snippets) > 0 {
		now = item.Doc.Snippets[0].Content
	} else if len(item.Doc.Content) > 0 {
		now = item.Doc.Content[0]
	}
	isSame := func(now string) bool {
		now = display.OneSpace(now)
		return was[:min(len(was), enough)] == now[:min(len(now), enough)]
	}
	// The first release stored some records without their text. None stored a speaker before it, or cells after it.
	text := now[:max(strings.LastIndex(now, "\n\n"), 0)]
	_, said, _ := strings.Cut(now, ":")
	_, saidInRow, _ := strings.Cut(text, ":")
	return doc.Title == item.Doc.Title && (was == "" || slices.ContainsFunc([]string{now, text, said, saidInRow}, isSame))
}

// stale returns the keys of the documents that the folder no longer has, sorted.
func (s *folderSync) stale() (keys []string, err error) {
	for key, doc := range s.own {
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
			keys = append(keys, key)
		}
	}
	if s.items == 0 && len(keys) > maxVanished {
		return nil, fmt.Errorf("%s is empty; in case it is only not mounted, its %d documents stay. "+
			"To delete them, run\n"+`  snipctl doc delete %s --filter '{"%s.source":"%s"}'`,
			s.origin.Folder, len(keys), s.collection, originField, s.origin.Source)
	}
	slices.Sort(keys)
	return keys, nil
}

// deleteStale deletes the documents that the folder no longer has. Call it after all changes have been written, so that
// a renamed file is never missing.
func (s *folderSync) deleteStale(ctx context.Context) (deleted int, err error) {
	keys, err := s.stale()
	if err != nil {
		return 0, err
	}
	for _, filter := range remote.FiltersOf(keys) {
		for filter.IDs = range slices.Chunk(filter.IDs, lookupDocuments) {
			for more := true; more; {
				result, _, err := s.cl.DeleteDocuments(ctx, s.collection, filter)
				if err != nil {
					return deleted, fmt.Errorf("delete the documents of files that are gone: %w", err)
				}
				deleted, more = deleted+result.Deleted, result.More
			}
		}
	}
	return deleted, nil
}
