package write

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/files"
	"github.com/snipdb/snipdb/httpapi/files/store"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/query"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// A document is stale if it came from an earlier version of the file, and the uploaded one no longer has it. Two things
// tell where a document came from: an id that the importer has made of the file's name, and its store.Origin. Stale
// documents with such ids are always deleted. The others need File.Sync, because monthly files may share a name.
//
// Documents of other owners need more proof: see upload_owners.go.

// hasOwnID reports whether a document's id is not made of the file's name.
func (u *upload) hasOwnID(doc *files.Document) bool {
	name, _ := u.options.FileInID(doc.First.ID, u.file.Name)
	return name == ""
}

// handleStale counts and deletes the stale documents. It follows the storing, so that a record whose id has changed is
// never missing.
func (u *upload) handleStale(ctx context.Context) error {
	found, err := u.findStale(ctx)
	var obsolete []store.Stored
	for _, doc := range found.stale {
		if u.file.Sync || !found.needsSync[doc.Key] {
			obsolete = append(obsolete, doc)
		}
	}
	deleted := 0
	if err == nil && u.result.Failed == 0 {
		deleted, err = u.deleteUnchanged(ctx, obsolete, found.owner)
	}
	u.result.Deleted += deleted
	u.result.Stale = len(found.stale) - deleted
	if u.file.Sync && found.unproven > 0 {
		u.note("documents that came from a file with this name stay, because it may be another uploader's file: %d; "+
			"if it was your earlier version, upload that once more with %s=true, and then this one",
			found.unproven, wire.ParamSync)
	}
	switch {
	case err != nil && (u.file.Sync || u.replacesEarlier || len(obsolete) > 0):
		return &contract.OutcomeUnknownError{Cause: err, Detail: fmt.Sprintf(
			"the file is stored, but documents of an earlier file with its name may be left, because: %s. "+
				"Repeat the request", apierr.Translate(err).Detail)}
	case err != nil: // all that was asked for is done
		u.note("documents of an earlier file with this name may be left; they could not be counted")
	case u.result.Stale == 0:
	case len(obsolete) < len(found.stale):
		u.note("documents of an earlier file with this name are left: %d; upload with %s=true to delete them",
			u.result.Stale, wire.ParamSync)
	case u.result.Failed > 0:
		u.note("documents of an earlier file with this name stay, because not all of this one is stored: %d; "+
			"to make room at a quota, first upload the file without its new rows", u.result.Stale)
	default:
		u.note("documents of an earlier file with this name stay, because they have just changed: %d", u.result.Stale)
	}
	return nil
}

func (u *upload) note(format string, args ...any) {
	u.result.Notes = append(u.result.Notes, fmt.Sprintf(format, args...))
}

// staleFinder decides which of the documents that came from a file with the upload's name are stale.
type staleFinder struct {
	u *upload
	// beganMs is when the upload has stored its first document, or now if it has stored none.
	beganMs int64
	// inFile has the ids and owners of the file's documents, and seen the keys of the stored ones that were judged.
	inFile map[snippet.Key]bool
	seen   map[string]bool

	stale []store.Stored
	// needsSync has the keys of those that only File.Sync deletes.
	needsSync map[string]bool
	// owner is the uploader while only the uploader's documents can be stale. Otherwise it is zero.
	owner snippet.Owner
	// unproven counts the documents that would be stale if they were known to be from the uploader's file.
	unproven int
	// byBatch has those of them that are from one of upload.earlierBatches.
	byBatch map[batchID][]store.Stored
}

