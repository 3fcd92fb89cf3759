package storage

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/snipdb/snipdb/storage/search/filterindex"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Documents returns a page of a collection's documents. A limit of 0 means snippet.DefaultPage,
// and an empty order means by id. If the query is invalid, the error is a *snippet.FieldError. If
// documents must be read to evaluate the filter, the page ends early when half of ctx's time is used.
// It also ends early once it has snippet.LargePageBytes of large metadata.
//
// Each page starts right after the key at which the previous one ended. So the pages of a listing
// neither repeat nor skip a document that exists all the time, even if others change in between.
//
// In a listing by time, documents from different shards may have the same place (see endTimeKey). A page has all or
// none of them, in any order, and may exceed the limit for that.
func (v *View) Documents(ctx context.Context, coll uint32, q snippet.ListQuery) (*snippet.ListPage, error) {
	return retryWithIndex(func() (*snippet.ListPage, error) { return v.page(ctx, coll, q) })
}

// page is one attempt of Documents.
func (v *View) page(ctx context.Context, coll uint32, q snippet.ListQuery) (*snippet.ListPage, error) {
	l, err := newListing(coll, q)
	if err != nil {
		return nil, err
	}
	s, err := v.begin()
	if err != nil {
		return nil, err
	}
	defer s.end()
	v.listedFor.Store(&l.selector.Owners)
	l.turn = v.newTurn(coll, l.selector.Owners)
	defer l.turn.Release()
	l.meter = snippet.MeterOf(ctx)
	return l.page(ctx, s)
}

// Expired returns up to limit documents of a collection that have expired at a time, in Unix milliseconds: those that
// are gone for the longest time first.
func (v *View) Expired(ctx context.Context, coll uint32, ms int64, limit int) ([]snippet.Document, error) {
	s, err := v.begin()
	if err != nil {
		return nil, err
	}
	defer s.end()
	return s.expired(ctx, coll, ms, limit)
}

func (s session) expired(ctx context.Context, coll uint32, ms int64, limit int) (found []snippet.Document, err error) {
	ids, err := s.firstExpired(ctx, coll, ms, limit)
	for _, id := range ids {
		d, err := s.listedDocument(coll, id)
		if err != nil {
			return nil, err
		}
		found = append(found, *d)
	}
	return found, err
}

func (s session) firstExpired(ctx context.Context, coll uint32, ms int64, limit int) (ids []string, err error) {
	lo := appendListingPrefix(nil, coll, listExpires)
	hi := appendTime(bytes.Clone(lo), ms+1)
	for _, id := range s.rows(ctx, cfListing, lo, hi, 0, &err) {
		if len(ids) == limit {
			break
		}
		ids = append(ids, string(id))
	}
	return ids, err
}

// listing is one call of Documents.
type listing struct {
	coll     uint32
	q        snippet.ListQuery
	selector *snippet.Selector
	cf       int
	prefix   []byte // of the keys of the scanned rows
	lo, hi   []byte
	flags    int
	turn     *turn
	meter    snippet.Meter // is charged for the documents that are kept
	// byField is set if the listing is ordered by a metadata field. Such a listing scans the rows in id order, and
	// sorts the documents itself.
	byField *snippet.FieldOrder
}

