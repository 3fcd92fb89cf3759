package storage

import (
	"encoding/binary"

	"github.com/snipdb/snipdb/storage/snippet"
)

// verifiedFeed is what a full scan has found of one collection's change feed. The documents, the feed rows and their
// copies under the owners are each sorted differently, so the scan compares order-independent sums.
type verifiedFeed struct {
	// expected is the sum of the rows that the documents and the tombstones imply, and found that of the actual ones.
	expected, found snippet.Sum
	withoutRows     uint64 // documents
	tombstones      uint64
}

// expect adds a row to the expected ones.
func (r *verifier) expect(l feedListing, coll uint32, o snippet.Owner, k snippet.ChangeKey, value string) {
	f := &r.collection(coll).feed
	f.expected = f.expected.Add(rowSum(&r.hasher, cfListing, l.appendKey(r.key(), coll, o, k), value))
}

// feedDocument notes the feed rows that a document must have.
func (r *verifier) feedDocument(coll uint32, d *snippet.Document) {
	if d.Change.IsZero() {
		r.collection(coll).feed.withoutRows++
		return
	}
	r.expect(changeRows, coll, snippet.Owner{}, d.Change, d.ID)
	if !d.Owner.IsZero() {
		r.expect(changeRows, coll, d.Owner, d.Change, d.ID)
	}
}

// feedRow notes a row of the listing family, if it belongs to the feed. sum is the row's.
func (r *verifier) feedRow(key, value []byte, sum snippet.Sum) {
	if len(key) <= 4 {
		return
	}
	coll := binary.BigEndian.Uint32(key)
	f := &r.collection(coll).feed
	switch key[4] {
	case listChanged, listOwnerChanged, listOwnerDeleted:
		f.found = f.found.Add(sum)
	case listDeleted:
		// Nothing else implies this row, so it is only counted. It implies its own copy under the owner.
		f.tombstones++
		if t, err := decodeTombstone(key, value); err != nil {
			r.problem("collection %d: %v", coll, err)
		} else if !t.Owner.IsZero() {
			r.expect(tombstoneRows, coll, t.Owner, t.Key, string(value))
		}
	}
}

// compareFeeds reports the collections whose feed doesn't match their documents.
func (r *verifier) compareFeeds() {
	for i := range r.list {
		c := &r.list[i]
		f := &r.collection(c.ID).feed
		// Only a collection that is older than the feed may have documents without feed rows.
		lacksRows := c.FeedSinceCreation && f.withoutRows > 0
		if f.expected != f.found || lacksRows {
			r.problem("collection %q: the rows of the change feed don't match the documents and tombstones", c.Name)
		}
		if f.tombstones != c.Tombstones {
			r.problem("collection %q: it has %d tombstones, its counter says %d", c.Name, f.tombstones, c.Tombstones)
		}
	}
}
