package shards

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"

	"github.com/snipdb/snipdb/storage/snippet"
)

// A list over several shards is a scatter-gather with keyset pagination: each shard returns a page, and the pages are
// merged in the order that a single shard would use, by id or by time and ordinal. Each shard counts its own ordinals,
// so the shard's name breaks ties. The cursor holds the sort key and the shard of the last document, and every shard
// continues from there.

// listKey is a position in a merged list.
type listKey struct {
	Document snippet.Document `json:"document"` // only the id, the times and the ordinal matter
	Shard    string           `json:"shard"`
}

// compareKeys compares two positions in the order of the list.
func compareKeys(order snippet.Order, a, b listKey) int {
	n, ordinals := 0, cmp.Compare(a.Document.Ordinal, b.Document.Ordinal)
	switch order {
	case snippet.ByCreated, snippet.ByCreatedDesc:
		n = cmp.Or(cmp.Compare(a.Document.CreatedMs, b.Document.CreatedMs), ordinals)
	case snippet.ByUpdated, snippet.ByUpdatedDesc:
		n = cmp.Or(cmp.Compare(a.Document.UpdatedMs, b.Document.UpdatedMs), ordinals)
	default:
		n = strings.Compare(a.Document.ID, b.Document.ID)
	}
	if n = cmp.Or(n, strings.Compare(a.Shard, b.Shard)); descending(order) {
		return -n
	}
	return n
}

func descending(order snippet.Order) bool { return strings.HasPrefix(string(order), "-") }

// listRequest requests one shard's page of documents after From, or from the start if From is nil.
type listRequest struct {
	snippet.ListQuery
	From *listKey `json:"from,omitempty"`
}

// listResponse is one shard's page. End is the last position that the shard has scanned, or nil if it has reached the
// end of its documents.
type listResponse struct {
	Documents []snippet.Document `json:"documents"`
	End       *listKey           `json:"end,omitempty"`
}

// listShard returns the page of one shard from its view.
func listShard(ctx context.Context, v View, shard, collection string, in *listRequest) (*listResponse, error) {
	coll, err := v.Collection(collection)
	if err != nil || coll == nil {
		return &listResponse{}, err
	}
	q := in.ListQuery
	if in.From != nil {
		q.Cursor = v.CursorAt(coll.ID, q, in.From.cursorFor(shard, q.Order))
	}
	page, err := v.Documents(ctx, coll.ID, q)
	if err != nil {
		return nil, err
	}
	out := &listResponse{Documents: page.Documents}
	if n := fitting(page.Documents, func(d snippet.Document) int { return len(d.Metadata) }); n < len(page.Documents) {
		out.Documents, out.End = page.Documents[:n], &listKey{page.Documents[n-1], shard}
	} else if page.NextCursor != "" {
		q.Cursor = page.NextCursor
		end, err := v.CursorPlace(coll.ID, q)
		if err != nil {
			return nil, err
		}
		out.End = &listKey{*end, shard}
	}
	return out, nil
}

// cursorFor returns the position after which a shard continues. If the shard sorts after k's shard, its document with
// the same time and ordinal as k has not been listed yet, so the ordinal is moved by one to include that document.
func (k listKey) cursorFor(shard string, order snippet.Order) *snippet.Document {
	d := k.Document
	switch {
	case order == snippet.ByID || order == snippet.ByIDDesc || order == "":
	case !descending(order) && shard > k.Shard:
		d.Ordinal--
	case descending(order) && shard < k.Shard:
		d.Ordinal++
	}
	return &d
}