// newListing checks the query and chooses the rows to scan.
func newListing(coll uint32, q snippet.ListQuery) (*listing, error) {
	if q.Order == "" {
		q.Order = snippet.ByID
	}
	if q.Limit == 0 {
		q.Limit = snippet.DefaultPage
	}
	byField := q.Order.FieldOrder()
	if byField != nil {
		return newFieldListing(coll, q, byField)
	}
	if err := snippet.ValidateOrder("order", q.Order); err != nil {
		return nil, err
	}
	if q.Limit < 0 || q.Limit > snippet.MaxPage {
		return nil, &snippet.FieldError{
			Field:  "limit",
			Reason: fmt.Sprintf("must be 1 to %d, it is %d", snippet.MaxPage, q.Limit),
		}
	}
	l := &listing{coll: coll, q: q, selector: q.Selector(), cf: cfListing}
	all, owned := byte(0), byte(listOwnerID)
	switch q.Order {
	case snippet.ByCreated, snippet.ByCreatedDesc:
		all, owned = listCreated, listOwnerCreated
	case snippet.ByUpdated, snippet.ByUpdatedDesc:
		all, owned = listUpdated, listOwnerUpdated
	}
	switch {
	case len(q.Owners) > 0: // mergedRows adds each owner to the prefix
		l.prefix = appendListingPrefix(nil, coll, owned)
	case !q.Owner.IsZero():
		l.prefix = snippet.AppendOwner(appendListingPrefix(nil, coll, owned), q.Owner)
	case byID(q.Order):
		l.cf, l.prefix = cfDocs, appendCollectionPrefix(nil, coll)
	default:
		l.prefix = appendListingPrefix(nil, coll, all)
	}
	l.lo, l.hi = l.prefix, prefixEnd(l.prefix)
	switch all {
	case listCreated:
		l.lo, l.hi = periodKeys(l.prefix, l.selector.Created)
	case listUpdated:
		l.lo, l.hi = periodKeys(l.prefix, l.selector.Updated)
	}
	if descending(q.Order) {
		l.flags = scanReverse
	}
	place := []byte(q.After)
	if q.Cursor != "" {
		var err error
		if place, err = decodeCursor(coll, &l.q); err != nil {
			return nil, err
		}
	}
	if len(place) == 0 {
		return l, nil
	}
	last := append(bytes.Clone(l.prefix), place...)
	switch {
	case l.flags&scanReverse != 0:
		l.hi = last // not included
	case byID(q.Order):
		l.lo = append(last, 0) // the next possible key
	default:
		l.lo = prefixEnd(last)
	}
	return l, nil
}

// page reads the page. It begins with a scan, which is the quickest way for a filter that keeps many documents. If the
// filter keeps few, it goes on with the matches of an index.
func (l *listing) page(ctx context.Context, s session) (*snippet.ListPage, error) {
	if len(l.q.IDs) > 0 && len(l.q.Owners) > 0 {
		return l.pageOfOwnedIDs(ctx, s)
	}
	if len(l.q.IDs) > 0 {
		return l.pageOfRanges(ctx, s)
	}
	if l.byField != nil {
		return l.pageByField(ctx, s)
	}
	// If the query bounds the same time that it is ordered by, only the rows within those bounds are scanned.
	byCreated := l.q.Order == snippet.ByCreated || l.q.Order == snippet.ByCreatedDesc
	byUpdated := l.q.Order == snippet.ByUpdated || l.q.Order == snippet.ByUpdatedDesc
	indexable := l.q.Filter != nil ||
		!byCreated && l.selector.Created.Bounded() ||
		!byUpdated && l.selector.Updated.Bounded()
	p := l.newPager(ctx)
	if done, err := p.scan(ctx, s, indexable); done || err != nil {
		return &p.page, err
	}
	if err := l.turn.Acquire(ctx); err != nil {
		return nil, fmt.Errorf("storage: list documents: %w", err)
	}
	matches, err := s.matches(ctx, l.turn, l.selector)
	if err != nil {
		return nil, fmt.Errorf("storage: list documents: %w", err)
	}
	if matches != nil {
		return &p.page, p.offerMatches(ctx, s, matches)
	}
	ids, err := s.candidateIDs(ctx, l.coll, l.selector, fewDocuments)
	if err != nil {
		return nil, fmt.Errorf("storage: list documents: %w", err)
	}
	if ids != nil {
		return l.pageOfIDs(ctx, s, ids)
	}
	p = l.newPager(ctx)
	_, err = p.scan(ctx, s, false)
	return &p.page, err
}

// pageOfRanges reads the page of a query with ids. It scans the range of keys of each id.
func (l *listing) pageOfRanges(ctx context.Context, s session) (*snippet.ListPage, error) {
	p, from := l.newPager(ctx), l.lo
	for _, id := range l.q.IDs {
		// An id without a document costs a seek too.
		if err := l.turn.charge(ctx, 1); err != nil {
			return nil, fmt.Errorf("storage: list documents: %w", err)
		}
		l.lo, l.hi = idRange(l.prefix, id)
		if bytes.Compare(l.hi, from) <= 0 {
			continue
		}
		if bytes.Compare(l.lo, from) < 0 {
			l.lo = from
		}
		if _, err := p.scan(ctx, s, false); err != nil || p.page.NextCursor != "" {
			return &p.page, err
		}
	}
	return &p.page, nil
}

