package httpapi

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/emptyvalue"
	"github.com/snipdb/snipdb/httpapi/internal/query"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// idsCursor is the kind of a cursor into a list of ids. The cursor's text is an idsPlace.
const idsCursor = "ids"

// getByIDs returns the documents whose ids are in the query, in that order. Missing documents are left out.
func getByIDs(c *call, v View) (*reply, error) {
	ids, err := c.ids(wire.ParamCursor, wire.ParamWithSnippets, wire.ParamWithEmbeddings, wire.ParamWithSavedAt)
	if err != nil {
		return nil, err
	}
	q, err := c.filter()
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
	if c.owners != nil || coll.IDsPerOwner && c.documentOwner.IsZero() {
		place, err = w.writeAllOwners(ids, place, q.Selector())
	} else {
		place, err = w.writeByIDs(ids, place.next, q.Selector())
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
// document. It leaves out those that wanted doesn't select, and returns where the next page begins.
func (w *contentWriter) writeByIDs(ids []string, next int, wanted *snippet.Selector) (idsPlace, error) {
	lookup := w.c.lookup()
	keys := make([]snippet.Key, len(ids))
	for i, id := range ids {
		keys[i] = lookup.Key(w.coll, id)
	}
	// Each page gathers all remaining documents. With large metadata, only a few fit into a page, and the work would be
	// quadratic. So a later page that begins with such a document covers only twice as many as are likely to fit.
	if next > 0 && next < len(keys) {
		first, err := query.Document(w.view, w.coll.ID, keys[next])
		if err != nil {
			return idsPlace{}, err
		}
		if !lookup.Missing(first) && first.LargeBytes() > 0 {
			keys = keys[:min(len(keys), next+2*contentPageBytes/first.LargeBytes())]
		}
	}
	if err := query.Gather(w.c.ctx(), w.view, keys[next:]); err != nil {
		return idsPlace{}, err
	}
	for written := 0; next < len(keys) && w.size() < contentPageBytes; next++ {
		doc, err := query.Document(w.view, w.coll.ID, keys[next])
		if err != nil {
			return idsPlace{}, err
		}
		if lookup.Missing(doc) {
			continue
		}
		if err := w.writeIfSelected(doc, wanted, &written); err != nil {
			return idsPlace{}, err
		}
	}
	return idsPlace{next: next}, nil
}

// writeIfSelected writes a document as the next item of a list, if wanted selects it. written counts the items.
func (w *contentWriter) writeIfSelected(doc *snippet.Document, wanted *snippet.Selector, written *int) error {
	if matches, err := wanted.Matches(w.c.ctx(), doc); !matches {
		return err
	}
	w.comma(*written)
	*written++
	return w.document(doc, w.c.flag(wire.ParamWithSnippets))
}

// ids returns the ids of the query without duplicates, and notes whose documents they mean. Beside a filter's
// parameters, only those in with may be combined with ids.
func (c *call) ids(with ...string) (_ []string, err error) {
	with = append(append(with, wire.ParamID), filterParams...)
	if c.documentOwner, err = c.owner(); err != nil {
		return nil, err
	}
	for name := range c.params {
		_, isField := c.route.metadataField(name)
		if !isField && !slices.Contains(with, name) && !slices.Contains(c.route.kindParams(), name) {
			return nil, apierr.Param(name, "and id exclude each other: the ids say which documents are meant")
		}
	}
	given := c.params[wire.ParamID]
	if len(given) > snippet.MaxPage {
		return nil, apierr.Param(wire.ParamID,
			"may be given %d times, it is given %d times", snippet.MaxPage, len(given))
	}
	known := make(map[string]bool, len(given))
	ids := make([]string, 0, len(given))
	for _, id := range given {
		if err := snippet.ValidateID(wire.ParamID, id); err != nil {
			return nil, apierr.BadParameter(wire.ParamID, err)
		}
		if !known[id] {
			known[id] = true
			ids = append(ids, id)
		}
	}
	return ids, nil
}

// deleteByIDs deletes the documents that the query names, if they exist and meet q's conditions.
func (c *call) deleteByIDs(q snippet.ListQuery) (*command.Result, error) {
	ids, err := c.ids()
	if err != nil {
		return nil, err
	}
	if hasConditions(q) {
		return c.write.DeleteAmong(c.ctx(), ids, q)
	}
	if c.documentOwner.IsZero() {
		c.write.FindOwners(c.ctx(), ids)
	}
	return c.propose(&command.Mutation{Collection: c.collection, Op: &command.Mutation_DeleteDocuments{
		DeleteDocuments: &command.DeleteDocuments{Ids: ids},
	}}, nil)
}

// patchDocuments merges metadata into the documents that a filter finds, up to snippet.MaxOwnerDelete at a time.
func patchDocuments(c *call) (*reply, error) {
	var in wire.MetadataPatch
	if err := c.decode(&in); err != nil {
		return nil, err
	}
	patch, err := c.write.Build.Metadata(in.Metadata)
	if err != nil {
		return nil, err
	}
	if len(patch) == 0 {
		return nil, apierr.Field("metadata", "is needed: the patch changes nothing")
	}
	q, err := c.filterOfChange()
	if err != nil {
		return nil, err
	}
	if !c.selects(q) {
		return nil, apierr.Param(wire.ParamFilter,
			"or another condition is needed; for all documents, use %s={}", wire.ParamFilter)
	}
	result, err := c.write.PatchByFilter(c.ctx(), q, c.requestHash(), patch)
	if err != nil {
		return nil, err
	}
	return &reply{status: http.StatusOK, body: wire.PatchDocumentsResult{
		Updated:  int(result.GetUpdated()),
		More:     result.GetMore(),
		Revision: result.GetIndex(),
	}}, nil
}

// filterOfChange returns the conditions of a deletion or a patch. It refuses empty values that would widen them.
func (c *call) filterOfChange() (snippet.ListQuery, error) {
	q, err := c.filter()
	if err != nil {
		return q, err
	}
	filter := strings.TrimSpace(c.params.Get(wire.ParamFilter))
	if c.params.Has(wire.ParamFilter) && (filter == "" || filter == "null") {
		return q, apierr.Param(wire.ParamFilter, "is null or empty: give it a value")
	}
	for _, part := range q.Filter.Parts() { // metadata.KEY=null is a part too, and matches a missing field
		if err := emptyvalue.Check(part); err != nil {
			return q, apierr.New(wire.CodeInvalidParameter, wire.ParamFilter, "in the filter, %v", err)
		}
	}
	return q, nil
}

// selects reports whether a request has any condition that selects documents.
func (c *call) selects(q snippet.ListQuery) bool {
	// q.Owner can't tell, because a token for one owner sets it without any parameter.
	byOwner := c.params.Has(wire.ParamOwnerType) || c.owners != nil
	return hasConditions(q) || byOwner
}

// hasConditions reports whether a query selects documents by more than their owner.
func hasConditions(q snippet.ListQuery) bool {
	s := q.Selector()
	return s.Filter != nil || s.Created.Bounded() || s.Updated.Bounded()
}

// countDocuments counts the documents that match a filter and, with group_by, how many of them have each value of a
// field. Without the filter index it reads the documents, and the count is inexact if that takes too long.
func countDocuments(c *call, v View) (*reply, error) {
	q, err := c.filter()
	if err != nil {
		return nil, err
	}
	wholeCollection := !c.selects(q) && c.scope.IsZero()
	open := c.openCollection // an owner's count must not need the other shards
	if wholeCollection {
		open = c.countedCollection
	}
	coll, err := open(v)
	if err != nil {
		return nil, err
	}
	field := c.params.Get(wire.ParamGroupBy)
	if c.params.Has(wire.ParamGroupBy) && field == "" {
		return nil, apierr.Param(wire.ParamGroupBy, "must be a field of the metadata")
	}
	param := wire.ParamGroupBy
	grouped := fmt.Sprintf("the field %.100q", field)
	if c.flag(wire.ParamByOwner) {
		if field != "" {
			return nil, apierr.Param(wire.ParamByOwner, "and group_by exclude each other: send one of the two")
		}
		field = snippet.GroupByOwner
		param = wire.ParamByOwner
		grouped = "the owner"
	}
	limited := c.params.Has(wire.ParamLimit)
	if limited && field == "" {
		return nil, apierr.Param(wire.ParamLimit,
			"needs group_by or by_owner: it is the number of the most frequent values")
	}
	// The collection's own count is the answer, unless it may include documents that have expired.
	if wholeCollection && field == "" && coll.Expiring == 0 {
		return &reply{status: http.StatusOK, body: wire.CountResult{Documents: int(coll.Documents), Exact: true}}, nil
	}
	var count *snippet.Count
	var exact bool
	if limited {
		count, exact, err = query.MostFrequent(c.ctx(), v, coll, q, field, c.query.limit)
	} else {
		count, exact, err = query.Count(c.ctx(), v, coll, q, field)
	}
	if err != nil {
		return nil, err
	}
	if count.TooLarge() {
		return nil, apierr.New(wire.CodeLimitExceeded, param,
			"the values of %s have more than %d MiB together: give a lower limit, or a filter",
			grouped, snippet.MaxLargeGroupBytes>>20)
	}
	if count.TooManyGroups() {
		return nil, apierr.New(wire.CodeLimitExceeded, param,
			"%s has more than %d values: give a limit to get the most frequent ones, or a filter",
			grouped, snippet.MaxGroups)
	}
	out := wire.CountResult{Documents: count.Documents, Exact: exact}
	for _, g := range count.Groups() {
		out.Groups = append(out.Groups, wire.CountGroup{Value: []byte(g.Value), Documents: g.Documents})
	}
	c.warnOfCountedFields(v, coll, q, &out)
	return &reply{status: http.StatusOK, body: out}, nil
}

// appendSnippets adds snippets to the end of a document.
func appendSnippets(c *call) (*reply, error) {
	var in wire.SnippetsInput
	if err := c.decode(&in, writeLists...); err != nil {
		return nil, err
	}
	return c.changeDocument(c.write.Build.AppendSnippets(c.id, &in))
}