// Documents implements View.
func (v *view) Documents(ctx context.Context, coll uint32, q snippet.ListQuery) (*snippet.ListPage, error) {
	q.Limit = cmp.Or(q.Limit, snippet.DefaultPage)
	q.Order = cmp.Or(q.Order, snippet.ByID)
	in := &listRequest{}
	if q.Cursor != "" {
		from, err := v.parseCursor(q)
		if err != nil {
			return nil, err
		}
		in.From, q.Cursor = from, ""
	}
	in.ListQuery = q
	var owners []snippet.Owner
	if !q.Owner.IsZero() {
		owners = []snippet.Owner{q.Owner}
	}
	for {
		names := v.s.availableShards(ctx, v.partial, v.want, v.s.shardsOfOwners(v.collection, owners))
		pages, err := v.pages(ctx, names, in)
		if err != nil {
			return nil, err
		}
		if consistent, err := v.ensureConsistent(ctx, names, owners); err != nil {
			return nil, err
		} else if consistent {
			v.locations = nil
			for i, page := range pages {
				for _, d := range page.Documents {
					v.setLocation(d.ID, names[i], v.reader(names[i]))
				}
			}
			return v.merge(q, names, pages), nil
		}
	}
}

// pages fetches a page from each of the named shards in parallel.
func (v *view) pages(ctx context.Context, names []string, in *listRequest) ([]*listResponse, error) {
	pages := make([]*listResponse, len(names))
	errs := make([]error, len(names))
	var wait sync.WaitGroup
	for i, name := range names {
		wait.Go(func() { pages[i], errs[i] = v.list(ctx, name, in) })
	}
	wait.Wait()
	return pages, cmp.Or(errs...)
}

func (v *view) list(ctx context.Context, shard string, in *listRequest) (*listResponse, error) {
	f := v.remote(shard)
	if f == nil {
		return listShard(ctx, v.View, shard, v.collection, in)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	out, err := f.call(ctx, &readRequest{Collection: v.collection, List: in})
	if err != nil || out.List == nil {
		return &listResponse{}, err
	}
	return out.List, nil
}

// merge merges the shards' pages into one. The result ends no later than the earliest End of a page, because beyond
// that position one shard's documents are unknown.
//
// Two pages can have the same id if the document was deleted in one shard, and the id reused in another, between the
// two views. The document that was updated later wins.
func (v *view) merge(q snippet.ListQuery, names []string, pages []*listResponse) *snippet.ListPage {
	var all []listKey
	var end *listKey
	indexOf := map[string]int{} // index in all, by id
	for i, page := range pages {
		for _, d := range page.Documents {
			if at, twice := indexOf[d.ID]; !twice {
				indexOf[d.ID] = len(all)
				all = append(all, listKey{d, names[i]})
			} else if all[at].Document.UpdatedMs < d.UpdatedMs {
				all[at] = listKey{d, names[i]}
			}
		}
		if page.End != nil && (end == nil || compareKeys(q.Order, *page.End, *end) < 0) {
			end = page.End
		}
	}
	slices.SortFunc(all, func(a, b listKey) int { return compareKeys(q.Order, a, b) })
	if end != nil {
		all = slices.DeleteFunc(all, func(k listKey) bool { return compareKeys(q.Order, k, *end) > 0 })
	}
	if len(all) > q.Limit {
		all = all[:q.Limit]
		end = &all[q.Limit-1]
	}
	out := &snippet.ListPage{}
	v.locations = nil
	for _, k := range all {
		out.Documents = append(out.Documents, k.Document)
		v.setLocation(k.Document.ID, k.Shard, v.reader(k.Shard))
	}
	if end != nil {
		out.NextCursor = v.CursorAt(0, q, &end.Document) + "." + end.Shard
	}
	return out
}

// parseCursor returns the position in the cursor of a merged list, which is a single shard's cursor, a dot and a shard
// name.
func (v *view) parseCursor(q snippet.ListQuery) (*listKey, error) {
	_, shard, _ := strings.Cut(q.Cursor, ".") // a cursor without a name predates the second shard
	d, err := v.CursorPlace(0, q)
	if err != nil {
		return nil, err
	}
	return &listKey{*d, cmp.Or(shard, Default)}, nil
}