// findStale returns a finder with the stale documents. After an error, it may have only some.
func (u *upload) findStale(ctx context.Context) (*staleFinder, error) {
	f := &staleFinder{
		u:         u,
		owner:     u.uploader(),
		beganMs:   cmp.Or(u.firstWriteMs, u.o.w.opts.Now().UnixMilli()),
		inFile:    make(map[snippet.Key]bool, len(u.items)),
		seen:      map[string]bool{},
		needsSync: map[string]bool{},
		byBatch:   map[batchID][]store.Stored{},
	}
	rowPrefix := "" // how the ids of the file's numbered rows begin, if it has any
	for i := range u.items {
		doc := &u.items[i].Document
		f.inFile[u.idAndOwner(doc)] = true
		name, numbered := u.options.FileInID(doc.First.ID, u.file.Name)
		if name != "" { // the texts in an archive or an export are found by the mark, like rows with ids
			u.loader.NoteText(&files.Item{Doc: doc.First, File: strings.TrimPrefix(name, u.options.Prefix)})
		}
		if numbered {
			rowPrefix = name + ":"
		}
	}
	parts, err := u.loader.StaleParts(ctx, nil, f.isStale)
	f.stale = parts
	if err == nil && rowPrefix != "" {
		err = f.findNumberedRows(ctx, rowPrefix)
	}
	if err == nil && (u.file.Sync || u.ownIDs || !files.IsOneDocument(u.file.Name)) {
		err = f.findMarked(ctx)
	}
	f.addFromSharedBatches()
	return f, err
}

// findNumberedRows finds the documents whose ids are the file's name and a number. A client may have chosen such ids
// for its own parts of a text, so call it only if the file's rows are numbered too.
func (f *staleFinder) findNumberedRows(ctx context.Context, prefix string) error {
	return f.each(ctx, snippet.ListQuery{After: prefix}, func(d *snippet.Document) bool {
		id := d.Key().ID()
		if !strings.HasPrefix(id, prefix) {
			return false
		}
		if name, _ := f.u.options.FileInID(id, f.u.file.Name); name+":" == prefix {
			f.add(d)
		}
		return true
	})
}

func (f *staleFinder) findMarked(ctx context.Context) error {
	filter, err := filterOf(map[string]any{"$or": []map[string]string{
		{store.OriginField + ".file": f.u.source.FileOrigin(f.u.file.Name).File},
		{store.UploadField: f.u.file.IDPrefix + f.u.file.Name},
	}})
	if err != nil {
		return err
	}
	return f.each(ctx, snippet.ListQuery{Filter: filter}, func(d *snippet.Document) bool {
		f.add(d)
		return true
	})
}

func filterOf(conditions map[string]any) (*snippet.Filter, error) {
	encoded, _ := json.Marshal(conditions) // strings always encode
	filter, err := snippet.ParseFilter(wire.ParamName, encoded)
	if err != nil {
		return nil, &contract.NotAppliedError{Cause: err}
	}
	return filter, nil
}

// each is upload.each for the documents that may be stale.
func (f *staleFinder) each(ctx context.Context, q snippet.ListQuery, visit func(*snippet.Document) bool) error {
	if !f.u.namesOtherOwners() { // thousands of owners may have a file with this name
		q.Owner = f.u.uploader()
	}
	q.NowMs = f.beganMs
	return f.u.each(ctx, q, visit)
}

// each visits the documents of a query in the order of their ids, until visit returns false.
func (u *upload) each(ctx context.Context, q snippet.ListQuery, visit func(*snippet.Document) bool) error {
	q.Order = snippet.ByID
	q.Limit = 2 // most files have one document and no stale ones, so the first page only has to show that
	return u.view(ctx, func(v query.View, coll *snippet.Collection) error {
		for {
			page, err := v.Documents(ctx, coll.ID, q)
			if err != nil {
				return err
			}
			for i := range page.Documents {
				if !visit(&page.Documents[i]) {
					return nil
				}
			}
			if page.NextCursor == "" {
				return nil
			}
			q.After = ""
			q.Cursor = page.NextCursor
			q.Limit = snippet.MaxPage
		}
	})
}

func (f *staleFinder) add(d *snippet.Document) {
	key, doc := string(d.Key()), headerOf(d)
	if f.seen[key] || f.isInFile(key, doc) { // most are in the file, and need no decoding of their metadata
		return
	}
	// A client may have given its own document an id like faq.csv:9. It has no mark then, unlike the file's rows.
	mayBeClients := !f.u.replacesUnmarked && store.OriginOf(doc).File == ""
	if mayBeClients || !f.u.source.IsNamedAfter(doc.ID, f.u.file.Name) {
		f.needsSync[key] = true
	}
	if f.isStale(key, doc) {
		f.stale = append(f.stale, store.Stored{Key: key, Revision: d.Revision})
	}
}

