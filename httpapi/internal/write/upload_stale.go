package write

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/importer"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/query"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// A document is stale if it came from an earlier file of the same name, and the uploaded file no longer has it. Two
// things tell where a document came from: an id that the importer has made of the file's name, and a mark in its
// metadata. Only an upload with File.Sync begins to write the mark, because other clients expect the metadata of their
// file. Later uploads of the file keep it.

// uploadField is the metadata field with the mark: File.IDPrefix and File.Name.
const uploadField = "_upload"

// madeSuffix matches what the importer appends to a file's name: the number of a record, or of a text's continuation.
var madeSuffix = regexp.MustCompile(`(:\d+(:parent)?)?(#\d+)?$`)

func (f *File) fullName() string { return f.IDPrefix + f.Name }

// isNameInIDs reports whether the importer may begin the file's ids with a text. It leaves out a compression's
// extension, as in faq.csv.gz.
func (f *File) isNameInIDs(text string) bool {
	unpacked := strings.TrimSuffix(f.Name, path.Ext(f.Name))
	return text == f.fullName() || text == f.IDPrefix+unpacked && path.Ext(unpacked) != ""
}

// findMark sets u.ownIDs and u.marked, from the stored versions of the first documents that have ids of their own.
func (u *upload) findMark(ctx context.Context) error {
	var sample []*importer.Document
	for i := 0; i < len(u.items) && len(sample) < FileBatchDocuments; i++ {
		doc := &u.items[i].Document
		if id := doc.First.ID; u.items[i].Problem == "" && !u.file.isNameInIDs(madeSuffix.ReplaceAllString(id, "")) {
			sample = append(sample, doc)
		}
	}
	u.ownIDs = len(sample) > 0
	stored, err := u.findStored(ctx, sample)
	for _, d := range stored {
		var metadata map[string]any
		_ = json.Unmarshal(d.Metadata, &metadata) // without metadata, it stays empty
		u.marked = u.marked || metadata[uploadField] == u.file.fullName()
	}
	return err
}

// staleFinder collects the stale documents of an upload.
type staleFinder struct {
	u     *upload
	owner snippet.Owner
	// beganMs is when the upload has stored its first document, or now if it has stored none.
	beganMs int64
	// ids are those of the file, and of the stale documents so far.
	ids   map[string]bool
	stale []*command.FoundDocument
}

// handleStale counts the stale documents, and deletes them if File.Sync says so. It follows the storing, so that a
// record whose id has changed is never missing.
func (u *upload) handleStale(ctx context.Context) error {
	if u.ownIDs && u.replaced && !u.marked {
		u.result.Notes = append(u.result.Notes, fmt.Sprintf("documents with the same ids were replaced. If they came "+
			"from an earlier version of this file, others of it may be left: those with ids of their own can only be "+
			"counted and deleted if they were uploaded with %s=true",
			wire.ParamSync))
	}
	stale, err := u.findStale(ctx)
	deleted := 0
	if err == nil && u.file.Sync && u.result.Failed == 0 {
		deleted, err = u.deleteFound(ctx, stale)
	}
	u.result.Stale, u.result.Deleted = len(stale)-deleted, u.result.Deleted+deleted
	var note string
	switch {
	case err != nil && u.file.Sync:
		return &contract.OutcomeUnknownError{Cause: err, Detail: fmt.Sprintf(
			"the file is stored, but documents of an earlier file with its name may be left, because: %s. "+
				"Repeat the request", apierr.Translate(err).Detail)}
	case err != nil: // all that was asked for is done
		note = "documents of an earlier file with this name may be left; they could not be counted"
	case u.result.Stale == 0:
		return nil
	case !u.file.Sync:
		note = fmt.Sprintf("documents of an earlier file with this name are left: %d; "+
			"upload with %s=true to delete them", u.result.Stale, wire.ParamSync)
	case u.result.Failed > 0:
		note = fmt.Sprintf("documents of an earlier file with this name stay, because not all of this one is "+
			"stored: %d; to make room at a quota, first upload the file without its new rows", u.result.Stale)
	default:
		note = fmt.Sprintf("documents of an earlier file with this name stay, because they have just changed: %d",
			u.result.Stale)
	}
	u.result.Notes = append(u.result.Notes, note)
	return nil
}