// idRange returns the range of the rows, below a prefix, of all documents with an id.
func idRange(prefix []byte, id string) (lo, hi []byte) {
	return append(bytes.Clone(prefix), id...), append(bytes.Clone(prefix), snippet.KeysEnd(id)...)
}

// rows yields the rows of the listing between l.lo and l.hi, as session.rows does.
func (l *listing) rows(ctx context.Context, s session, flags int, failed *error) iter.Seq2[[]byte, []byte] {
	switch {
	case len(l.q.Owners) > 0:
		return l.mergedRows(ctx, s, flags, failed)
	case l.cf == cfListing:
		return s.listingRows(ctx, l.lo, l.hi, flags, l.q.BySaved, failed)
	}
	return s.rows(ctx, l.cf, l.lo, l.hi, flags, failed)
}

// isFull reports whether a page with so many documents, and so much large metadata, takes no more.
func (l *listing) isFull(documents, largeBytes int) bool {
	return documents >= l.q.Limit || largeBytes >= snippet.LargePageBytes
}

// pager fills a page with documents that come in the order of the listing.
type pager struct {
	*listing
	page snippet.ListPage
	// last is the last document that was offered, whether or not it matched.
	last *snippet.Document
	// until is when the page ends even if it isn't full; zero: never.
	until  time.Time
	missed int // documents that didn't match
	// largeBytes is the large metadata in the page.
	largeBytes int
}

// newPager returns a pager that leaves half of ctx's time to its caller.
func (l *listing) newPager(ctx context.Context) *pager {
	p := &pager{listing: l}
	if deadline, ok := ctx.Deadline(); ok {
		p.until = deadline.Add(-time.Until(deadline) / 2)
	}
	return p
}

// tied reports whether a key has the same place as the last document.
func (p *pager) tied(key []byte) bool {
	return !byID(p.q.Order) && p.last != nil && bytes.HasPrefix(key, p.keyOf(p.last))
}

// ends must be called when there is another document. It reports whether that document is for the next page, and then
// sets the cursor. key returns the document's key.
func (p *pager) ends(key func() []byte) bool {
	late := p.missed > 0 && !p.until.IsZero() && time.Now().After(p.until)
	if !p.isFull(len(p.page.Documents), p.largeBytes) && !late || p.tied(key()) {
		return false
	}
	p.page.NextCursor = encodeCursor(p.coll, &p.q, p.keyOf(p.last)[len(p.prefix):])
	return true
}

// offer adds a document to the page if it matches the query.
func (p *pager) offer(ctx context.Context, d *snippet.Document) error {
	if err := p.turn.charge(ctx, 1); err != nil {
		return fmt.Errorf("storage: list documents: %w", err)
	}
	p.last = d
	ok, err := p.selector.Matches(ctx, d)
	if err != nil {
		return fmt.Errorf("storage: list documents: %w", err)
	}
	if !ok {
		p.missed++
		return nil
	}
	p.page.Documents = append(p.page.Documents, *d)
	p.largeBytes += d.LargeBytes()
	return p.meter.Charge(ctx, d.MemoryBytes())
}

// A scan that may give up does so when more documents have not matched than missesAtFirst, plus missesPerMatch for each
// that has.
const (
	missesAtFirst  = 24
	missesPerMatch = 8
)

// scan fills the page by scanning the listing. done is false if it has given up.
func (p *pager) scan(ctx context.Context, s session, mayGiveUp bool) (done bool, err error) {
	for key, value := range p.rows(ctx, s, p.flags, &err) {
		if mayGiveUp && p.missed > missesAtFirst+missesPerMatch*len(p.page.Documents) && !p.tied(key) {
			return false, nil
		}
		if p.ends(func() []byte { return key }) {
			break
		}
		d, err := p.document(s, key[len(p.prefix):], value)
		if err == nil {
			err = p.offer(ctx, d)
		}
		if err != nil {
			return false, err
		}
	}
	return true, err
}

