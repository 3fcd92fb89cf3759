package ingest

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/httpapi/importer"
	"github.com/snipdb/snipdb/httpapi/loader"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// lookupBytes and lookupDocuments bound a batch of items whose ids are looked up together.
const lookupBytes = 8 << 20

// folderSync is one run of import --sync. It compares the folder with the documents that came from it.
type folderSync struct {
	collection
	origin  origin
	options importer.Options
	force   bool                     // hold nothing back
	files   map[string]importer.File // the folder's, by name
	names   []string                 // of files, sorted
	// untouched has the files that are known not to have changed since the last run.
	untouched map[string]bool

	// own has the folder's documents by key, except for those in held, which are neither deleted nor replaced.
	own, held map[string]*storedDocument
	byFile    map[string][]*storedDocument // of own
	patched   map[string]bool              // the files of own with added metadata
	renames   *renames
	renamed   map[*storedDocument]string // the new files of documents; nil until findRenamed has looked for them
	versions  map[string]*version        // by the key that their ids have without a suffix; nil before the first change

	read         map[string]bool       // files that have given an item
	failed       map[string]bool       // files that could not be read in full; their documents stay
	refused      map[string][]*refusal // by groupOf their file
	groups       map[string]string     // a union-find forest of files: see groupOf
	refusedBytes int64                 // above maxHeldBytes, refused no longer has the texts
	heldBack     int                   // documents that only force deletes
	incomplete   bool                  // holdBackInCopy has held documents back
	manyEmptied  bool                  // empty files and folders have more than maxVanished documents together
	notes        map[string]int

	quota       *wire.Quota // nil until readQuota has read it
	ownersToken bool        // all documents have the token's owner, whether they name it or not
}

// storedDocument is a document of the collection that came from a folder.
type storedDocument struct {
	origin
	key      string
	owner    *wire.Owner
	updated  time.Time
	complete bool                       // it has all its snippets
	added    map[string]json.RawMessage // the metadata that is not from the file
	text     storedText

	lastPath string // where its folder was last seen
	moved    bool   // the folder has moved away from lastPath
	holdFor  string // the value that this run stores in origin.Held

	wanted    bool            // the folder still has it
	followed  bool            // it is the former version of a document: see matchVersions
	successor string          // the key of the document that has its text now
	waitsFor  map[string]bool // the files that replace it, and are not stored
}

func newFolderSync(c collection, from origin, o importer.Options, files []importer.File) *folderSync {
	s := &folderSync{
		collection: c, origin: from, options: o, files: map[string]importer.File{},
		held: map[string]*storedDocument{}, read: map[string]bool{},
		failed: map[string]bool{}, refused: map[string][]*refusal{}, groups: map[string]string{},
		notes: map[string]int{},
	}
	for _, file := range files {
		s.files[file.Path] = file
		s.names = append(s.names, file.Path)
	}
	return s
}

// prepare finds the folder's documents. Unless it is a dry run, it records in them what has become of the folder.
func (s *folderSync) prepare(ctx context.Context, dryRun bool) error {
	if err := s.load(ctx); err != nil {
		return err
	}
	if !s.force {
		if err := s.holdBack(ctx); err != nil {
			return err
		}
	}
	// Each import without --sync has chosen a new source. The smallest one is the same in every run, and so are the
	// suffixes of ids, which are made of it.
	source := ""
	for _, doc := range s.own {
		source = min(cmp.Or(source, doc.Source), doc.Source)
	}
	s.origin.Source = cmp.Or(source, s.origin.Source)
	s.renames = s.newRenames()
	if dryRun {
		return nil
	}
	return s.recordPaths(ctx)
}

// sorted returns s.own in the order of the keys.
func (s *folderSync) sorted() []*storedDocument {
	byKey := func(a, b *storedDocument) int { return strings.Compare(a.key, b.key) }
	return slices.SortedFunc(maps.Values(s.own), byKey)
}

// indexFiles derives s.byFile and s.patched from s.own.
func (s *folderSync) indexFiles() {
	s.byFile = map[string][]*storedDocument{}
	s.patched = map[string]bool{}
	for _, doc := range s.sorted() {
		s.byFile[doc.File] = append(s.byFile[doc.File], doc)
		if doc.added != nil {
			s.patched[doc.File] = true
		}
	}
}

// isGone reports whether the folder's listing lacks the file of a document.
func (s *folderSync) isGone(doc *storedDocument) bool {
	_, listed := s.files[doc.File]
	return !listed
}

// isEmptied reports whether the file of a document has shrunk to nothing.
func (s *folderSync) isEmptied(doc *storedDocument) bool {
	return !s.isGone(doc) && s.files[doc.File].Size == 0
}

