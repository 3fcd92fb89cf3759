package storage

import (
	"bytes"
	"container/heap"
	"context"
	"fmt"
	"slices"

	"github.com/snipdb/snipdb/storage/search/filterindex"
	"github.com/snipdb/snipdb/storage/snippet"
)

// No stored index is sorted by a metadata field, so each page is a top-N heapsort of candidates that follow the cursor.
// A document's sort key is called its place. The filter index narrows the candidates down to about a page. Without it,
// they are all matching documents.

// newFieldListing is newListing for an order by a field.
func newFieldListing(coll uint32, q snippet.ListQuery, order *snippet.FieldOrder) (*listing, error) {
	scanned := q
	scanned.Order = snippet.ByID
	scanned.Cursor = ""
	l, err := newListing(coll, scanned)
	if err != nil {
		return nil, err
	}
	l.q = q
	l.byField = order
	return l, nil
}

// pageByField reads a page that is ordered by a metadata field.
func (l *listing) pageByField(ctx context.Context, s session) (_ *snippet.ListPage, err error) {
	first := &firstPlaces{limit: l.q.Limit + 1} // one more shows whether there is another page
	if l.q.Cursor != "" {
		first.after, err = decodeCursor(l.coll, &l.q)
		if err != nil {
			return nil, err
		}
	}
	if err := l.offerPlaces(ctx, s, first); err != nil {
		return nil, fmt.Errorf("storage: list documents: %w", err)
	}
	found := first.heap
	slices.SortFunc(found, func(a, b placedID) int { return bytes.Compare(a.place, b.place) })
	page := &snippet.ListPage{}
	largeBytes := 0
	for i, p := range found {
		if l.isFull(i, largeBytes) {
			page.NextCursor = encodeCursor(l.coll, &l.q, found[i-1].place)
			break
		}
		d, err := s.listedDocument(l.coll, string(p.id))
		if err != nil {
			return nil, err
		}
		if err := l.meter.Charge(ctx, d.MemoryBytes()+len(p.id)+len(p.place)); err != nil {
			return nil, err
		}
		page.Documents = append(page.Documents, *d)
		largeBytes += d.LargeBytes()
	}
	return page, nil
}

// offerPlaces passes the place of every matching document that may be on the page to first.offer.
func (l *listing) offerPlaces(ctx context.Context, s session, first *firstPlaces) error {
	if err := l.turn.Acquire(ctx); err != nil {
		return err
	}
	matches, err := s.matches(ctx, l.turn, l.selector)
	if err != nil {
		return err
	}
	if matches == nil {
		return l.offerScanned(ctx, s, first)
	}
	defer matches.Close()
	read := func(id string) (*snippet.Document, bool, error) {
		if err := l.turn.charge(ctx, 1); err != nil {
			return nil, false, err
		}
		d, err := s.listedDocument(l.coll, id)
		if err != nil {
			return nil, false, err
		}
		ok, err := l.selector.Matches(ctx, d)
		return d, ok, err
	}
	page := filterindex.FieldPage{Order: l.q.Order, After: first.after, Limit: first.limit, Read: read}
	return matches.EachPlace(ctx, page, first.offer)
}

// offerScanned does the work of offerPlaces when there is no filter index. If a stored index narrows the query down to
// a few candidates, it reads only those. Otherwise it reads all documents of the owners or of the collection.
func (l *listing) offerScanned(ctx context.Context, s session, first *firstPlaces) error {
	ids, err := s.candidateIDs(ctx, l.coll, l.selector, fewDocuments)
	if err != nil {
		return err
	}
	if ids != nil {
		return s.eachMatch(ctx, l.coll, l.selector, ids, func(d *snippet.Document) error {
			first.offer([]byte(d.ID), l.byField.AppendPlace(nil, d))
			return nil
		})
	}
	if len(l.q.Owners) == 0 {
		l.turn.beginFullScan()
	}
	for key, value := range l.rows(ctx, s, scanPast, &err) {
		d, err := l.document(s, key[len(l.prefix):], value)
		if err != nil {
			return err
		}
		if err := l.turn.charge(ctx, 1); err != nil {
			return err
		}
		switch ok, err := l.selector.Matches(ctx, d); {
		case err != nil:
			return err
		case ok:
			first.offer([]byte(d.ID), l.byField.AppendPlace(nil, d))
		}
	}
	return err
}

// firstPlaces collects the smallest places (sort keys) that come after the cursor, up to limit of them.
type firstPlaces struct {
	after []byte // nil for the first page
	limit int
	heap  placeHeap
}

// offer keeps a copy of a document's id and place if the place is among the smallest so far.
func (f *firstPlaces) offer(id, place []byte) {
	switch {
	case bytes.Compare(place, f.after) <= 0: // it was on an earlier page
	case len(f.heap) < f.limit:
		heap.Push(&f.heap, placedID{bytes.Clone(id), bytes.Clone(place)})
	case bytes.Compare(place, f.heap[0].place) < 0:
		last := &f.heap[0]
		last.id = append(last.id[:0], id...)
		last.place = append(last.place[:0], place...)
		heap.Fix(&f.heap, 0)
	}
}

type placedID struct{ id, place []byte }

// placeHeap is a max-heap by place.
type placeHeap []placedID

func (h placeHeap) Len() int           { return len(h) }
func (h placeHeap) Less(i, j int) bool { return bytes.Compare(h[i].place, h[j].place) > 0 }
func (h placeHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *placeHeap) Push(x any)        { *h = append(*h, x.(placedID)) }

func (h *placeHeap) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}