// offerMatches fills the rest of the page, behind the last document of a scan, from the matches of the filter index.
func (p *pager) offerMatches(ctx context.Context, s session, m *filterindex.Matches) error {
	// One more than the limit shows whether there is another page. Undecided documents may not match, and then more
	// are needed.
	for want := p.q.Limit + 1; ; want *= 4 {
		after := *p.last // never nil: the scan has offered some documents before switching to the index
		after.UpdatedMs = after.ChangedMs(p.q.BySaved)
		ids := m.Page(p.q.Order, &after, want)
		for _, id := range ids {
			d, err := s.listedDocument(p.coll, id)
			if err != nil {
				return err
			}
			if p.ends(func() []byte { return p.keyOf(d) }) {
				return nil
			}
			if err := p.offer(ctx, d); err != nil {
				return err
			}
		}
		if len(ids) < want {
			return nil
		}
	}
}

// pageOfIDs returns the same page as a scan, from the ids of all documents that may match.
func (l *listing) pageOfIDs(ctx context.Context, s session, ids []string) (*snippet.ListPage, error) {
	type placed struct {
		key []byte
		id  string
		d   *snippet.Document // nil if the document wasn't kept, and must be read again
	}
	var list []placed
	keptLarge := 0
	err := s.eachMatch(ctx, l.coll, l.selector, ids, func(d *snippet.Document) error {
		key := l.keyOf(d)
		if bytes.Compare(key, l.lo) < 0 || l.hi != nil && bytes.Compare(key, l.hi) >= 0 {
			return nil
		}
		// Keep at most one page of documents in memory. Of further matches, keep only the key and the id.
		if l.isFull(len(list), keptLarge) {
			list = append(list, placed{key, d.ID, nil})
			return nil
		}
		list = append(list, placed{key, d.ID, d})
		keptLarge += d.LargeBytes()
		return l.meter.Charge(ctx, d.MemoryBytes())
	})
	if err != nil {
		return nil, fmt.Errorf("storage: list documents: %w", err)
	}
	slices.SortFunc(list, func(a, b placed) int {
		if l.flags&scanReverse != 0 {
			a, b = b, a
		}
		return bytes.Compare(a.key, b.key)
	})
	page := &snippet.ListPage{}
	largeBytes := 0
	for i, p := range list {
		if l.isFull(i, largeBytes) && !bytes.Equal(p.key, list[i-1].key) {
			page.NextCursor = encodeCursor(l.coll, &l.q, list[i-1].key[len(l.prefix):])
			break
		}
		if p.d == nil {
			p.d, err = readDocument(s, l.coll, p.id)
			if err != nil {
				return nil, fmt.Errorf("storage: list documents: %w", err)
			}
			if err := l.meter.Charge(ctx, p.d.MemoryBytes()); err != nil {
				return nil, err
			}
		}
		page.Documents = append(page.Documents, *p.d)
		largeBytes += p.d.LargeBytes()
	}
	return page, nil
}

// keyOf returns the key of the row that lists a document, up to the end of the document's place.
func (l *listing) keyOf(d *snippet.Document) []byte {
	key := bytes.Clone(l.prefix)
	switch {
	case byID(l.q.Order):
		return append(key, d.ID...)
	case l.q.Order == snippet.ByCreated || l.q.Order == snippet.ByCreatedDesc:
		key = appendTime(key, d.CreatedMs)
	default:
		key = appendTime(key, d.ChangedMs(l.q.BySaved))
	}
	return binary.BigEndian.AppendUint64(key, d.FirstOrdinal())
}

// document returns the document of a scanned row.
func (l *listing) document(s session, place, value []byte) (*snippet.Document, error) {
	if l.cf == cfDocs {
		return decodeDocument(string(place), value)
	}
	id := string(value)
	if byID(l.q.Order) || l.byField != nil {
		id = string(place)
	}
	return s.listedDocument(l.coll, id)
}

// listedDocument returns a document that a listing or an index names.
func (s session) listedDocument(coll uint32, id string) (*snippet.Document, error) {
	d, err := readDocument(s, coll, id)
	if err == nil && d == nil {
		err = fmt.Errorf("storage: document %s is listed but does not exist: %w", snippet.QuoteDocument(id), ErrCorrupt)
	}
	return d, err
}
