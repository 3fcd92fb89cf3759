package httpapi

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/query"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// A multi-get that names no owner returns the documents of all owners. With ids per owner, each id may then match any
// number of documents, so they are found by a listing. A multi-get that names several owners uses a listing too.

// idsPlace is a position in the response to a multi-get.
type idsPlace struct {
	next int // the position of an id in the request's list
	// after is the key of the last document with that id that was returned already, or "".
	after snippet.Key
}

// cursor returns the cursor of the place.
func (p idsPlace) cursor() string {
	if p.after == "" {
		return cursorOf(idsCursor, strconv.Itoa(p.next))
	}
	return cursorOf(idsCursor, strconv.Itoa(p.next)+":"+string(p.after))
}

// parseIDsCursor is the inverse of idsPlace.cursor.
func parseIDsCursor(cursor string, ids []string) (p idsPlace, err error) {
	text, err := parseCursor(idsCursor, cursor)
	if err != nil || text == "" {
		return p, err
	}
	text, after, _ := strings.Cut(text, ":")
	p.after = snippet.Key(after)
	p.next, err = strconv.Atoi(text)
	if err != nil || !p.isIn(ids) {
		return p, apierr.Param(wire.ParamCursor, "is of another list of ids")
	}
	return p, nil
}

// isIn reports whether a place from a client's cursor can be one in the response for these ids.
func (p idsPlace) isIn(ids []string) bool {
	if p.next < 0 || p.next > len(ids) {
		return false
	}
	if p.after == "" {
		return true
	}
	if p.next == len(ids) || p.after.ID() != ids[p.next] {
		return false
	}
	return snippet.ValidateDocumentKey(wire.ParamCursor, string(p.after)) == nil
}

// writeAllOwners writes a page of the documents that have the ids, in the order of the ids and then by owner. It
// leaves out those that wanted doesn't select, and returns where the next page begins.
func (w *contentWriter) writeAllOwners(ids []string, from idsPlace, wanted *snippet.Selector) (idsPlace, error) {
	if from.next == len(ids) {
		return from, nil
	}
	position := make(map[string]int, len(ids))
	for i, id := range ids {
		position[id] = i
	}
	positionOf := func(d snippet.Document) int { return position[d.Key().ID()] }
	// A listing is sorted by id, so it can be put into the request's order only if it is complete. Otherwise this page
	// covers fewer ids, and at last only a part of the documents with one id.
	count := len(ids) - from.next
	if from.after != "" { // the listing would skip all ids that sort before this key, so it covers only the key's own id
		count = 1
	}
	var page *snippet.ListPage
	for ; ; count = (count + 3) / 4 {
		w.c.rows.Release() // the previous page is no longer needed
		var err error
		page, err = query.Documents(w.c.ctx(), w.view, w.coll, snippet.ListQuery{
			IDs:    slices.Sorted(slices.Values(ids[from.next : from.next+count])),
			Owners: w.c.owners,
			After:  string(from.after), Order: snippet.ByID, Limit: snippet.MaxPage, NowMs: w.c.nowMs(),
		})
		if err != nil {
			return from, err
		}
		if page.NextCursor == "" || count == 1 {
			break
		}
	}
	found := page.Documents
	slices.SortStableFunc(found, func(a, b snippet.Document) int { return cmp.Compare(positionOf(a), positionOf(b)) })
	end, written := from, 0
	for i := range found {
		if w.size() >= contentPageBytes {
			return end, nil
		}
		if err := w.writeIfSelected(&found[i], wanted, &written); err != nil {
			return from, err
		}
		end = idsPlace{next: positionOf(found[i]), after: found[i].Key()}
	}
	if page.NextCursor != "" {
		return end, nil
	}
	return idsPlace{next: from.next + count}, nil
}
