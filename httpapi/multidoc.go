package httpapi

import (
	"bytes"
	"net/http"
	"slices"
	"time"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// idsCursor marks a cursor into a list of ids. The cursor's text is an idsPlace.
const idsCursor = "ids"

// getByIDs returns the documents whose ids are in the query, in that order. Missing documents are left out.
func getByIDs(c *call, v View) (*reply, error) {
	ids, err := c.ids(wire.ParamCursor, wire.ParamWithSnippets, wire.ParamWithEmbeddings)
	if err != nil {
		return nil, err
	}
	place, err := parseIDsCursor(c.params.Get(wire.ParamCursor), ids)
	if err != nil {
		return nil, err
	}
	coll, err := c.openCollection(v)
	if err != nil {
		return nil, err
	}
	w := newContentWriter(c, v, coll, wire.TypeJSON)
	w.text(`{"items":[`)
	if coll.IDsPerOwner && c.documentOwner.IsZero() {
		place, err = w.writeAllOwners(ids, place)
	} else {
		place, err = w.writeByIDs(ids, place.next)
	}
	if err != nil {
		return nil, err
	}
	w.text("]")
	if place.next < len(ids) {
		w.text(`,"next_cursor":"` + place.cursor() + `"`)
	}
	w.text("}\n")
	return w.end()
}

// writeByIDs writes a page of the documents that have the ids from position next on, each of which means at most one
// document. It returns where the next page begins.
func (w *contentWriter) writeByIDs(ids []string, next int) (idsPlace, error) {
	keys := make([]string, len(ids))
	for i, id := range ids {
		keys[i] = w.c.keyIn(w.coll, id)
	}
	if err := w.view.Gather(w.c.ctx(), keys[next:]); err != nil {
		return idsPlace{}, err
	}
	for written := 0; next < len(keys) && w.size() < contentPageBytes; next++ {
		doc, err := w.view.Document(w.coll.ID, keys[next])
		if err != nil {
			return idsPlace{}, err
		}
		if w.c.missing(doc) {
			continue
		}
		w.comma(written)
		written++
		if err := w.document(doc, w.c.query.withSnippets); err != nil {
			return idsPlace{}, err
		}
	}
	return idsPlace{next: next}, nil
}

// ids returns the ids of the query without duplicates, and notes whose documents they mean. with lists the only other
// parameters that may be combined with ids.
func (c *call) ids(with ...string) (_ []string, err error) {
	with = append(with, ownerParams...)
	if c.documentOwner, err = c.owner(); err != nil {
		return nil, err
	}
	for name := range c.params {
		if name != wire.ParamID && !slices.Contains(with, name) && !slices.Contains(c.route.kindParams(), name) {
			return nil, wrongParam(name, "and id exclude each other: the ids say which documents are meant")
		}
	}
	given := c.params[wire.ParamID]
	if len(given) > snippet.MaxPage {
		return nil, wrongParam(wire.ParamID, "may be given %d times, it is given %d times", snippet.MaxPage, len(given))
	}
	known := make(map[string]bool, len(given))
	ids := make([]string, 0, len(given))
	for _, id := range given {
		if err := snippet.ValidateID(wire.ParamID, id); err != nil {
			return nil, badParameter(wire.ParamID, err)
		}
		if !known[id] {
			known[id] = true
			ids = append(ids, id)
		}
	}
	return ids, nil
}

// deleteByIDs deletes the documents that the query names. Missing ones are left out.
func (c *call) deleteByIDs() (*command.Mutation, error) {
	ids, err := c.ids()
	if err != nil {
		return nil, err
	}
	return &command.Mutation{Collection: c.collection, Op: &command.Mutation_DeleteDocuments{
		DeleteDocuments: &command.DeleteDocuments{Ids: ids},
	}}, nil
}

// patchDocuments merges metadata into the documents that a filter finds, up to snippet.MaxOwnerDelete at a time.
func patchDocuments(c *call) (*reply, error) {
	var in wire.MetadataPatch
	if err := c.decode(&in); err != nil {
		return nil, err
	}
	patch, err := snippet.CanonicalMetadata("metadata", in.Metadata)
	if err != nil {
		return nil, err
	}
	if len(patch) == 0 {
		return nil, wrongField("metadata", "is needed: the patch changes nothing")
	}
	query, err := c.filter()
	if err != nil {
		return nil, err
	}
	if !c.selects(query) {
		return nil, wrongParam(wire.ParamFilter,
			"or another condition is needed; for all documents, use %s={}", wire.ParamFilter)
	}
	found, err := c.findDocuments(query, func(d *snippet.Document) bool {
		merged, err := snippet.MergeMetadata(d.Metadata, patch)
		return err != nil || !bytes.Equal(merged, d.Metadata) // the state machine reports errors
	})
	if err != nil {
		return nil, err
	}
	m := &command.Mutation{Collection: c.collection, Op: &command.Mutation_PatchDocuments{
		PatchDocuments: &command.PatchDocuments{Documents: found.documents, More: found.more, MetadataPatch: patch},
	}}
	result, err := c.propose(m, nil)
	if err != nil {
		return nil, err
	}
	c.advanceSweep(found, result)
	return &reply{status: http.StatusOK, body: wire.PatchDocumentsResult{
		Updated:  int(result.GetUpdated()),
		More:     result.GetMore(),
		Revision: result.GetIndex(),
	}}, nil
}

// selects reports whether a request has any condition that selects documents.
func (c *call) selects(q snippet.ListQuery) bool {
	return q.Filter != nil || q.UpdatedSince != nil || q.UpdatedBefore != nil || c.params.Has(wire.ParamOwnerType)
}

// countDocuments counts the documents that match a filter and, with group_by, how many of them have each value of a
// field. Without the filter index it reads the documents, and the count is inexact if that takes too long.
func countDocuments(c *call, v View) (*reply, error) {
	query, err := c.filter()
	if err != nil {
		return nil, err
	}
	coll, err := c.countedCollection(v)
	if err != nil {
		return nil, err
	}
	field := c.params.Get(wire.ParamGroupBy)
	if c.params.Has(wire.ParamGroupBy) && field == "" {
		return nil, wrongParam(wire.ParamGroupBy, "must be a field of the metadata")
	}
	if field == "" && !c.selects(query) && c.scope.IsZero() && coll.Expiring == 0 {
		return &reply{status: http.StatusOK, body: wire.CountResult{Documents: int(coll.Documents), Exact: true}}, nil
	}
	exact := true
	count, err := v.Count(c.ctx(), coll.ID, query, field)
	if err == nil && count == nil {
		count, exact, err = c.countPages(v, coll, query, field)
	}
	if err != nil {
		return nil, err
	}
	if count.TooManyGroups() {
		return nil, badRequest(wire.CodeLimitExceeded, wire.ParamGroupBy,
			"the field %.100q has more than %d values: choose one with fewer, or a filter", field, snippet.MaxGroups)
	}
	out := wire.CountResult{Documents: count.Documents, Exact: exact}
	for _, g := range count.Groups() {
		out.Groups = append(out.Groups, wire.CountGroup{Value: []byte(g.Value), Documents: g.Documents})
	}
	return &reply{status: http.StatusOK, body: out}, nil
}

// countPages counts documents by listing them. It stops in the middle of the request's time; then exact is false.
func (c *call) countPages(v View, coll *snippet.Collection, query snippet.ListQuery, field string) (
	count *snippet.Count, exact bool, err error,
) {
	count = &snippet.Count{}
	query.Order, query.Limit = snippet.ByID, snippet.MaxPage
	for until := c.halfTime(); time.Now().Before(until); {
		page, err := documents(c.ctx(), v, coll, query)
		if err != nil {
			return nil, false, err
		}
		for i := range page.Documents {
			if count.Add(page.Documents[i].Metadata, field); count.TooManyGroups() {
				return count, false, nil
			}
		}
		if query.Cursor = page.NextCursor; query.Cursor == "" {
			return count, true, nil
		}
	}
	return count, false, nil
}

// appendSnippets adds snippets to the end of a document.
func appendSnippets(c *call) (*reply, error) {
	var in wire.SnippetsInput
	if err := c.decode(&in); err != nil {
		return nil, err
	}
	return c.changeDocument(c.build.appendSnippets(c.id, &in))
}

func (b *builder) appendSnippets(id string, in *wire.SnippetsInput) (*command.Mutation, error) {
	add := &command.AppendSnippets{Id: id}
	var err error
	texts := &wire.DocumentInput{Snippets: in.Snippets, Content: in.Content, Split: in.Split, Verbatim: in.Verbatim}
	add.Snippets, err = b.snippets(texts, &add.Metric)
	if err != nil {
		return nil, err
	}
	if len(add.Snippets) == 0 {
		return nil, b.wrong("snippets", "or content is needed: there is nothing to append")
	}
	return &command.Mutation{Collection: b.collection, Op: &command.Mutation_AppendSnippets{AppendSnippets: add}}, nil
}
