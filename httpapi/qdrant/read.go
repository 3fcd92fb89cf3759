package qdrant

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/storage/snippet"
)

const (
	// pointsAtOnce is how many points are read by id before they are written to the response.
	pointsAtOnce = 256
	// maxFacetBytes bounds the distinct values that a facet counts, each with facetValueBytes for its counter.
	maxFacetBytes, facetValueBytes = 32 << 20, 64
)

// Retrieve returns points by their ids, without the missing ones.
func (r *Request) Retrieve(ctx context.Context) error {
	var in struct {
		IDs []pointID `json:"ids"`
		withParts
		Rest others `json:",embed"`
	}
	if err := r.decode(&in, &in.Rest); err != nil {
		return err
	}
	if in.IDs == nil {
		return apierr.Field("ids", "is missing")
	}
	seen := map[pointID]bool{}
	ids := slices.DeleteFunc(in.IDs, func(id pointID) (repeated bool) {
		repeated, seen[id] = seen[id], true
		return repeated
	})
	return r.read(ctx, func(rd *reader) error {
		with, err := in.parse(rd.coll, true)
		if err != nil {
			return err
		}
		return r.writePoints(ctx, rd, with, func(write func(*point, []byte) error) error {
			for some := range slices.Chunk(ids, pointsAtOnce) {
				found, err := rd.byID(ctx, some)
				for _, id := range some {
					if p := found[id]; p != nil && err == nil {
						err = write(p, nil)
					}
				}
				if err != nil {
					return err
				}
			}
			return nil
		})
	})
}

// Scroll returns a page of points in the order of their ids. The page may have any size.
func (r *Request) Scroll(ctx context.Context) error {
	var in struct {
		Filter *filter  `json:"filter"`
		Limit  *uint64  `json:"limit"`
		Offset *pointID `json:"offset"`
		withParts
		Rest others `json:",embed"`
	}
	if err := r.decode(&in, &in.Rest); err != nil {
		return err
	}
	limit, err := limitOf("limit", in.Limit)
	if err != nil {
		return err
	}
	return r.read(ctx, func(rd *reader) error {
		with, err := in.parse(rd.coll, true)
		s, wrong := in.Filter.selection(rd.coll.Points)
		if err := cmp.Or(err, wrong); err != nil {
			return err
		}
		next, left := []byte("null"), limit
		r.text(`{"points":`)
		err = r.writePoints(ctx, rd, with, func(write func(*point, []byte) error) error {
			for p, err := range rd.selected(ctx, s, *cmp.Or(in.Offset, &pointID{}), limit+1) {
				if err != nil {
					return err
				}
				if left--; left < 0 {
					next = p.id.appendJSON(nil, rd.coll.Points)
					break
				}
				if err := write(p, nil); err != nil {
					return err
				}
			}
			return nil
		})
		r.text(`,"next_page_offset":` + string(next) + "}")
		return err
	})
}

// Count counts points. The count is always exact.
func (r *Request) Count(ctx context.Context) error {
	var in struct {
		Filter *filter `json:"filter"`
		Rest   others  `json:",embed"`
	}
	if err := r.decode(&in, &in.Rest, "exact"); err != nil {
		return err
	}
	return r.read(ctx, func(rd *reader) error {
		n, err := r.count(ctx, rd, in.Filter)
		r.text(fmt.Sprintf(`{"count":%d}`, n))
		return err
	})
}

// count counts the points that match a filter, which may be nil.
func (r *Request) count(ctx context.Context, rd *reader, f *filter) (n int, err error) {
	s, err := f.selection(rd.coll.Points)
	if err != nil {
		return 0, err
	}
	if f != nil {
		for _, err := range rd.selected(ctx, s, pointID{}, snippet.MaxPage) {
			if err != nil {
				return 0, err
			}
			n++
		}
		return n, nil
	}
	if r.Scope.IsZero() {
		switch total, err := rd.view.Total(rd.coll); {
		case err != nil || total == nil:
			return 0, cmp.Or(err, r.noCollection())
		case total.Expiring > 0: // the totals include documents that have expired
		case total.Points:
			return int(total.Documents), nil
		default:
			return int(total.Snippets), nil
		}
	}
	for d, err := range rd.documents(ctx, s, "", snippet.MaxPage) {
		if err != nil {
			return 0, err
		}
		n += rd.pointsIn(d)
	}
	return n, nil
}

// Facet returns the most frequent values at a path, each with the number of points that have it.
func (r *Request) Facet(ctx context.Context) error {
	var in struct {
		Key    string  `json:"key"`
		Filter *filter `json:"filter"`
		Limit  *uint64 `json:"limit"`
		Rest   others  `json:",embed"`
	}
	if err := r.decode(&in, &in.Rest, "exact"); err != nil {
		return err
	}
	limit, err := limitOf("limit", in.Limit)
	key, wrong := parsePath("key", in.Key)
	if err := cmp.Or(err, wrong); err != nil {
		return err
	}
	return r.read(ctx, func(rd *reader) error {
		s, err := in.Filter.selection(rd.coll.Points)
		if err != nil {
			return err
		}
		counts, err := rd.countValues(ctx, s, key)
		if err != nil {
			return err
		}
		values := slices.SortedFunc(maps.Keys(counts), func(a, b any) int {
			return cmp.Or(counts[b]-counts[a], compareKeywords(a, b))
		})
		hits := []map[string]any{}
		for _, v := range values[:min(limit, len(values))] {
			hits = append(hits, map[string]any{"value": v, "count": counts[v]})
		}
		return r.value(map[string]any{"hits": hits})
	})
}

// countValues returns, for each keyword at a path, the number of selected points that have it.
func (r *reader) countValues(ctx context.Context, s selection, key path) (map[any]int, error) {
	counts, bytes := map[any]int{}, 0
	for p, err := range r.selected(ctx, s, pointID{}, snippet.MaxPage) {
		if err != nil {
			return nil, err
		}
		seen := map[any]bool{nil: true}
		key.anyElement(p.payload, func(v jsontext.Value) bool {
			if k := keyword(v); !seen[k] {
				if seen[k], counts[k] = true, counts[k]+1; counts[k] == 1 {
					bytes += len(v) + facetValueBytes
				}
			}
			return false
		})
		if bytes > maxFacetBytes {
			return nil, apierr.Field("key", "has too many different values to count: add a filter")
		}
	}
	return counts, nil
}

// compareKeywords orders booleans before integers before strings, and those of one type by value.
func compareKeywords(a, b any) int {
	x, isInteger := a.(int64)
	y, _ := b.(int64)
	if order := cmp.Compare(fmt.Sprintf("%T", a), fmt.Sprintf("%T", b)); order != 0 || isInteger {
		return cmp.Or(order, cmp.Compare(x, y))
	}
	return cmp.Compare(fmt.Sprint(a), fmt.Sprint(b))
}
