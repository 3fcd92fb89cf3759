package httpapi

import (
	"context"
	"errors"
	"net/http"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// putDocument creates a document, or replaces all of it.
func putDocument(c *call) (*reply, error) {
	var in wire.DocumentInput
	if err := c.decode(&in); err != nil {
		return nil, err
	}
	if in.ID != "" && in.ID != c.id {
		return nil, wrongField("id", "is %q, and the path says %q; leave it out", in.ID, c.id)
	}
	if c.params.Has(wire.ParamOwnerType) {
		if err := c.build.setOwner(&in, renderOwner(c.documentOwner)); err != nil {
			return nil, err
		}
	}
	return c.changeDocument(c.build.putDocument(c.id, &in))
}

// createDocument creates a document with the client's id, or with a new one.
func createDocument(c *call) (*reply, error) {
	var in wire.DocumentInput
	if err := c.decode(&in); err != nil {
		return nil, err
	}
	if in.ID == "" {
		var err error
		if in.ID, err = c.newID(in.Owner); err != nil {
			return nil, err
		}
	}
	if err := snippet.ValidateID("id", in.ID); err != nil {
		return nil, err
	}
	return c.changeDocument(c.build.putDocument(in.ID, &in))
}

func patchDocument(c *call) (*reply, error) {
	var in wire.DocumentPatch
	if err := c.decode(&in); err != nil {
		return nil, err
	}
	return c.changeDocument(c.build.patchDocument(c.id, &in))
}

func deleteDocument(c *call) (*reply, error) {
	_, err := c.propose(c.build.deleteDocument(c.id), nil)
	return &reply{status: http.StatusNoContent}, err
}

// changeDocument proposes a mutation, and responds with the document as it is after the write.
func (c *call) changeDocument(m *command.Mutation, err error) (*reply, error) {
	r, err := c.propose(m, err)
	if err != nil {
		return nil, err
	}
	doc := r.GetDocument()
	out := renderResultDocument(doc)
	rep := &reply{
		status:      appliedStatus[r.GetOutcome()],
		raw:         append(appendDocument(make([]byte, 0, 512), &out), "}\n"...),
		contentType: wire.TypeJSON,
		etag:        doc.GetRevision(),
	}
	if rep.status == http.StatusCreated {
		rep.location = documentPath(doc.GetCollection(), doc.GetId())
	}
	return rep, nil
}

// deleteDocuments deletes the documents that a filter finds, up to
// snippet.MaxOwnerDelete at a time.
func deleteDocuments(c *call) (*reply, error) {
	m, found, err := c.bulkDeletion()
	result, err := c.propose(m, err)
	if err != nil {
		return nil, err
	}
	if found != nil {
		c.advanceSweep(found, result)
	}
	deleted := wire.DeleteDocumentsResult{
		Deleted:  int(result.GetUpdated()),
		More:     result.GetMore(),
		Revision: result.GetIndex(),
	}
	return &reply{status: http.StatusOK, body: deleted}, nil
}

// bulkDeletion returns the deletion that the query parameters ask for. found is set if a sweep selected the
// documents.
func (c *call) bulkDeletion() (m *command.Mutation, found *sweepPage, err error) {
	if c.params.Has(wire.ParamID) {
		m, err = c.deleteByIDs()
		return m, nil, err
	}
	query, err := c.filter()
	if err != nil {
		return nil, nil, err
	}
	if c.params.Has(wire.ParamFilter) && query.Filter.Everything() { // probably an unset variable in the client
		return nil, nil, badRequest(wire.CodeInvalidParameter, wire.ParamFilter, "the filter is empty or excludes no document, "+
			"so nothing was deleted; to delete all documents, delete the collection")
	}
	switch {
	case query.Filter != nil || query.UpdatedSince != nil || query.UpdatedBefore != nil:
		return c.findAndDelete(query)
	case c.params.Has(wire.ParamOwnerType): // one range of rows, which the state machine scans itself
		m, err = c.build.deleteOwner(&wire.Owner{Type: query.Owner.Type, ID: query.Owner.ID})
		return m, nil, err
	}
	return nil, nil, badRequest(wire.CodeInvalidParameter, wire.ParamOwnerType, "say which documents to delete: id, "+
		"owner_type and owner_id, filter, metadata.KEY, updated_since, updated_before; to delete all, delete the collection")
}

// findAndDelete finds the documents to delete. The state machine deletes those that have not changed since.
func (c *call) findAndDelete(query snippet.ListQuery) (*command.Mutation, *sweepPage, error) {
	found, err := c.findDocuments(query, nil)
	if err != nil {
		return nil, nil, err
	}
	return &command.Mutation{Collection: c.collection, Op: &command.Mutation_DeleteDocuments{
		DeleteDocuments: &command.DeleteDocuments{Documents: found.documents, More: found.more},
	}}, found, nil
}

func getDocument(c *call, v View) (*reply, error) {
	coll, doc, err := c.openDocument(v)
	if err != nil {
		return nil, err
	}
	if coll.Embedder == "" && c.notModified(doc.Revision) { // an embedder adds vectors without a new revision
		return &reply{status: http.StatusNotModified, etag: doc.Revision}, nil
	}
	w := newContentWriter(c, v, coll, wire.TypeJSON)
	w.etag = doc.Revision
	if err := w.document(doc, true); err != nil {
		return nil, err
	}
	w.text("\n")
	return w.end()
}

// listDocuments answers a page of documents. With snippets, it ends early when it has contentPageBytes.
func listDocuments(c *call, v View) (*reply, error) {
	if c.params.Has(wire.ParamID) {
		return getByIDs(c, v)
	}
	query, err := c.listQuery()
	if err != nil {
		return nil, err
	}
	if c.query.vectors != noVectors && !c.query.withSnippets {
		return nil, wrongParam(wire.ParamWithEmbeddings, "needs with_snippets=true")
	}
	coll, err := c.openCollection(v)
	if err != nil {
		return nil, err
	}
	c.allowPartial(v)
	page, err := documents(c.ctx(), v, coll, query)
	if err != nil {
		return nil, err
	}
	missing := c.reportMissingShards(v)
	w := newContentWriter(c, v, coll, wire.TypeJSON)
	w.text(`{"items":[`)
	for i := range page.Documents {
		w.comma(i)
		if err := w.document(&page.Documents[i], c.query.withSnippets); err != nil {
			return nil, err
		}
		if c.query.withSnippets && w.size() >= contentPageBytes && i+1 < len(page.Documents) {
			// The listing that ends here has the cursor to go on with. It may take several pages, because a page can
			// end early.
			for query.Limit = i + 1; query.Limit > 0; query.Limit -= len(page.Documents) {
				if page, err = documents(c.ctx(), v, coll, query); err != nil {
					return nil, err
				}
				if query.Cursor = page.NextCursor; query.Cursor == "" {
					break
				}
			}
			break
		}
	}
	w.text("]")
	if page.NextCursor != "" {
		w.text(`,"next_cursor":"` + page.NextCursor + `"`) // base64url: nothing to escape
	}
	w.buf = appendMissingShards(w.buf, missing)
	w.text("}\n")
	return w.end()
}

// documents reads a page of documents. A wrong query is an error of its parameter.
func documents(ctx context.Context, v View, coll *snippet.Collection, q snippet.ListQuery) (*snippet.ListPage, error) {
	page, err := v.Documents(ctx, coll.ID, q)
	var field *snippet.FieldError
	if errors.As(err, &field) {
		return nil, badParameter(field.Field, err)
	}
	return page, err
}
