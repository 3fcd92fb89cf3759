package storage

import (
	"bytes"
	"context"
	"maps"
	"slices"

	"github.com/snipdb/snipdb/storage/search"
	"github.com/snipdb/snipdb/storage/search/filterindex"
	"github.com/snipdb/snipdb/storage/snippet"
)

// How a view finds the documents that a selector chooses. It asks the collection's filter index in memory. While there
// is none, because it is still being loaded or doesn't fit, the view reads documents: the few candidates that a stored
// index names if there is such an index, and otherwise all documents of the owners or of the collection.

const (
	// fewDocuments is the number of documents that are quick to read by id: some milliseconds.
	fewDocuments = 1_000
	// manyDocuments is the number of documents above which a scan is assumed to be quicker than reads by id.
	manyDocuments = 20_000
	// Once the files of the documents' column family reach largeDocumentBytes, loading a filter index may take seconds.
	// A query whose owners have at most tinyOwnerDocuments documents doesn't start such a load, because reading those
	// documents costs next to nothing.
	largeDocumentBytes = 8 * mib
	tinyOwnerDocuments = 64
)

// matches evaluates a selector with the filter index of t's collection. It returns nil if there is none for this view.
func (s session) matches(ctx context.Context, t *turn, selector *snippet.Selector) (*filterindex.Matches, error) {
	if t.filters == nil { // the database is read-only
		return nil, nil
	}
	if worth, err := s.worthAnIndex(ctx, t.coll, selector.Owners); !worth || err != nil {
		return nil, err
	}
	index := t.filters.Snapshot(t.coll, s.v.position.Index)
	t.missedIndex = index == nil
	if index == nil {
		return nil, nil
	}
	if selector.BySaved {
		index = index.BySaved()
	}
	return index.Select(ctx, selector)
}

// worthAnIndex reports whether a query for the given owners should ask for the filter index. Asking starts to load the
// index if it isn't in memory.
func (s session) worthAnIndex(ctx context.Context, coll uint32, owners []snippet.Owner) (bool, error) {
	db := s.v.db
	if len(owners) == 0 || len(owners) > tinyOwnerDocuments || db.filters.Has(coll) {
		return true, nil
	}
	if db.rocks.FileBytes(cfDocs) < db.largeDocumentBytes {
		return true, nil
	}
	ids, err := s.ownedIDs(ctx, coll, owners, tinyOwnerDocuments)
	return ids == nil, err
}

// decide reads the documents on which the filter index is undecided.
func (s session) decide(ctx context.Context, coll uint32, selector *snippet.Selector, m *filterindex.Matches) error {
	return m.Decide(func(id string) (bool, error) {
		d, err := s.listedDocument(coll, id)
		if err != nil {
			return false, err
		}
		return selector.Matches(ctx, d)
	})
}

// selectSnippets implements search.View.Select.
func (s session) selectSnippets(
	ctx context.Context, t *turn, selector *snippet.Selector, exhaustive bool,
) (*search.Selection, error) {
	m, err := s.matches(ctx, t, selector)
	if err != nil {
		return nil, err
	}
	if m == nil {
		return s.selectByReading(ctx, t, selector, exhaustive)
	}
	defer m.Close()
	if m.Undecided() > fewDocuments && !exhaustive { // each undecided document would have to be read
		return nil, nil
	}
	if err := s.decide(ctx, t.coll, selector, m); err != nil {
		return nil, err
	}
	sorted, set := m.Snippets()
	return &search.Selection{Documents: m.Len(), Sorted: sorted, Set: set}, nil
}

