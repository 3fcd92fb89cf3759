package storage

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/snipdb/snipdb/storage/snippet"
)

// Count counts the documents that a listing with the query would return, and groups them by a metadata field unless
// groupBy is empty. Counting all documents of some owners, or those of the largest owners, needs no filter index. Every
// other count does.
//
// Count returns nil if it has no quick answer, for example because the filter index isn't loaded, or because many
// documents would have to be read despite the index. The caller must then page through Documents, and count with
// snippet.Count.Add.
func (v *View) Count(ctx context.Context, coll uint32, q snippet.ListQuery, groupBy string) (*snippet.Count, error) {
	count, err := read(v, func(s session) (*snippet.Count, error) {
		return retryWithIndex(func() (*snippet.Count, error) { return s.count(ctx, coll, &q, groupBy) })
	})
	if err != nil {
		return nil, fmt.Errorf("storage: count documents: %w", err)
	}
	return count, nil
}

func (s session) count(ctx context.Context, coll uint32, q *snippet.ListQuery, groupBy string) (*snippet.Count, error) {
	selector := q.Selector()
	t := s.v.newTurn(coll, selector.Owners)
	t.keepsPermit = true
	defer t.Release()
	if err := t.Acquire(ctx); err != nil {
		return nil, err
	}
	filters := s.v.db.filters // nil if the database is read-only
	if groupBy == "" && len(selector.Owners) > 0 && hasNoCondition(selector) && filters != nil && !filters.Has(coll) {
		count, err := s.countOwned(ctx, t, selector)
		if count == nil || count.Documents > manyDocuments {
			filters.Snapshot(coll, s.v.position.Index) // starts a load, because the index would be much quicker
		}
		return count, err
	}
	m, err := s.matches(ctx, t, selector)
	if err != nil {
		return nil, err
	}
	ranksOwners := groupBy == snippet.GroupByOwner && q.Largest > 0 && len(selector.Owners) == 0
	if m == nil && ranksOwners && hasNoCondition(selector) {
		return s.countListedOwners(ctx, t, q)
	}
	if m == nil || m.Undecided() > fewDocuments {
		return nil, nil
	}
	if err := s.decide(ctx, coll, selector, m); err != nil {
		return nil, err
	}
	if ranksOwners && m.Len() > fewDocuments { // fewer are quicker to count one by one than all owners are to visit
		largest := &snippet.LargestOwners{Limit: q.Largest}
		err := m.CountOwners(ctx, largest)
		return largest.Count(m.Len(), q.Partition), err
	}
	count, unknown, err := m.Count(ctx, groupBy, q.Partition, fewDocuments)
	if err != nil {
		return nil, err
	}
	if len(unknown) > fewDocuments {
		return nil, nil
	}
	// Read the documents whose value of the groupBy field isn't in the index.
	err = s.eachMatch(ctx, coll, selector, unknown, func(d *snippet.Document) error {
		if !count.TooManyGroups() {
			count.Add(d, groupBy)
		}
		return nil
	})
	return count, err
}

// hasNoCondition reports whether the selector of a listing has no other conditions than owners and expiry.
func hasNoCondition(s *snippet.Selector) bool {
	return s.Filter == nil && !s.Created.Bounded() && !s.Updated.Bounded()
}

// countListedOwners counts all unexpired documents, and those of the largest owners. It reads only keys, and needs no
// memory for each owner, because an owner's rows are adjacent. It returns nil if that takes half of ctx's time, so that
// the caller can still give an inexact count.
func (s session) countListedOwners(ctx context.Context, t *turn, q *snippet.ListQuery) (*snippet.Count, error) {
	coll := t.coll
	expired, err := s.expiredIDs(ctx, coll, q.NowMs)
	if expired == nil || err != nil {
		return nil, err
	}
	scanning := ctx
	if deadline, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		scanning, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
		defer cancel()
	}
	largest := &snippet.LargestOwners{Limit: q.Largest}
	var current snippet.Owner
	owned := 0
	prefix := appendListingPrefix(nil, coll, listOwnerID)
	for key := range s.chargedKeys(scanning, t, cfListing, prefix, &err) {
		owner, id, _ := snippet.CutOwner(key[len(prefix):])
		if owner != current {
			largest.Add(current, owned)
			current = owner
			owned = 0
		}
		if !expired[string(id)] {
			owned++
		}
	}
	largest.Add(current, owned)
	// The total also includes the documents without an owner, which that listing lacks.
	documents := -len(expired)
	if err == nil {
		prefix = appendCollectionPrefix(nil, coll)
		for range s.chargedKeys(scanning, t, cfDocs, prefix, &err) {
			documents++
		}
	}
	if scanning.Err() != nil {
		return nil, ctx.Err()
	}
	return largest.Count(documents, q.Partition), err
}

// countOwned counts the unexpired documents of some owners. It reads only the keys of the owners' listings: an owner's
// listing is contiguous on disk, whereas its documents are scattered among other owners' documents. It returns nil if
// the collection holds more than manyDocuments expired documents.
func (s session) countOwned(ctx context.Context, t *turn, selector *snippet.Selector) (*snippet.Count, error) {
	expired, err := s.expiredIDs(ctx, t.coll, selector.NowMs)
	if expired == nil || err != nil {
		return nil, err
	}
	count := &snippet.Count{}
	for i, o := range selector.Owners {
		if slices.Contains(selector.Owners[:i], o) {
			continue
		}
		prefix := snippet.AppendOwner(appendListingPrefix(nil, t.coll, listOwnerID), o)
		for key := range s.chargedKeys(ctx, t, cfListing, prefix, &err) {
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

// chargedKeys yields the keys with a prefix, as session.rows does, and charges each to a turn.
func (s session) chargedKeys(ctx context.Context, t *turn, cf int, prefix []byte, failed *error) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for key := range s.rows(ctx, cf, prefix, prefixEnd(prefix), scanKeysOnly, failed) {
			*failed = t.charge(ctx, 1)
			if *failed != nil || !yield(key) {
				return
			}
		}
	}
}

// expiredIDs returns the keys of the documents that have expired by nowMs but are still stored. There are usually few,
// because the leader deletes them. If nowMs is 0, no document counts as expired. The result is nil if there are more
// than manyDocuments.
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
