package ingest

import (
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
	"github.com/snipdb/snipdb/httpapi/files"
	"github.com/snipdb/snipdb/httpapi/files/store"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// folderSync is one run of import --sync. It compares the folder with the documents that came from it.
type folderSync struct {
	*placer
	force bool                  // hold nothing back
	files map[string]files.File // the folder's, by name
	// untouched has the files that are known not to have changed since the last run.
	untouched map[string]bool

	// own has the folder's documents by key, except for those that are held back.
	own      map[string]*storedDocument
	byFile   map[string][]*storedDocument // of own
	patched  map[string]bool              // the files of own with added metadata
	renames  *renames
	versions map[string]*version // by the key that their ids have without a suffix; nil before the first change

	read         map[string]bool       // files that have given an item
	failed       map[string]bool       // files that could not be read in full; their documents stay
	refused      map[string][]*refusal // by groupOf their file
	groups       map[string]string     // a union-find forest of files: see groupOf
	refusedBytes int64                 // above maxHeldBytes, refused no longer has the texts
	heldBack     int                   // documents that only force deletes
	notes        map[string]int

	quota *wire.Quota // nil until readQuota has read it
}

// storedDocument is a document of the collection that came from a folder.
type storedDocument struct {
	store.Origin
	key      string
	owner    *wire.Owner
	updated  time.Time
	complete bool                       // it has all its snippets
	added    map[string]json.RawMessage // the metadata that is not from the file
	text     storedText

	needsName bool // it doesn't record the name of the source yet

	wanted    bool            // the folder still has it
	followed  bool            // it is the former version of a document: see matchVersions
	successor string          // the key of the document that has its text now
	waitsFor  map[string]bool // the files that replace it, and are not stored
}

func newFolderSync(p *placer, listing []files.File) *folderSync {
	s := &folderSync{
		placer: p, files: map[string]files.File{},
		read:   map[string]bool{},
		failed: map[string]bool{}, refused: map[string][]*refusal{}, groups: map[string]string{},
		notes: map[string]int{},
	}
	for _, file := range listing {
		s.files[file.Path] = file
	}
	return s
}

// prepare finds the folder's documents.
func (s *folderSync) prepare(ctx context.Context, dryRun bool) error {
	if err := s.load(ctx); err != nil {
		return err
	}
	// Earlier imports may have chosen several IDs. Keep the one that ends the ids of documents.
	for _, doc := range s.sorted() {
		if s.source.ID == "" || doc.IsTracked() && strings.Contains(doc.key, "~"+doc.Source) {
			s.source.ID = doc.Source
		}
	}
	if !dryRun {
		if err := s.recordName(ctx); err != nil {
			return fmt.Errorf("nothing is imported: %w", err)
		}
	}
	if !s.force {
		if err := s.holdBack(ctx); err != nil {
			return fmt.Errorf("nothing is imported: %w", err)
		}
	}
	s.renames = s.newRenames()
	return nil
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
func (s *folderSync) keys(item *files.Item) (key, other string) {
	return s.options.Key(item.Doc.ID, item.Doc.Owner), s.options.Key(s.otherID(item.Doc.ID), item.Doc.Owner)
}

// Unchanged implements files.Previous.
func (s *folderSync) Unchanged(file string, hash func() string) (keys []string, ok bool) {
	docs := s.byFile[file]
	if len(docs) == 0 || slices.ContainsFunc(docs, func(doc *storedDocument) bool { return !doc.complete }) {
		return nil, false
	}
	if !s.untouched[file] {
		// Only a file that is one document has its hash on record. Others are read, and compared document by document.
		if len(docs) > 1 || docs[0].Hash != s.job.withMetadata(hash()) {
			return nil, false
		}
	}
	for _, doc := range docs {
		keys = append(keys, doc.key)
	}
	return keys, true
}

// FileOf implements files.Previous.
func (s *folderSync) FileOf(key string) string {
	if doc := s.own[key]; doc != nil {
		return doc.File
	}
	return ""
}

// changes gives the items that needn't be written the error files.ErrUnchanged, and marks the others with their
// origin.
func (s *folderSync) changes(ctx context.Context, items iter.Seq[files.Item]) iter.Seq[files.Item] {
	s.isSettled = func(item *files.Item) bool {
		key, other := s.keys(item)
		if doc := s.own[key]; doc != nil { // a row may move to another file, unless its own can't be read
			return doc.File == item.File || !s.failed[doc.File]
		}
		return s.own[other] != nil
	}
	return s.placed(ctx, s.listed(items), func(item *files.Item, holder *store.Holder) error {
		if item.Err == nil {
			return s.compare(ctx, item, holder)
		}
		s.noteFailure(item)
		return nil
	})
}

func (s *folderSync) noteFailure(item *files.Item) {
	if item.Err != nil && !errors.Is(item.Err, files.ErrUnchanged) && !errors.Is(item.Err, files.ErrSkip) {
		s.failed[item.File] = true
	}
}

// listed yields the items of the files in s.files, and records which files are read.
func (s *folderSync) listed(items iter.Seq[files.Item]) iter.Seq[files.Item] {
	return func(yield func(files.Item) bool) {
		for item := range items {
			if _, listed := s.files[item.File]; !listed && !errors.Is(item.Err, files.ErrInput) {
				// Skip a file that appeared after the listing. It may be on a drive that was just mounted, and whose
				// documents this run holds back.
				continue
			}
			s.read[item.File] = true
			s.noteFailure(&item)
			if errors.Is(item.Err, files.ErrUnchanged) {
				for i, doc := range s.byFile[item.File] {
					doc.wanted = true
					// An unchanged file produces one item, but the report counts documents.
					if i > 0 && !yield(item) {
						return
					}
				}
			}
			if !yield(item) {
				return
			}
		}
	}
}

// hasLines reports whether writing doc again would leave the stored lines as they are. The hash of a document, unlike
// that of a file, doesn't cover them.
func (d *storedDocument) hasLines(lines string, doc wire.DocumentInput) bool {
	if d.Lines == lines {
		return true
	}
	store.KeepFields(&doc, d.added)
	return d.Lines == "" && !store.HasRoomForLines(&doc)
}

// compare prepares an item for writing, or gives it the error files.ErrUnchanged. holder is as in isTaken.
func (s *folderSync) compare(ctx context.Context, item *files.Item, holder *store.Holder) error {
	now := s.origin(item)
	plainKey, suffixedKey := s.keys(item)
	key := plainKey
	taken, added := s.isTaken(item, holder)
	if taken {
		item.Doc.ID = s.otherID(item.Doc.ID)
		key = suffixedKey
		s.notes[`the id ends with "~`+s.sourceID()+`", because a document from elsewhere has it`]++
	}
	stored := s.own[key]
	if stored != nil && stored.isUpToDate(now, item.Doc) {
		stored.wanted = true
		item.Err = files.ErrUnchanged
		return nil
	}
	if s.versions == nil { // this is the first change, so all stored texts are still as they were
		if err := s.matchVersions(ctx); err != nil {
			return err
		}
	}
	// A new document may be a renamed one. So may a whole file that has a document: it can take another file's name.
	isWholeFile := store.TextPath(item.Doc.Metadata) == item.File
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
	store.KeepFields(&item.Doc, added)
	now.AddTo(&item.Doc)
	return nil
}

// isTaken reports whether an item needs a suffix, because its id is not the folder's to use. holder is the document
// outside s.own that has the id, or nil. If the item may replace that, added has the fields to keep.
func (s *folderSync) isTaken(
	item *files.Item, holder *store.Holder,
) (taken bool, added map[string]json.RawMessage) {
	key, suffixedKey := s.keys(item)
	// A document whose id has a suffix keeps it, even if the plain id is free again.
	hasSuffix := s.own[suffixedKey] != nil && s.own[key] == nil
	switch {
	case hasSuffix:
		return true, nil
	case holder == nil || s.own[key] != nil:
		return false, nil
	case isOffLimits(&s.options, holder.Document):
		return true, nil
	case holder.From.File != "" && (holder.IsSameText || s.source.IsFile(&holder.From, item.File)):
	case holder.From.File != "": // store.Source has let the item pass because of --replace, or as an export
		return !s.source.Replace, nil
	case !s.isEarlierImport(holder.Document, item):
		return true, nil
	}
	return false, holder.From.AddedFields(holder.Metadata)
}

// isUpToDate reports whether writing doc with the origin now would change nothing.
func (d *storedDocument) isUpToDate(now store.Origin, doc wire.DocumentInput) bool {
	if d.wanted {
		return false // an earlier item of this run has the same id, and may have replaced it
	}
	isSame := d.File == now.File && d.Hash == now.Hash
	return isSame && d.complete && d.hasLines(now.Lines, doc)
}

// otherID returns the id for a document whose own id is taken.
func (s *folderSync) otherID(id string) string { return files.FitID(id + "~" + s.sourceID()) }

func (s *folderSync) sourceID() string { return s.source.FileOrigin("").Source }

// isEarlierImport reports whether a stored document without an origin came from the same file as an item with its id.
// Up to format level 12, imports of single files left no origin.
func (s *folderSync) isEarlierImport(doc *wire.Document, item *files.Item) bool {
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
