package storage

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"github.com/snipdb/snipdb/storage/snippet"
)

// Count counts the documents that a listing with the query would return, and groups them by a metadata field unless
// groupBy is empty. It uses the filter index, and returns nil if there is none or it can't decide on many documents:
// the caller then counts the pages of Documents with snippet.Count.Add. A plain count of owners needs no index.
func (v *View) Count(ctx context.Context, coll uint32, q snippet.ListQuery, groupBy string) (*snippet.Count, error) {
	count, err := read(v, func(s session) (*snippet.Count, error) { return s.count(ctx, coll, &q, groupBy) })
	if err != nil {
		return nil, fmt.Errorf("storage: count documents: %w", err)
	}
	return count, nil
}

func (s session) count(ctx context.Context, coll uint32, q *snippet.ListQuery, groupBy string) (*snippet.Count, error) {
	selector := q.Selector()
	t := turn{view: s.v, queue: s.v.db.searchPermits, owners: selector.Owners}
	defer t.release()
	if err := t.acquire(ctx); err != nil {
		return nil, err
	}
	filters := s.v.db.filters // nil if the database is read-only
	if groupBy == "" && choosesWholeOwners(selector) && filters != nil && !filters.Has(coll) {
		count, err := s.countOwned(ctx, coll, selector)
		if count == nil || count.Documents > manyDocuments {
			filters.Snapshot(coll, s.v.position.Index) // starts a load, because the index would be much quicker
		}
		return count, err
	}
	m, err := s.matches(ctx, coll, selector)
	if err != nil {
		return nil, err
	}
	if m == nil || m.Undecided() > fewDocuments {
		return nil, nil
	}
	if err := s.decide(ctx, coll, selector, m); err != nil {
		return nil, err
	}
	count, unknown, err := m.Count(ctx, groupBy, q.Partition, fewDocuments)
	if err != nil {
		return nil, err
	}
	if len(unknown) > fewDocuments {
		return nil, nil
	}
	// The index doesn't have these documents' values of the field, so they are read.
	err = s.eachMatch(ctx, coll, selector, unknown, func(d *snippet.Document) error {
		if !count.TooManyGroups() {
			count.Add(d.Metadata, groupBy)
		}
		return nil
	})
	return count, err
}

// choosesWholeOwners reports whether the selector of a listing has owners, and no other condition than expiry.
func choosesWholeOwners(s *snippet.Selector) bool {
	return len(s.Owners) > 0 && s.Filter == nil && !s.Created.Bounded() && !s.Updated.Bounded()
}

// countOwned counts the unexpired documents of some owners. It reads only the keys of their listings, which lie
// together, whereas their documents are spread among those of all owners. It returns nil if very many have expired.
func (s session) countOwned(ctx context.Context, coll uint32, selector *snippet.Selector) (*snippet.Count, error) {
	expired, err := s.expiredIDs(ctx, coll, selector.NowMs)
	if expired == nil || err != nil {
		return nil, err
	}
	count := &snippet.Count{}
	for i, o := range selector.Owners {
		if slices.Contains(selector.Owners[:i], o) {
			continue
		}
		prefix := snippet.AppendOwner(appendListingPrefix(nil, coll, listOwnerID), o)
		for key := range s.rows(ctx, cfListing, prefix, prefixEnd(prefix), scanKeysOnly, &err) {
			if !expired[string(key[len(prefix):])] {
				count.Documents++
			}
		}
		if err != nil {
			return nil, err
		}
	}
	return count, nil
}

// expiredIDs returns the keys of the stored documents that have expired at a time, where 0 means none. There are
// usually few, because the leader deletes them. It returns nil if there are more than manyDocuments.
func (s session) expiredIDs(ctx context.Context, coll uint32, nowMs int64) (ids map[string]bool, err error) {
	ids = map[string]bool{}
	if nowMs == 0 {
		return ids, nil
	}
	lo := appendListingPrefix(nil, coll, listExpires)
	hi := appendTime(bytes.Clone(lo), nowMs+1)
	for _, id := range s.rows(ctx, cfListing, lo, hi, 0, &err) {
		if len(ids) == manyDocuments {
			return nil, nil
		}
		ids[string(id)] = true
	}
	return ids, err
}
