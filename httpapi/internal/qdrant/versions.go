package qdrant

import (
	"context"
	"iter"
	"slices"

	"github.com/snipdb/snipdb/httpapi/internal/facts"
	"github.com/snipdb/snipdb/storage/snippet"
)

// A caller of this API knows nothing of the former versions of facts, so no query, scroll, count or facet has them. The
// totals and the filter index include them. So a count subtracts them, which costs nothing in a collection without any.

// current is reader.selected without the former versions.
func (r *Request) current(
	ctx context.Context, rd *reader, s selection, from pointID, expected int,
) iter.Seq2[*point, error] {
	return r.versions(ctx, rd, rd.selected(ctx, s, from, expected), false)
}

// former yields the selected points that belong to former versions.
func (r *Request) former(ctx context.Context, rd *reader, s selection) iter.Seq2[*point, error] {
	s.filter = s.filter.And(facts.WithLink)
	return r.versions(ctx, rd, rd.selected(ctx, s, pointID{}, snippet.MaxPage), true)
}

// versions yields either the points of former versions, or all others.
func (r *Request) versions(
	ctx context.Context, rd *reader, points iter.Seq2[*point, error], wantFormer bool,
) iter.Seq2[*point, error] {
	return func(yield func(*point, error) bool) {
		var last *snippet.Document
		former := false
		for p, err := range points {
			if err == nil && p.document != last {
				last = p.document
				former, err = r.isFormer(ctx, rd, last)
			}
			if err != nil {
				yield(nil, err)
				return
			}
			if former == wantFormer && !yield(p, nil) {
				return
			}
		}
	}
}

func (r *Request) isFormer(ctx context.Context, rd *reader, d *snippet.Document) (bool, error) {
	if !facts.HasLink(d.Metadata) {
		return false, nil
	}
	former, err := r.Versions.Former(ctx, rd.consistency(), &snippet.SearchResult{Hits: []snippet.Hit{{Document: *d}}})
	return slices.Contains(former, true), err
}
