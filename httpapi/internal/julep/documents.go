// Package julep is what Julep's official SDK calls for documents, as a translation onto the operations. It is another
// form of the API of one collection: an agent or a user is the owner of its documents, and need not exist. The shapes
// are those of @julep/sdk 2.7.2; `jobs` and `snippets` are Julep 1.0's.
package julep

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/budget"
	"github.com/snipdb/snipdb/httpapi/internal/emptyvalue"
	"github.com/snipdb/snipdb/httpapi/internal/jsonbody"
	"github.com/snipdb/snipdb/httpapi/internal/query"
	"github.com/snipdb/snipdb/httpapi/internal/write"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Collection is created by the first document.
const Collection = "julep"

// Response is a JSON response that is sent in pieces, because a document may be large.
type Response interface {
	// Text adds a piece of JSON.
	Text(piece string)
	// Open writes an object without its closing brace.
	Open(head any) error
	// List adds a field to an open object: a list with an item for each snippet, which render appends.
	List(name string, d *snippet.Document, withVectors bool,
		render func([]byte, *snippet.Snippet) ([]byte, error)) error
}

// doc is a document without its texts and vectors.
type doc struct {
	ID        string          `json:"id"`
	Title     string          `json:"title"`
	Metadata  json.RawMessage `json:"metadata"`
	CreatedAt wire.Time       `json:"created_at"`
}

// Created is a new document. It has no embeddings yet.
type Created struct {
	doc
	Content    []string    `json:"content"`
	Embeddings [][]float32 `json:"embeddings"`
	Jobs       []string    `json:"jobs"`
	Revision   uint64      `json:"-"`
}

// Create stores a new document of the owner o.Scope.
func Create(ctx context.Context, o *write.Operation, body []byte) (*Created, error) {
	var in struct {
		Title    string          `json:"title"`
		Content  wire.Content    `json:"content"`
		Metadata json.RawMessage `json:"metadata"`
		// Instruction is for Julep's own model.
		Instruction *string `json:"embed_instruction"`
	}
	limit := jsonbody.Limit{Name: "content", Max: snippet.MaxSnippets, Code: wire.CodeLimitExceeded}
	if err := jsonbody.Decode(ctx, body, &in, limit); err != nil {
		return nil, err
	}
	owner := &wire.Owner{Type: o.Scope.Type, ID: o.Scope.ID}
	o.HasNewID = true
	id := o.NewID(owner)
	if len(in.Content) == 0 {
		return nil, apierr.Field("content", "is missing")
	}
	m, err := o.Build.PutDocument(id, &wire.DocumentInput{
		Owner:    owner,
		Title:    in.Title,
		Metadata: in.Metadata,
		Content:  in.Content,
	})
	if err != nil {
		return nil, err
	}
	result, err := o.Propose(ctx, m, snippet.Owner{})
	if err != nil {
		return nil, err
	}
	stored := result.GetDocument()
	if stored.Key() == "" { // Julep's response can't leave the id out
		const detail = "an earlier attempt has created the document, which was then deleted, and its id purged"
		return nil, &contract.OutcomeUnknownError{Cause: errors.New(detail), Detail: detail}
	}
	return &Created{
		ID:        stored.Key().ID(),
		Title:     stored.GetTitle(),
		Metadata:  jsonbody.Metadata(stored.GetMetadata()),
		CreatedAt: jsonbody.Time(stored.GetCreatedMs()),
		Content:   in.Content,
		Jobs:      []string{},
		Revision:  stored.GetRevision(),
	}, nil
}

// WriteDoc writes a document as Julep's Doc: texts and vectors are two lists.
// The second one is null until every snippet has its vector.
func WriteDoc(w Response, d *snippet.Document, withVectors bool) error {
	head := doc{
		ID:        d.Key().ID(),
		Title:     d.Title,
		Metadata:  jsonbody.Metadata(d.Metadata),
		CreatedAt: jsonbody.Time(d.CreatedMs),
	}
	if err := w.Open(head); err != nil {
		return err
	}
	if err := w.List("content", d, false, func(b []byte, s *snippet.Snippet) ([]byte, error) {
		return jsonbody.AppendText(b, s.Content), nil
	}); err != nil {
		return err
	}
	if !withVectors || d.SnippetCount == 0 || d.EmbeddedCount < d.SnippetCount {
		w.Text(`,"embeddings":null}`)
		return nil
	}
	if err := w.List("embeddings", d, true, func(b []byte, s *snippet.Snippet) ([]byte, error) {
		return wire.Floats(s.Vector.Floats()).AppendJSON(b), nil
	}); err != nil {
		return err
	}
	w.Text("}")
	return nil
}

// Find is Lookup.Document for a path that can't name an owner. With ids per owner, it finds the document of
// any owner, provided that only one has the id. That holds for the ids that Create generates.
func Find(
	ctx context.Context, v query.View, l query.Lookup, id string,
) (*snippet.Collection, *snippet.Document, error) {
	coll, err := query.OpenCollection(v, Collection)
	if err != nil {
		return nil, nil, err
	}
	if coll.IDsPerOwner && l.Owner.IsZero() {
		page, err := query.Documents(ctx, v, coll, snippet.ListQuery{IDs: []string{id}, Limit: 2, NowMs: l.NowMs})
		if err != nil {
			return nil, nil, err
		}
		if len(page.Documents) == 1 {
			return coll, &page.Documents[0], nil
		}
	}
	found, err := l.Document(v, coll, id)
	return coll, found, err
}