// selectByReading is selectSnippets without the filter index.
func (s session) selectByReading(
	ctx context.Context, t *turn, selector *snippet.Selector, exhaustive bool,
) (*search.Selection, error) {
	most := fewDocuments
	if exhaustive {
		most = manyDocuments
	}
	ids, err := s.candidateIDs(ctx, t.coll, selector, most)
	if err != nil {
		return nil, err
	}
	if ids == nil || len(ids) > fewDocuments {
		// Even if the search goes on with post-filtering, it does so only because the filter index is missing.
		if err := t.yield(ctx); err != nil {
			return nil, err
		}
	}
	if ids == nil {
		// No stored index narrows the documents down, so all those of the collection or of the owners must be read.
		if !exhaustive {
			return nil, nil
		}
		if len(selector.Owners) == 0 {
			return s.selectByScan(ctx, t, selector)
		}
		if ids, err = s.ownedIDs(ctx, t.coll, selector.Owners, -1); err != nil {
			return nil, err
		}
	}
	found := &search.Selection{}
	for some := range slices.Chunk(ids, rowsPerTurn) {
		if err := t.charge(ctx, len(some)); err != nil {
			return nil, err
		}
		err := s.eachMatch(ctx, t.coll, selector, some, func(d *snippet.Document) (err error) {
			found.Documents++
			found.Sorted, err = s.appendSnippetNumbers(ctx, found.Sorted, t.coll, d, 0, d.SnippetCount)
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	slices.Sort(found.Sorted)
	return found, nil
}

// selectByScan reads all documents of a collection, and then all snippet numbers.
func (s session) selectByScan(
	ctx context.Context, t *turn, selector *snippet.Selector,
) (_ *search.Selection, err error) {
	t.beginFullScan()
	var ordinals []uint64
	for d := range (filterView{s}).Documents(ctx, t.coll, &err) {
		if err := t.charge(ctx, 1); err != nil {
			return nil, err
		}
		ok, err := selector.Matches(ctx, d)
		if err != nil {
			return nil, err
		}
		if ok {
			ordinals = append(ordinals, d.Ordinal)
		}
	}
	if err != nil {
		return nil, err
	}
	found := &search.Selection{Documents: len(ordinals)}
	if len(ordinals) == 0 {
		return found, nil
	}
	slices.Sort(ordinals)
	for ordinal, numbers := range (filterView{s}).SnippetNumbers(ctx, t.coll, &err) {
		if err := t.charge(ctx, 1); err != nil {
			return nil, err
		}
		if _, ok := slices.BinarySearch(ordinals, ordinal); ok {
			found.Sorted = append(found.Sorted, numbers...)
		}
	}
	if err != nil {
		return nil, err
	}
	slices.Sort(found.Sorted)
	return found, nil
}

// candidateIDs returns the sorted keys of all documents that a selector may choose, from a stored index. It returns nil
// if no index narrows them down to most, plus one for each id of the selector. Among owners it returns no more
// documents than these have, although some may be other owners'.
func (s session) candidateIDs(
	ctx context.Context, coll uint32, selector *snippet.Selector, most int,
) (ids []string, err error) {
	if len(selector.IDs) > 0 {
		if ids, err = s.keysOfIDs(ctx, coll, selector.IDs, len(selector.IDs)+most); ids != nil || err != nil {
			return ids, err
		}
	}
	if len(selector.Owners) == 0 {
		return s.indexedIDs(ctx, coll, selector, most)
	}
	// The other indexes have the documents of all owners, so small owners don't use them.
	if ids, err = s.ownedIDs(ctx, coll, selector.Owners, min(most, fewDocuments)); ids != nil || err != nil {
		return ids, err
	}
	ids, err = s.indexedIDs(ctx, coll, selector, most)
	if err != nil {
		return nil, err
	}
	if ids != nil {
		most = len(ids)
	}
	if most <= fewDocuments { // the owners have more
		return ids, nil
	}
	if owned, err := s.ownedIDs(ctx, coll, selector.Owners, most); owned != nil || err != nil {
		return owned, err
	}
	return ids, nil
}

// indexedIDs is candidateIDs for the selector's filter and periods.
func (s session) indexedIDs(
	ctx context.Context, coll uint32, selector *snippet.Selector, most int,
) (_ []string, err error) {
	// Try the stored indexes in turn, until one has few enough documents. The caller checks the other conditions.
	var found candidates
	if selector.Filter != nil {
		found, err = s.fieldCandidates(ctx, coll, selector.Filter, most)
	}
	if err == nil && found == nil && selector.Updated.Bounded() {
		lo, hi := periodKeys(appendListingPrefix(nil, coll, listUpdated), selector.Updated)
		found, err = s.listed(ctx, lo, hi, selector.BySaved, most)
	}
	if err == nil && found == nil && selector.Created.Bounded() {
		found, err = s.inPeriod(ctx, appendListingPrefix(nil, coll, listCreated), selector.Created, most)
	}
	if err == nil && found == nil && selector.Written.Bounded() {
		found, err = s.writtenIn(ctx, coll, selector.Written, most)
	}
	return found.ids(), err
}

// keysOfIDs returns the sorted keys of the documents that have one of some sorted ids, or nil if there are more than
// most. With ids per owner, any number of documents may have the same id.
func (s session) keysOfIDs(ctx context.Context, coll uint32, ids []string, most int) (_ []string, err error) {
	keys := []string{} // not nil, which would mean too many
	prefix := appendCollectionPrefix(nil, coll)
	for _, id := range slices.Compact(slices.Clone(ids)) {
		lo, hi := idRange(prefix, id)
		for key := range s.rows(ctx, cfDocs, lo, hi, scanKeysOnly, &err) {
			if len(keys) == most {
				return nil, nil
			}
			keys = append(keys, string(key[len(prefix):]))
		}
		if err != nil {
			return nil, err
		}
	}
	return keys, nil
}

// inPeriod returns the documents of a listing by time that are in a period, or nil if there are more than most.
func (s session) inPeriod(ctx context.Context, prefix []byte, p snippet.Period, most int) (candidates, error) {
	lo, hi := periodKeys(prefix, p)
	return s.listed(ctx, lo, hi, false, most)
}

// writtenIn returns the documents that were created or renewed in a period, or nil if there are more than most.
func (s session) writtenIn(ctx context.Context, coll uint32, p snippet.Period, most int) (candidates, error) {
	created, err := s.inPeriod(ctx, appendListingPrefix(nil, coll, listCreated), p, most)
	if err != nil || created == nil {
		return nil, err
	}
	renewed, err := s.inPeriod(ctx, appendListingPrefix(nil, coll, listRenewed), p, most-len(created))
	if err != nil || renewed == nil {
		return nil, err
	}
	maps.Copy(created, renewed)
	return created, nil
}

// periodKeys returns the range of keys that a period has in the listing by time with this prefix.
func periodKeys(prefix []byte, p snippet.Period) (lo, hi []byte) {
	lo, hi = prefix, prefixEnd(prefix)
	if p.Since != nil {
		lo = appendTime(bytes.Clone(prefix), *p.Since)
	}
	if p.Before != nil {
		hi = appendTime(bytes.Clone(prefix), *p.Before)
	}
	return lo, hi
}

// ownedIDs returns the sorted ids of the documents of some owners, or nil if there are more than most, which is
// negative for no limit.
func (s session) ownedIDs(ctx context.Context, coll uint32, owners []snippet.Owner, most int) (_ []string, err error) {
	ids := []string{}
	for i, o := range owners {
		if slices.Contains(owners[:i], o) {
			continue
		}
		prefix := snippet.AppendOwner(appendListingPrefix(nil, coll, listOwnerID), o)
		for key := range s.rows(ctx, cfListing, prefix, prefixEnd(prefix), scanKeysOnly, &err) {
			if len(ids) == most {
				return nil, nil
			}
			ids = append(ids, string(key[len(prefix):]))
		}
		if err != nil {
			return nil, err
		}
	}
	slices.Sort(ids)
	return ids, nil
}

// eachMatch calls fn for each of some documents that exists and that a selector chooses.
func (s session) eachMatch(
	ctx context.Context, coll uint32, selector *snippet.Selector, ids []string, fn func(*snippet.Document) error,
) error {
	for _, id := range ids {
		d, err := readDocument(s, coll, id)
		if err != nil {
			return err
		}
		if d == nil {
			continue
		}
		ok, err := selector.Matches(ctx, d)
		if err != nil {
			return err
		}
		if !ok {
			continue
		}
		if err := fn(d); err != nil {
			return err
		}
	}
	return nil
}

// appendSnippetNumbers appends the numbers of a document's snippets with indexes in [from, to).
func (s session) appendSnippetNumbers(
	ctx context.Context, numbers []uint64, coll uint32, d *snippet.Document, from, to int,
) ([]uint64, error) {
	metas, err := s.snippetMetas(ctx, coll, d, from, to)
	for _, m := range metas {
		numbers = append(numbers, m.Number)
	}
	return numbers, err
}
