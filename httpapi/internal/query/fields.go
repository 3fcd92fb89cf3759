package query

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/budget"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Every name in a filter means a field of the metadata. So {"id": {"$ne": "a"}} matches all documents, even a, unless
// their metadata has an id. Metadata often has such a field, so the name alone is no error.

// builtInFields are the fields of a document itself, each with the advice for somebody who means it.
var builtInFields = map[string]string{
	"id":         "for a document's own id, use ids or order",
	"title":      "for a document's own title, list the documents and use their ids",
	"owner":      "for a document's own owner, use owner_type and owner_id, or count with by_owner",
	"metadata":   `name a field without "metadata."`,
	"created_at": "for a document's own time, use created_since, created_before or order",
	"updated_at": "for a document's own time, use updated_since, updated_before or order",
	"expires_at": "for a document's own time, list the documents and use their ids",
	"renewed_at": "for a document's own time, list the documents and use their ids",
	"saved_at":   "for a document's own time, list the documents and use their ids",
}

// adviceFor returns the advice for a field that is or begins with a built-in one, or "".
func adviceFor(field string) string {
	top, _, _ := strings.Cut(field, ".")
	return builtInFields[top]
}

// SuspectFields returns the fields of a filter that may be mistakes: those with the names of built-in fields and, if it
// has matched nothing, all that it compares with a value.
func SuspectFields(filter *snippet.Filter, matched bool) (fields []string) {
	if filter == nil {
		return nil
	}
	seen := map[string]bool{}
	for _, field := range filter.Fields() {
		suspect := adviceFor(field.Name) != "" || !matched && field.Compared
		if suspect && !seen[field.Name] {
			seen[field.Name] = true
			fields = append(fields, field.Name)
		}
	}
	return fields
}

// CheckBuiltInFields refuses a change by a query that has matched documents, if its filter names a built-in field that
// no document of the query's owners has as metadata. Other owners don't count, or any of them could turn the check off.
func CheckBuiltInFields(ctx context.Context, v View, coll *snippet.Collection, q snippet.ListQuery) error {
	for _, field := range SuspectFields(q.Filter, true) {
		exists, err := existsFilter(field)
		if err != nil {
			return err
		}
		among := snippet.ListQuery{Owner: q.Owner, Owners: q.Owners, Filter: exists, NowMs: q.NowMs}
		found, err := matchesAny(ctx, v, coll, among)
		if err != nil {
			return err
		}
		if !found {
			return apierr.Param(wire.ParamFilter, "names the metadata field %.100q, which no document has "+
				"among the request's owners, so nothing was changed; %s", field, adviceFor(field))
		}
	}
	return nil
}

// matchesAny reports whether a query matches a document, however long that takes to find out.
func matchesAny(ctx context.Context, v View, coll *snippet.Collection, q snippet.ListQuery) (bool, error) {
	q.Order = snippet.ByID
	q.Limit = 1
	for {
		page, err := Documents(ctx, v, coll, q)
		if err != nil {
			return false, err
		}
		if len(page.Documents) > 0 || page.NextCursor == "" {
			return len(page.Documents) > 0, nil
		}
		q.Cursor = page.NextCursor
	}
}

// existsFilter keeps the documents that have a field. Unlike NamedField.Exists, it can be sent to another shard.
func existsFilter(field string) (*snippet.Filter, error) {
	name, _ := json.Marshal(field) // a string always has a JSON form
	return snippet.ParseFilter(wire.ParamFilter, fmt.Appendf(nil, `{%s:{"$exists":true}}`, name))
}

// maxWarnedFields is the number of fields that UnknownFieldWarning looks for.
const maxWarnedFields = 16

// UnknownFieldWarning names the first of some fields that no document of a query's owners has, or returns "". There is
// no warning if it would take a long scan to find out, or after an error, because the request itself has succeeded.
func UnknownFieldWarning(
	ctx context.Context, v Counter, coll *snippet.Collection, q snippet.ListQuery, fields []string,
) string {
	all := snippet.ListQuery{Owner: q.Owner, Owners: q.Owners, NowMs: q.NowMs, Order: snippet.ByID}
	for _, field := range fields[:min(len(fields), maxWarnedFields)] {
		if strings.HasPrefix(field, "_") { // the clients ask for private fields such as _import before they write any
			continue
		}
		if lacking, err := allLack(ctx, v, coll, all, field); err != nil || !lacking {
			continue
		}
		warning := fmt.Sprintf("no document has the metadata field %+.100q that the request names", field)
		if advice := adviceFor(field); advice != "" {
			warning += "; " + advice
		}
		return warning
	}
	return ""
}

// allLack reports whether a query without a filter has documents, and it is quick to tell that none has a field.
func allLack(
	ctx context.Context, v Counter, coll *snippet.Collection, all snippet.ListQuery, field string,
) (bool, error) {
	rows := budget.RowsOf(ctx)
	defer rows.Rewind(rows.Used())
	exists, err := existsFilter(field)
	if err != nil {
		return false, err
	}
	having := all
	having.Filter = exists
	count, err := v.Count(ctx, coll.ID, having, "")
	switch {
	case err != nil:
		return false, err
	case count != nil && count.Documents > 0:
		return false, nil
	case count != nil:
		return matchesAny(ctx, v, coll, all)
	}
	// The filter index can't tell, but the documents may fit into one page.
	all.Limit = snippet.MaxPage
	page, err := Documents(ctx, v, coll, all)
	if err != nil || page.NextCursor != "" || len(page.Documents) == 0 {
		return false, err
	}
	hasField := func(d snippet.Document) bool { return exists.Matches(d.Metadata) }
	return !slices.ContainsFunc(page.Documents, hasField), nil
}
