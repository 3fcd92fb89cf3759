package shards

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"

	"github.com/snipdb/snipdb/storage/snippet"
)

// A list over several shards is merged of a page of each. Its order is that of one shard: by id, or by time and
// ordinal. Each shard counts its own ordinals, so documents of the same time and ordinal follow in the order of the
// shards' names. A cursor has the place of the last document and its shard. All shards go on from there.

// listKey is a place in a merged list.
type listKey struct {
	Document snippet.Document `json:"document"` // only its id, times and ordinal count
	Shard    string           `json:"shard"`
}

// compareKeys orders marks as a list does.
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

// listRequest asks for a page of one shard's documents after a mark.
type listRequest struct {
	snippet.ListQuery
	From *listKey `json:"from,omitempty"`
}

// listResponse is such a page. End is the last place that was looked at, if there may be more behind it.
type listResponse struct {
	Documents []snippet.Document `json:"documents"`
	End       *listKey           `json:"end,omitempty"`
}

// listShard returns a page of one shard.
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
	if page.NextCursor != "" {
		q.Cursor = page.NextCursor
		end, err := v.CursorPlace(coll.ID, q)
		if err != nil {
			return nil, err
		}
		out.End = &listKey{*end, shard}
	}
	return out, nil
}

// cursorFor returns the place from which a shard goes on. What has the same time and ordinal there comes before or behind the
// mark.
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
		names := v.s.With(v.collection, owners)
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

// pages returns a page of each shard.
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

// merge makes a page of the shards' pages. It ends where the first of them ends that has more. If a document was
// deleted in one shard, and its id given to another one elsewhere, between the states of both, the page has the newer
// one.
func (v *view) merge(q snippet.ListQuery, names []string, pages []*listResponse) *snippet.ListPage {
	var all []listKey
	var end *listKey
	indexOf := map[string]int{} // in all, by id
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

// parseCursor returns the place of a merged list's cursor.
func (v *view) parseCursor(q snippet.ListQuery) (*listKey, error) {
	_, shard, _ := strings.Cut(q.Cursor, ".") // none: it is from the time when there was only one
	d, err := v.CursorPlace(0, q)
	if err != nil {
		return nil, err
	}
	return &listKey{*d, cmp.Or(shard, Default)}, nil
}
