package storage

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/snipdb/snipdb/storage/search"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Documents returns a page of a collection's documents. A limit of 0 means snippet.DefaultPage,
// and an empty order means by id. If the query is invalid, the error is a *snippet.FieldError. One
// call reads at most snippet.MaxScan records.
//
// Each page starts right after the key at which the previous one ended. So the pages of a listing
// neither repeat nor skip a document that exists all the time, even if others change in between.
func (v *View) Documents(ctx context.Context, coll uint32, q snippet.ListQuery) (*snippet.ListPage, error) {
	l, err := newListing(coll, q)
	if err != nil {
		return nil, err
	}
	s, err := v.begin()
	if err != nil {
		return nil, err
	}
	defer s.end()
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
	lo := appendListingPrefix(nil, coll, listExpires)
	hi := appendTime(bytes.Clone(lo), ms+1)
	for _, id := range s.rows(ctx, cfListing, lo, hi, 0, &err) {
		if len(found) == limit {
			break
		}
		d, err := readDocument(s, coll, string(id))
		if err == nil && d == nil {
			err = fmt.Errorf("storage: list expired documents: %q is listed but does not exist: %w", id, ErrCorrupt)
		}
		if err != nil {
			return nil, err
		}
		found = append(found, *d)
	}
	return found, err
}

// listing is one call of Documents.
type listing struct {
	coll   uint32
	q      snippet.ListQuery
	cf     int
	prefix []byte // of the keys of the scanned rows
	lo, hi []byte
	flags  int
}

// newListing checks the query and chooses the rows to scan.
func newListing(coll uint32, q snippet.ListQuery) (*listing, error) {
	if q.Order == "" {
		q.Order = snippet.ByID
	}
	if q.Limit == 0 {
		q.Limit = snippet.DefaultPage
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
	l := &listing{coll: coll, q: q, cf: cfListing}
	all, owned := byte(0), byte(listOwnerID)
	switch q.Order {
	case snippet.ByCreated, snippet.ByCreatedDesc:
		all, owned = listCreated, listOwnerCreated
	case snippet.ByUpdated, snippet.ByUpdatedDesc:
		all, owned = listUpdated, listOwnerUpdated
	}
	switch {
	case !q.Owner.IsZero():
		l.prefix = snippet.AppendOwner(appendListingPrefix(nil, coll, owned), q.Owner)
	case byID(q.Order):
		l.cf, l.prefix = cfDocs, appendCollectionPrefix(nil, coll)
	default:
		l.prefix = appendListingPrefix(nil, coll, all)
	}
	l.lo, l.hi = l.prefix, prefixEnd(l.prefix)
	if q.Order == snippet.ByUpdated || q.Order == snippet.ByUpdatedDesc {
		if q.UpdatedSince != nil {
			l.lo = appendTime(bytes.Clone(l.prefix), *q.UpdatedSince)
		}
		if q.UpdatedBefore != nil {
			l.hi = appendTime(bytes.Clone(l.prefix), *q.UpdatedBefore)
		}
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
	if l.flags&scanReverse != 0 {
		l.hi = last // not included
	} else {
		l.lo = append(last, 0) // the next possible key
	}
	return l, nil
}

// rare is how many of snippet.MaxScan documents a filter keeps if it's worth asking the index of fields
// for common conditions that rarely hold together.
const rare = snippet.MaxScan / 100

// page reads the page.
func (l *listing) page(ctx context.Context, s session) (*snippet.ListPage, error) {
	if l.q.Filter != nil {
		found, err := s.candidates(ctx, l.coll, l.q.Filter, search.FewFiltered, false)
		if err != nil {
			return nil, fmt.Errorf("storage: list documents: %w", err)
		}
		if found != nil {
			return l.pageOf(s, found)
		}
	}
	page := &snippet.ListPage{}
	var place []byte
	var err error
	read := 0
	for key, value := range s.rows(ctx, l.cf, l.lo, l.hi, l.flags, &err) {
		if read == snippet.MaxScan && l.q.Filter != nil && len(page.Documents) < min(l.q.Limit, rare) {
			found, err := s.candidates(ctx, l.coll, l.q.Filter, search.MaxSelected, true)
			if err != nil {
				return nil, fmt.Errorf("storage: list documents: %w", err)
			}
			if found != nil {
				return l.pageOf(s, found)
			}
		}
		if len(page.Documents) == l.q.Limit || read == snippet.MaxScan { // this row is for the next page
			page.NextCursor = encodeCursor(l.coll, &l.q, place)
			break
		}
		read++
		place = append(place[:0], key[len(l.prefix):]...)
		d, err := l.document(s, key[len(l.prefix):], value)
		if err != nil {
			return nil, err
		}
		if l.keeps(d) {
			page.Documents = append(page.Documents, *d)
		}
	}
	return page, err
}

// pageOf returns the same page as a scan, from the documents that may match the filter.
func (l *listing) pageOf(s session, found candidates) (*snippet.ListPage, error) {
	type placed struct {
		key []byte
		d   *snippet.Document
	}
	var list []placed
	for _, id := range found {
		d, err := readDocument(s, l.coll, id)
		if err != nil {
			return nil, err
		}
		if d == nil {
			return nil, fmt.Errorf("storage: list documents: %q is in the index of fields but does not exist: %w",
				id, ErrCorrupt)
		}
		key := l.keyOf(d)
		inside := bytes.Compare(key, l.lo) >= 0 && (l.hi == nil || bytes.Compare(key, l.hi) < 0)
		if inside && l.keeps(d) {
			list = append(list, placed{key, d})
		}
	}
	slices.SortFunc(list, func(a, b placed) int {
		if l.flags&scanReverse != 0 {
			a, b = b, a
		}
		return bytes.Compare(a.key, b.key)
	})
	page := &snippet.ListPage{}
	for i, p := range list {
		if i == l.q.Limit {
			page.NextCursor = encodeCursor(l.coll, &l.q, list[i-1].key[len(l.prefix):])
			break
		}
		page.Documents = append(page.Documents, *p.d)
	}
	return page, nil
}

// keyOf returns the key of the row that lists a document.
func (l *listing) keyOf(d *snippet.Document) []byte {
	key := bytes.Clone(l.prefix)
	switch {
	case byID(l.q.Order):
		return append(key, d.ID...)
	case l.q.Order == snippet.ByCreated || l.q.Order == snippet.ByCreatedDesc:
		key = appendTime(key, d.CreatedMs)
	default:
		key = appendTime(key, d.UpdatedMs)
	}
	return binary.BigEndian.AppendUint64(key, d.Ordinal)
}

// keeps reports whether the document matches the query.
func (l *listing) keeps(d *snippet.Document) bool {
	return (l.q.Owner.IsZero() || d.Owner == l.q.Owner) &&
		!d.ExpiredAt(l.q.NowMs) &&
		(l.q.UpdatedSince == nil || d.UpdatedMs >= *l.q.UpdatedSince) &&
		(l.q.UpdatedBefore == nil || d.UpdatedMs < *l.q.UpdatedBefore) &&
		l.q.Filter.Matches(d.Metadata)
}

// document returns the document of a scanned row.
func (l *listing) document(s session, place, value []byte) (*snippet.Document, error) {
	if l.cf == cfDocs {
		return decodeDocument(string(place), value)
	}
	id := string(value)
	if byID(l.q.Order) {
		id = string(place)
	}
	d, err := readDocument(s, l.coll, id)
	if err == nil && d == nil {
		err = fmt.Errorf("storage: list documents: %q is listed but does not exist: %w", id, ErrCorrupt)
	}
	return d, err
}