// replaceStale stores the documents that a quota has kept out in place of stale ones. One batch does both, because a
// quota only counts its net change, and a refusal leaves the stale documents. What exceeds one batch stays refused.
func (u *upload) replaceStale(ctx context.Context) error {
	docs := u.overQuota
	var bytes int64
	for _, doc := range docs {
		bytes += doc.Bytes
	}
	if n := len(docs); n == 0 || n < u.result.Failed || n >= snippet.MaxBatch || bytes > snippet.MaxCommandBytes {
		return nil
	}
	stale, err := u.findStale(ctx)
	if err != nil {
		return &contract.NotAppliedError{Cause: err}
	}
	if len(stale) == 0 && u.o.Idempotency == nil { // with a key, the request that is replayed may have deleted them
		return nil
	}
	p, err := u.newReplacement(ctx, docs, stale[:min(len(stale), snippet.MaxBatch-len(docs))])
	var result *command.Result
	if err == nil {
		result, err = u.step(ctx, p)
	}
	if isDocumentFault(err) {
		return nil
	} else if err != nil {
		return err
	}
	u.result.Failed, u.result.Failures = 0, nil
	for _, doc := range docs {
		u.stored(doc)
	}
	for _, item := range result.GetItems() {
		if item.GetOutcome() == command.Outcome_DELETED {
			u.result.Deleted++
		}
	}
	return nil
}

// newReplacement returns the batch of replaceStale. Its key is the same whatever it contains, so it is applied once.
func (u *upload) newReplacement(
	ctx context.Context, docs []*importer.Document, stale []*command.FoundDocument,
) (*Proposal, error) {
	// An export may have an id twice. Its last line wins, which may be stored already.
	key := func(doc *importer.Document) snippet.Key { return snippet.KeyOf(doc.First.ID, u.ownerOf(doc)) }
	last := make(map[snippet.Key]*importer.Document, len(u.items))
	for i := range u.items {
		last[key(&u.items[i].Document)] = &u.items[i].Document
	}
	inputs := make([]wire.DocumentInput, len(docs))
	for i, doc := range docs {
		inputs[i] = last[key(doc)].Whole()
	}
	b := u.o.NewBuilder(ctx)
	mutations, err := buildPuts(b, inputs)
	if err != nil {
		return nil, err
	}
	for _, d := range stale {
		m, err := b.mutation(&OperationBody{Operation: wire.Operation{
			Op: wire.OpDeleteDoc, ID: d.Key().ID(), Owner: u.file.Owner, IfRevision: d.GetRevision(),
		}})
		if err != nil {
			return nil, &contract.NotAppliedError{Cause: err}
		}
		mutations = append(mutations, m)
	}
	p := newBatch(b, mutations)
	if request := u.o.Idempotency; request != nil {
		p.command.Idempotency = &command.Idempotency{
			Key: request.GetKey() + " sync", RequestHash: request.GetRequestHash(), RequestId: u.o.ID,
		}
	}
	return p, nil
}

func (u *upload) findStale(ctx context.Context) ([]*command.FoundDocument, error) {
	f := &staleFinder{u: u, owner: u.ownerOf(&importer.Document{First: wire.DocumentInput{Owner: u.file.Owner}})}
	f.ids, f.beganMs = make(map[string]bool, len(u.items)), cmp.Or(u.firstWriteMs, time.Now().UnixMilli())
	name, numbered := "", false
	for i := range u.items {
		id := u.items[i].Document.First.ID
		f.ids[id] = true
		if suffix := madeSuffix.FindString(id); u.file.isNameInIDs(strings.TrimSuffix(id, suffix)) {
			name, numbered = strings.TrimSuffix(id, suffix), numbered || strings.HasPrefix(suffix, ":")
		}
	}
	byMark := u.file.Sync || u.marked
	if name == "" && !byMark {
		return nil, nil
	}
	err := u.read(ctx, func(v query.View, coll *snippet.Collection) (err error) {
		list := func(q snippet.ListQuery) (*snippet.ListPage, error) { return v.Documents(ctx, coll.ID, q) }
		if name != "" {
			err = f.findByID(list, name, numbered)
		}
		if err == nil && byMark {
			err = f.findByMark(list)
		}
		return err
	})
	return f.stale, err
}

