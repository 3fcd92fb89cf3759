package storage

import (
	"bytes"
	"context"
	"fmt"
	"iter"

	"github.com/snipdb/snipdb/storage/internal/rocks"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Documents can be listed by their last change in two ways: by Document.UpdatedMs or by Document.SavedMs. For most
// documents the two times are equal, so one row in listUpdated serves both orders. A backdated document instead has one
// row in listBackdated (by UpdatedMs) and one in listSaved (by SavedMs). A scan merges listUpdated with whichever of
// these two matches its order, so it never reads a row that it has to discard.

// timeRows identifies a document's two rows for one time: in the listing of all documents, and in its owner's listing.
// all and owned are the kinds of these listings.
type timeRows struct {
	all, owned byte
	ms         int64
}

// updateRows returns a document's rows in the listings by last change. The second element is zero unless the document
// is backdated.
func updateRows(d *snippet.Document) [2]timeRows {
	if !d.Backdated {
		return [2]timeRows{{listUpdated, listOwnerUpdated, d.UpdatedMs}}
	}
	return [2]timeRows{{listBackdated, listOwnerBackdated, d.UpdatedMs}, {listSaved, listOwnerSaved, d.SavedMs()}}
}

// moveUpdateRows updates the listings by last change for a changed document. before is its old version, and d its new
// one. before is nil for a new document, and d is nil for a deleted one.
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

// backdatedKind returns the listing of backdated documents that a scan must merge into listUpdated or listOwnerUpdated.
// For any other kind, it returns 0.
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

// listingRows is like session.rows, for a range within one listing. If the listing is by last change, it merges in the
// rows of backdated documents, and rewrites their keys to look like keys of the scanned listing.
func (s session) listingRows(
	ctx context.Context, lo, hi []byte, flags int, bySaved bool, failed *error,
) iter.Seq2[[]byte, []byte] {
	kind := lo[kindOffset]
	other := backdatedKind(kind, bySaved)
	// An empty range isn't merged, because its lo may lie in the following listing, and kind would then be wrong.
	if other == 0 || bytes.Compare(lo, hi) >= 0 {
		return s.rows(ctx, cfListing, lo, hi, flags, failed)
	}
	inOther := func(bound []byte) []byte {
		bound = bytes.Clone(bound)
		// Add the difference instead of assigning, because the upper bound of a whole listing has kind+1 here.
		bound[kindOffset] += other - kind
		return bound
	}
	direction := 1
	if flags&scanReverse != 0 {
		direction = -1
	}
	return func(yield func(key, value []byte) bool) {
		backdated := s.scan(cfListing, inOther(lo), inOther(hi), flags)
		defer backdated.Close()
		otherKey, otherValue, more := backdated.Next()
		var renamed []byte
		// catchUp yields the backdated rows that come before key, or all remaining ones if key is nil. It reports
		// whether the scan should continue.
		catchUp := func(key []byte) bool {
			for ; more; otherKey, otherValue, more = backdated.Next() {
				renamed = append(renamed[:0], otherKey...)
				renamed[kindOffset] = kind
				if key != nil && direction*bytes.Compare(renamed, key) > 0 {
					return true
				}
				if err := ctx.Err(); err != nil {
					*failed = fmt.Errorf("storage: scan %s: %w", rocks.FamilyName(cfListing), err)
					return false
				}
				if !yield(renamed, otherValue) {
					return false
				}
			}
			*failed = backdated.Failure()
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
