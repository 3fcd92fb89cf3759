package storage

import (
	"bytes"
	"context"
	"fmt"
	"iter"

	"github.com/snipdb/snipdb/storage/snippet"
)

// The listing by the last change has two versions: by Document.UpdatedMs and by Document.SavedMs. These differ only for
// backdated documents. So listUpdated has the other documents, and serves both versions, while a backdated document has
// a row in listBackdated and one in listSaved. A scan merges listUpdated with one of the two, and skips no row.

// timeRows is a document's place in the listing of all documents and in that of its owner.
type timeRows struct {
	all, owned byte
	ms         int64
}

// updateRows returns a document's rows in the listings by the last change. The second is zero unless it is backdated.
func updateRows(d *snippet.Document) [2]timeRows {
	if !d.Backdated {
		return [2]timeRows{{listUpdated, listOwnerUpdated, d.UpdatedMs}}
	}
	return [2]timeRows{{listBackdated, listOwnerBackdated, d.UpdatedMs}, {listSaved, listOwnerSaved, d.SavedMs()}}
}

// moveUpdateRows replaces the rows of before with those of d. Either may be nil.
func (b *Batch) moveUpdateRows(coll uint32, d, before *snippet.Document) {
	var old, current [2]timeRows
	if before != nil {
		old = updateRows(before)
	}
	if d != nil {
		current = updateRows(d)
	}
	for i, rows := range current {
		if rows == old[i] {
			continue
		}
		if old[i] != (timeRows{}) {
			b.deleteTime(coll, before, old[i].all, old[i].owned, old[i].ms)
		}
		if rows != (timeRows{}) {
			b.putTime(coll, d, rows.all, rows.owned, rows.ms)
		}
	}
}

// backdatedKind returns the listing that has the documents which one by the last change lacks. For any other listing,
// it returns 0.
func backdatedKind(kind byte, bySaved bool) byte {
	switch {
	case kind == listUpdated && bySaved:
		return listSaved
	case kind == listUpdated:
		return listBackdated
	case kind == listOwnerUpdated && bySaved:
		return listOwnerSaved
	case kind == listOwnerUpdated:
		return listOwnerBackdated
	}
	return 0
}

// kindOffset is the position of the kind in a key of the listing family: it follows the collection's id.
const kindOffset = 4

// listingRows is rows for a range within one listing. In a listing by the last change, it merges the backdated
// documents in, with keys as if they were in that listing.
func (s session) listingRows(
	ctx context.Context, lo, hi []byte, flags int, bySaved bool, failed *error,
) iter.Seq2[[]byte, []byte] {
	kind := lo[kindOffset]
	other := backdatedKind(kind, bySaved)
	if other == 0 || bytes.Compare(lo, hi) >= 0 { // the start of an empty range may be in the next listing
		return s.rows(ctx, cfListing, lo, hi, flags, failed)
	}
	inOther := func(bound []byte) []byte {
		bound = bytes.Clone(bound)
		bound[kindOffset] += other - kind // the end of a whole listing has the next kind
		return bound
	}
	direction := 1
	if flags&scanReverse != 0 {
		direction = -1
	}
	return func(yield func(key, value []byte) bool) {
		backdated := s.scan(cfListing, inOther(lo), inOther(hi), flags)
		defer backdated.close()
		otherKey, otherValue, more := backdated.next()
		var renamed []byte
		// catchUp yields the backdated rows that come before a key, or all if that is nil. It reports whether to go on.
		catchUp := func(key []byte) bool {
			for ; more; otherKey, otherValue, more = backdated.next() {
				renamed = append(renamed[:0], otherKey...)
				renamed[kindOffset] = kind
				if key != nil && direction*bytes.Compare(renamed, key) > 0 {
					return true
				}
				if err := ctx.Err(); err != nil {
					*failed = fmt.Errorf("storage: scan %s: %w", familyName(cfListing), err)
					return false
				}
				if !yield(renamed, otherValue) {
					return false
				}
			}
			*failed = scanError(cfListing, backdated)
			return *failed == nil
		}
		for key, value := range s.rows(ctx, cfListing, lo, hi, flags, failed) {
			if !catchUp(key) || !yield(key, value) {
				return
			}
		}
		if *failed == nil {
			catchUp(nil)
		}
	}
}
