package write

import (
	"context"
	"encoding/json"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/importer"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// A document is stale if it came from an earlier file of the same name, and the uploaded file no longer has it. Two
// things tell where a document came from: an id that the importer has made of the file's name, and a mark in its
// metadata. Only an upload with File.Sync writes the mark, because other clients expect the metadata of their file.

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

// staleFinder collects the stale documents of an upload.
type staleFinder struct {
	u     *upload
	owner snippet.Owner
	// ids are those of the file, and of the stale documents so far.
	ids   map[string]bool
	stale []*command.FoundDocument
}

// handleStale counts the stale documents, and deletes them if File.Sync says so. It follows the storing, so that a
// record whose id has changed is never missing.
func (u *upload) handleStale(ctx context.Context) error {
	stale, err := u.findStale(ctx)
	if err == nil && u.file.Sync && u.result.Failed == 0 {
		u.result.Deleted, err = u.deleteFound(ctx, stale)
	}
	u.result.Stale = len(stale) - u.result.Deleted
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
		note = fmt.Sprintf("documents of an earlier file with this name are left: %d; upload with %s=true to delete them",
			u.result.Stale, wire.ParamSync)
	case u.result.Failed > 0:
		note = fmt.Sprintf("documents of an earlier file with this name stay, because not all of this one is stored: %d; "+
			"to make room at a quota, first upload the file without its new rows", u.result.Stale)
	default:
		note = fmt.Sprintf("documents of an earlier file with this name stay, because they have just changed: %d",
			u.result.Stale)
	}
	u.result.Notes = append(u.result.Notes, note)
	return nil
}

func (u *upload) findStale(ctx context.Context) ([]*command.FoundDocument, error) {
	f := &staleFinder{u: u, owner: u.ownerOf(&importer.Document{First: wire.DocumentInput{Owner: u.file.Owner}})}
	f.ids = make(map[string]bool, len(u.items))
	name, numbered := "", false
	for i := range u.items {
		id := u.items[i].Document.First.ID
		f.ids[id] = true
		if suffix := madeSuffix.FindString(id); u.file.isNameInIDs(strings.TrimSuffix(id, suffix)) {
			name, numbered = strings.TrimSuffix(id, suffix), numbered || strings.HasPrefix(suffix, ":")
		}
	}
	if name == "" && !u.file.Sync {
		return nil, nil
	}
	v, err := u.o.w.node.View(ctx, contract.Consistency{Level: contract.Linearizable})
	if err != nil {
		return nil, err
	}
	defer v.Close()
	coll, err := v.Collection(u.o.Collection)
	if err != nil || coll == nil {
		return nil, err
	}
	list := func(q snippet.ListQuery) (*snippet.ListPage, error) { return v.Documents(ctx, coll.ID, q) }
	if name != "" {
		err = f.findByID(list, name, numbered)
	}
	if err == nil && u.file.Sync {
		err = f.findByMark(list)
	}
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
	q.Order, q.Owner, q.Limit, q.NowMs = snippet.ByID, f.owner, 1, f.u.firstWriteMs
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
	if d.Owner == f.owner && !f.ids[id] && d.UpdatedMs <= f.u.firstWriteMs {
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