// listFunc returns a page of the collection's documents.
type listFunc func(snippet.ListQuery) (*snippet.ListPage, error)

// findByID finds the documents whose ids are a name and a number. A client may have chosen such ids for its own parts
// of a text. So they only count if the file's records are numbered too, or if they have the importer's field "path".
func (f *staleFinder) findByID(list listFunc, name string, numbered bool) error {
	for _, separator := range []string{"#", ":"} {
		err := f.each(list, snippet.ListQuery{After: name + separator}, func(d *snippet.Document, id string) bool {
			if !strings.HasPrefix(id, name+separator) {
				return false
			}
			var metadata struct {
				Path string `json:"path"`
			}
			_ = json.Unmarshal(d.Metadata, &metadata) // without a path, it stays empty
			fromFile := numbered && separator == ":" || metadata.Path != "" && f.u.file.IDPrefix+metadata.Path == name
			if fromFile && id == name+madeSuffix.FindString(id) {
				f.add(d, id)
			}
			return true
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (f *staleFinder) findByMark(list listFunc) error {
	marked, _ := json.Marshal(map[string]string{uploadField: f.u.file.fullName()}) // strings always encode
	filter, err := snippet.ParseFilter(wire.ParamName, marked)
	if err != nil {
		return err
	}
	return f.each(list, snippet.ListQuery{Filter: filter}, func(d *snippet.Document, id string) bool {
		f.add(d, id)
		return true
	})
}

// each visits the documents of a query in the order of their ids, until visit returns false.
func (f *staleFinder) each(list listFunc, q snippet.ListQuery, visit func(d *snippet.Document, id string) bool) error {
	// Most files have no stale documents, so the first page only has to show that.
	q.Order, q.Owner, q.Limit, q.NowMs = snippet.ByID, f.owner, 1, f.beganMs
	for {
		page, err := list(q)
		if err != nil {
			return err
		}
		for i := range page.Documents {
			if d := &page.Documents[i]; !visit(d, d.Key().ID()) {
				return nil
			}
		}
		if q.After, q.Cursor, q.Limit = "", page.NextCursor, snippet.MaxPage; q.Cursor == "" {
			return nil
		}
	}
}

// add notes a document of the file's name as stale, unless the file has it. A document that was written after the
// upload began belongs to a later upload, which a replay of this one must not undo.
func (f *staleFinder) add(d *snippet.Document, id string) {
	if d.Owner == f.owner && !f.ids[id] && d.UpdatedMs <= f.beganMs {
		f.ids[id] = true
		f.stale = append(f.stale, command.Found(d))
	}
}

// deleteFound deletes documents unless they have changed. That is safe to repeat, so it needs no idempotency keys.
func (u *upload) deleteFound(ctx context.Context, found []*command.FoundDocument) (deleted int, err error) {
	for some := range slices.Chunk(found, snippet.MaxOwnerDelete) {
		op := &command.Mutation_DeleteDocuments{DeleteDocuments: &command.DeleteDocuments{Documents: some}}
		p := NewProposal(u.o.NewBuilder(ctx), &command.Mutation{Collection: u.o.Collection, Op: op})
		result, err := u.submit(ctx, p)
		if err == nil {
			err = apierr.Refusal(result, false)
		}
		if err != nil {
			return deleted, err
		}
		deleted += int(result.GetUpdated())
	}
	return deleted, nil
}