// Page says which of an owner's documents a listing returns.
type Page struct {
	// SortBy and Direction are the parameters sort_by and direction, or empty.
	SortBy, Direction string
	Offset, Limit     int
}

// List returns a page of the documents that q selects. The collection is nil if there is none yet.
func List(
	ctx context.Context, v query.View, q snippet.ListQuery, p Page,
) (*snippet.Collection, []snippet.Document, error) {
	var err error
	if q.Order, err = p.order(); err != nil {
		return nil, nil, err
	}
	q.Limit = p.Limit
	coll, err := v.Collection(Collection)
	if err != nil || coll == nil {
		return nil, nil, err
	}
	found, err := query.DocumentsFrom(ctx, v, coll, q, p.Offset)
	return coll, found, err
}

func (p Page) order() (snippet.Order, error) {
	by := cmp.Or(p.SortBy, "created_at")
	if by != "created_at" && by != "updated_at" {
		return "", apierr.Param("sort_by", "must be created_at or updated_at")
	}
	switch p.Direction {
	case "asc":
		return snippet.Order(by), nil
	case "desc", "":
		return snippet.Order("-" + by), nil
	}
	return "", apierr.Param("direction", "must be asc or desc")
}

// WriteList writes the response of a listing.
func WriteList(w Response, found []snippet.Document, withVectors bool) error {
	w.Text(`{"items":[`)
	for i := range found {
		if i > 0 {
			w.Text(",")
		}
		if err := WriteDoc(w, &found[i], withVectors); err != nil {
			return err
		}
	}
	w.Text("]}\n")
	return nil
}

// Deleted is the response for each deleted document.
type Deleted struct {
	ID        string    `json:"id"`
	DeletedAt wire.Time `json:"deleted_at"`
	Jobs      []string  `json:"jobs"`
}

func deletedAt(now time.Time, id string) Deleted {
	return Deleted{ID: id, DeletedAt: jsonbody.Time(now.UnixMilli()), Jobs: []string{}}
}

// Delete deletes one document.
func Delete(ctx context.Context, o *write.Operation, id string, now func() time.Time) (Deleted, error) {
	_, err := o.Propose(ctx, o.Build.DeleteDocument(id), snippet.Owner{})
	return deletedAt(now(), id), err
}

// DeleteMany deletes all documents of an owner, or those that a filter finds.
// Julep's answer can't say that some are left, so it goes on until there are none.
func DeleteMany(
	ctx context.Context, o *write.Operation, body, requestHash []byte, now func() time.Time,
) (map[string][]Deleted, error) {
	filter, more, err := parseDeletion(ctx, body)
	if err != nil {
		return nil, err
	}
	deleted := []Deleted{}
	for more {
		var ids []string
		ids, more, err = o.DeleteFound(ctx, snippet.ListQuery{Owner: o.Scope, Filter: filter}, requestHash)
		if err != nil && len(deleted) > 0 { // earlier rounds were applied, so the request must not say not_applied
			return nil, &contract.OutcomeUnknownError{
				Cause:  err,
				Detail: fmt.Sprintf("%d documents are deleted, and some may be left; repeat the request", len(deleted)),
			}
		}
		if err != nil {
			return nil, err
		}
		for _, id := range ids {
			deleted = append(deleted, deletedAt(now(), id))
		}
	}
	return map[string][]Deleted{"items": deleted}, nil
}

// parseDeletion returns the filter of a bulk deletion. Without a filter and
// without delete_all there is nothing to delete, as at Julep.
func parseDeletion(ctx context.Context, body []byte) (filter *snippet.Filter, some bool, err error) {
	if len(body) == 0 {
		return nil, false, nil
	}
	var in struct {
		Filter map[string]json.RawMessage `json:"metadata_filter"`
		All    bool                       `json:"delete_all"`
	}
	if err := jsonbody.Decode(ctx, body, &in); err != nil {
		return nil, false, err
	}
	if in.All && len(in.Filter) > 0 {
		return nil, false, apierr.Field("delete_all", "would delete what metadata_filter spares; send one of the two")
	}
	if len(in.Filter) == 0 {
		return nil, in.All, nil
	}
	raw, err := json.Marshal(in.Filter)
	if err != nil {
		return nil, false, &contract.NotAppliedError{Cause: err}
	}
	if err := budget.Of(ctx).Charge(ctx, "metadata_filter", jsonbody.FilterBytes(raw)); err != nil {
		return nil, false, err
	}
	if err := emptyvalue.Check(string(raw)); err != nil {
		return nil, false, apierr.Field("metadata_filter", "is refused, because %v", err)
	}
	filter, err = snippet.ParseFilter("metadata_filter", raw)
	return filter, true, err
}