// keys returns the key of an item, and the one that it gets if its id is taken.
func (s *folderSync) keys(item *importer.Item) (key, other string) {
	return s.options.Key(item.Doc.ID, item.Doc.Owner), s.options.Key(s.otherID(item.Doc.ID), item.Doc.Owner)
}

// Unchanged implements importer.Previous.
func (s *folderSync) Unchanged(file string, hash func() string) (keys []string, ok bool) {
	docs := s.byFile[file]
	if len(docs) == 0 || slices.ContainsFunc(docs, func(doc *storedDocument) bool { return !doc.complete }) {
		return nil, false
	}
	// The previous run of a watch hasn't compared the file with documents that were held back, or another folder's.
	isNewHere := func(doc *storedDocument) bool { return wasHeld(doc) || doc.moved }
	untouched := s.untouched[file] && !slices.ContainsFunc(docs, isNewHere)
	if !untouched {
		// Only a file that is one document has its hash on record. Others are read, and compared document by document.
		if len(docs) > 1 || docs[0].Hash != hash() {
			return nil, false
		}
	}
	for _, doc := range docs {
		keys = append(keys, doc.key)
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
// origin. It collects them in batches, so that one request looks up many ids.
func (s *folderSync) changes(ctx context.Context, items iter.Seq[importer.Item]) iter.Seq[importer.Item] {
	return func(yield func(importer.Item) bool) {
		var waiting []importer.Item
		size := 0
		flush := func() bool {
			if err := s.compareAll(ctx, waiting); err != nil {
				yield(importer.Item{Number: waiting[0].Number, Err: fmt.Errorf("%w: %w", importer.ErrInput, err)})
				return false
			}
			for _, item := range waiting {
				if !yield(item) {
					return false
				}
			}
			waiting = waiting[:0]
			size = 0
			return true
		}
		for item := range items {
			if _, listed := s.files[item.File]; !listed && !errors.Is(item.Err, importer.ErrInput) {
				// Skip a file that appeared after the listing. It may be on a drive that was just mounted, and whose
				// documents this run holds back.
				continue
			}
			s.read[item.File] = true
			waiting = append(waiting, item)
			if errors.Is(item.Err, importer.ErrUnchanged) {
				for i, doc := range s.byFile[item.File] {
					doc.wanted = true
					if i > 0 { // an unchanged file produces one item, but the report counts documents
						waiting = append(waiting, item)
					}
				}
			}
			size += item.Size()
			isFull := len(waiting) >= lookupDocuments || size > lookupBytes
			if isFull && !flush() {
				return
			}
		}
		flush()
	}
}

// compareAll prepares items for writing, or gives them the error importer.ErrUnchanged.
func (s *folderSync) compareAll(ctx context.Context, items []importer.Item) error {
	others, err := s.otherDocuments(ctx, items)
	if err != nil {
		return err
	}
	for i := range items {
		item := &items[i]
		switch {
		case item.Err == nil:
			if err := s.compare(ctx, item, others); err != nil {
				return err
			}
		case !errors.Is(item.Err, importer.ErrUnchanged) && !errors.Is(item.Err, importer.ErrSkip):
			s.failed[item.File] = true
		}
	}
	return nil
}

// hasLines reports whether writing doc again would leave the stored lines as they are. The hash of a document, unlike
// that of a file, doesn't cover them.
func (d *storedDocument) hasLines(lines string, doc wire.DocumentInput) bool {
	if d.Lines == lines {
		return true
	}
	keepFields(&doc, d.added)
	return d.Lines == "" && !hasRoomForLines(&doc)
}

// compare is compareAll for one item. others is the result of otherDocuments.
func (s *folderSync) compare(ctx context.Context, item *importer.Item, others map[string]*wire.Document) error {
	now := s.origin.of(item)
	plainKey, suffixedKey := s.keys(item)
	key := plainKey
	taken, added := s.isTaken(item, others[plainKey])
	if taken {
		item.Doc.ID = s.otherID(item.Doc.ID)
		key = suffixedKey
		s.notes[`the id ends with "~`+s.origin.Source+`", because a document from elsewhere has it`]++
	}
	stored := s.own[key]
	if stored != nil && stored.isUpToDate(now, item.Doc) {
		stored.wanted = true
		item.Err = importer.ErrUnchanged
		return nil
	}
	if s.versions == nil { // this is the first change, so all stored texts are still as they were
		if err := s.matchVersions(ctx); err != nil {
			return err
		}
	}
	// A new document may be a renamed one. So may a whole file that has a document: it can take another file's name.
	isWholeFile := loader.TextPath(item.Doc.Metadata) == item.File
	if stored == nil || isWholeFile {
		former, err := s.renames.former(ctx, item)
		if err != nil {
			return err
		}
		if former != nil && former != stored {
			former.successor = key
		}
	}
	if stored != nil {
		stored.wanted = true
	}
	s.keepAdded(item, s.versions[plainKey], stored)
	keepFields(&item.Doc, added)
	now.addTo(&item.Doc)
	return nil
}

// isTaken reports whether an item needs a suffix, because its id is not the folder's to use. holder is the document
// outside s.own that has the id, or nil. If the item may replace that, added has the fields to keep.
func (s *folderSync) isTaken(
	item *importer.Item, holder *wire.Document,
) (taken bool, added map[string]json.RawMessage) {
	key, suffixedKey := s.keys(item)
	// A document whose id has a suffix keeps it, even if the plain id is free again.
	hasSuffix := s.own[suffixedKey] != nil && s.own[key] == nil
	if hasSuffix || s.held[key] != nil {
		return true, nil
	}
	if holder == nil {
		return false, nil
	}
	if isOffLimits(&s.options, holder) {
		return true, nil
	}
	from := originOf(holder)
	if from.Source != "" { // the holder belongs to another folder, unless this run has written it
		return from.Source != s.origin.Source || from.Folder != s.origin.Folder, nil
	}
	if s.isEarlierImport(holder, item) {
		return false, from.addedFields(holder.Metadata)
	}
	return true, nil
}

// isUpToDate reports whether writing doc with the origin now would change nothing.
func (d *storedDocument) isUpToDate(now origin, doc wire.DocumentInput) bool {
	if d.wanted {
		return false // an earlier item of this run has the same id, and may have replaced it
	}
	isSame := d.File == now.File && d.Hash == now.Hash
	return isSame && d.complete && d.hasLines(now.Lines, doc)
}

// otherID returns the id for a document whose own id is taken.
func (s *folderSync) otherID(id string) string { return importer.FitID(id + "~" + s.origin.Source) }

// otherDocuments returns, by key, the documents that have the ids of new items.
func (s *folderSync) otherDocuments(ctx context.Context, items []importer.Item) (map[string]*wire.Document, error) {
	keys := map[string]bool{}
	for i := range items {
		item := &items[i]
		key, other := s.keys(item)
		isNew := item.Err == nil && s.own[key] == nil && s.own[other] == nil
		// An invalid id would make the whole lookup fail. The write reports it for its own document.
		if isNew && snippet.ValidateID("", item.Doc.ID) == nil && snippet.ValidateDocumentKey("", key) == nil {
			keys[key] = true
		}
	}
	docs := map[string]*wire.Document{}
	err := s.Read(ctx, slices.Collect(maps.Keys(keys)), true, func(key string, doc *wire.Document) {
		kept := *doc
		kept.Snippets = slices.Clone(doc.Snippets[:min(len(doc.Snippets), 1)]) // all that isEarlierImport needs
		docs[key] = &kept
	})
	return docs, err
}

// isEarlierImport reports whether a stored document without an origin came from the same file as an item with its id.
// Imports of single files leave no origin, and neither did those of the first release.
func (s *folderSync) isEarlierImport(doc *wire.Document, item *importer.Item) bool {
	const enough = 100 // bytes of the first snippet
	var stored, read struct{ Path string }
	_ = json.Unmarshal(doc.Metadata, &stored) // without a path, it stays empty
	_ = json.Unmarshal(item.Doc.Metadata, &read)
	hasSamePath := stored.Path != "" && stored.Path == read.Path
	if s.isNumbered(item) || hasSamePath {
		return true
	}
	// A record with an id of its own doesn't name its file, so its title and the beginning of its text decide.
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
	// If a row had a cell with a vector or JSON, earlier releases added the row's cells to its text, and took no title
	// from the JSON. So compare only the first paragraphs, and accept a missing title.
	if len(doc.Snippets) > 0 && (doc.Title == "" || doc.Title == item.Doc.Title) {
		lead, _, _ := strings.Cut(doc.Snippets[0].Content, "\n\n")
		_, said, _ := strings.Cut(lead, ": ")
		nowLead, _, _ := strings.Cut(now, "\n\n")
		if hasUnparsedCell(doc.Metadata) && (lead == nowLead || said == nowLead) {
			return true
		}
	}
	if doc.Title != item.Doc.Title {
		return false
	}
	if was == "" {
		return true // the first release stored some records without their text
	}
	// Earlier releases stored neither the speaker before a text, nor the further cells after it.
	withoutCells := now[:max(strings.LastIndex(now, "\n\n"), 0)]
	_, withoutSpeaker, _ := strings.Cut(now, ":")
	_, withoutEither, _ := strings.Cut(withoutCells, ":")
	return slices.ContainsFunc([]string{now, withoutCells, withoutSpeaker, withoutEither}, isSame)
}
