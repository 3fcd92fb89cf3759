package storage

import (
	"errors"

	"github.com/snipdb/snipdb/storage/snippet"
)

// typicalRowBytes is what a document's row or a snippet's meta row counts against the rate limit of a verification, if
// it is read again.
const typicalRowBytes = 100

// usage compares the usage rows with the documents (invariant S9).
func (r *verifier) usage() error {
	for i := range r.list {
		c := &r.list[i]
		lo := appendListingPrefix(nil, c.ID, listUsage)
		var failed error
		for key, value := range r.rows(r.ctx, cfListing, lo, prefixEnd(lo), scanPast, &failed) {
			o, _, _ := snippet.CutOwner(key[len(lo):])
			if err := r.usageRow(c, o, value); errors.Is(err, ErrCorrupt) {
				r.problem("collection %q: the usage of %s %q: %v", c.Name, o.Type, o.ID, err)
			} else if err != nil {
				return err
			}
		}
		if failed != nil {
			return failed
		}
	}
	return nil
}

func (r *verifier) usageRow(c *snippet.Collection, o snippet.Owner, value []byte) error {
	stored, err := decodeUsageRow(value)
	if err != nil {
		return err
	}
	counted := &UsageRow{CountedTo: stored.CountedTo}
	err = r.sumUsage(r.ctx, c, o, counted, func(rows int) error { return r.row(rows * typicalRowBytes) })
	if err != nil {
		return err
	}
	if *counted != *stored || stored.Documents == 0 { // putUsageRow deletes a row without documents
		r.problem("collection %q: %s %q has %d documents with %d bytes, the usage row says %d with %d",
			c.Name, o.Type, o.ID, counted.Documents, counted.Bytes, stored.Documents, stored.Bytes)
	}
	return nil
}