func (f *staleFinder) isInFile(key string, doc *wire.Document) bool {
	// The second test is for global ids, where a row that names no owner keeps the owner of the document it replaces.
	return f.inFile[snippet.KeyOf(doc.ID, f.u.ownerOf(doc.Owner))] || f.inFile[snippet.Key(key)]
}

// isStale judges a document that came from a file with the upload's name. It says yes at most once for each, although a
// document may be found both by its id and by its mark.
func (f *staleFinder) isStale(key string, doc *wire.Document) bool {
	owner := f.u.ownerOf(doc.Owner)
	if f.u.options.IsForOneOwner() && owner != f.u.uploader() {
		return false // even if an earlier upload of this owner has written it
	}
	// A replay of this upload must not undo a later one.
	ofLaterUpload := doc.UpdatedAt.UnixMilli() > f.beganMs
	if f.isInFile(key, doc) || ofLaterUpload || f.seen[key] || !f.u.mayBeEarlierVersion(doc) {
		return false
	}
	f.seen[key] = true
	if owner != f.owner {
		f.owner = snippet.Owner{}
	}
	if name, ok := uploaderIn(doc); ok {
		return name == f.u.uploaderName()
	}
	if !f.isFromUploader(key, doc) {
		f.unproven++
		return false
	}
	return true
}

// deleteUnchanged deletes all of the documents that haven't changed, or fails. That is safe to repeat, so it needs no
// idempotency keys. If the documents all have one owner, naming it keeps other shards out of the write.
func (u *upload) deleteUnchanged(
	ctx context.Context, docs []store.Stored, owner snippet.Owner,
) (deleted int, err error) {
	for some := range slices.Chunk(docs, snippet.MaxOwnerDelete) {
		var left []*command.FoundDocument
		for _, doc := range some {
			left = append(left, &command.FoundDocument{Id: doc.Key, Revision: doc.Revision})
		}
		for len(left) > 0 {
			result, err := u.deleteListed(ctx, left, owner)
			if err != nil {
				return deleted, err
			}
			deleted += int(result.GetUpdated())
			if !result.GetMore() {
				break
			}
			// The result doesn't say whether documents were skipped because they had changed, or were left for lack of
			// time or of room in the log entry.
			left, err = u.unchanged(ctx, left, owner)
			if err != nil {
				return deleted, &contract.NotAppliedError{Cause: err}
			}
		}
	}
	return deleted, nil
}

// deleteListed proposes one deletion, whose result may say "more".
func (u *upload) deleteListed(
	ctx context.Context, docs []*command.FoundDocument, owner snippet.Owner,
) (*command.Result, error) {
	op := &command.Mutation_DeleteDocuments{DeleteDocuments: &command.DeleteDocuments{Documents: docs}}
	p := NewProposal(u.o.NewBuilder(ctx), &command.Mutation{Collection: u.o.Collection, Op: op})
	p.found = true
	p.limitTo(owner)
	result, err := u.submit(ctx, p)
	if err != nil {
		return nil, err
	}
	return result, apierr.Refusal(result, false)
}

// unchanged returns those of the documents that are still stored with the same revisions.
func (u *upload) unchanged(
	ctx context.Context, docs []*command.FoundDocument, owner snippet.Owner,
) ([]*command.FoundDocument, error) {
	revisions := make(map[snippet.Key]uint64, len(docs))
	keys := make([]snippet.Key, len(docs))
	for i, doc := range docs {
		keys[i] = doc.Key()
		revisions[doc.Key()] = doc.GetRevision()
	}
	current, _, err := u.o.currentRevisions(ctx, keys, cmp.Or(u.o.Scope, owner), math.MaxInt)
	hasChanged := func(doc *command.FoundDocument) bool { return doc.GetRevision() != revisions[doc.Key()] }
	return slices.DeleteFunc(current, hasChanged), err
}
