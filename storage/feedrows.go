package storage

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"

	"github.com/snipdb/snipdb/storage/feed"
	"github.com/snipdb/snipdb/storage/snippet"
)

// The change feed is four listings, whose keys end with a snippet.ChangeKey. A document has a row at its last change,
// with its id as the value, and a deletion leaves a tombstone. Each has a second copy under the owner. Tombstones have
// listings of their own, so that a new consumer can skip them, and the oldest can be removed without a search.
//
// A tombstone's value is the time of the deletion (8 bytes, as in keys), the owner (as in keys) and the id.

// FeedLevel is the format level from which changes of documents write the rows of the change feed.
const FeedLevel = 6

const (
	changeKeyBytes = 12
	// maxFeedRows bounds the rows that one call of View.Changes examines, and maxFeedBytes the titles and metadata that
	// it returns.
	maxFeedRows  = 10_000
	maxFeedBytes = 4 << 20
)

// feedListing names a listing of the feed: the kinds of its rows for the whole collection and under an owner.
type feedListing struct{ all, owned byte }

var (
	changeRows    = feedListing{listChanged, listOwnerChanged}
	tombstoneRows = feedListing{listDeleted, listOwnerDeleted}
)

// appendPrefix appends the prefix of an owner's rows, or for the zero owner of the whole collection's.
func (l feedListing) appendPrefix(dst []byte, coll uint32, o snippet.Owner) []byte {
	if o.IsZero() {
		return appendListingPrefix(dst, coll, l.all)
	}
	return snippet.AppendOwner(appendListingPrefix(dst, coll, l.owned), o)
}

func (l feedListing) appendKey(dst []byte, coll uint32, o snippet.Owner, k snippet.ChangeKey) []byte {
	dst = binary.BigEndian.AppendUint64(l.appendPrefix(dst, coll, o), k.Index)
	return binary.BigEndian.AppendUint32(dst, k.Sequence)
}

// after returns the bounds of the rows that follow a change.
func (l feedListing) after(coll uint32, o snippet.Owner, k snippet.ChangeKey) (lo, hi []byte) {
	return append(l.appendKey(nil, coll, o, k), 0), prefixEnd(l.appendPrefix(nil, coll, o))
}

// put writes both copies of a row.
func (l feedListing) put(b *Batch, coll uint32, o snippet.Owner, k snippet.ChangeKey, value string) {
	if k.IsZero() {
		return
	}
	putNew(b, cfListing, l.appendKey(b.key(), coll, snippet.Owner{}, k), value)
	if !o.IsZero() {
		putNew(b, cfListing, l.appendKey(b.key(), coll, o, k), value)
	}
}

// delete deletes what put wrote.
func (l feedListing) delete(b *Batch, coll uint32, o snippet.Owner, k snippet.ChangeKey, value string) {
	if k.IsZero() {
		return
	}
	b.deleteKnown(cfListing, l.appendKey(b.key(), coll, snippet.Owner{}, k), value)
	if !o.IsZero() {
		b.deleteKnown(cfListing, l.appendKey(b.key(), coll, o, k), value)
	}
}

// parseChangeKey parses the end of a row's key.
func parseChangeKey(key []byte) (snippet.ChangeKey, error) {
	if len(key) <= changeKeyBytes {
		return snippet.ChangeKey{}, fmt.Errorf("storage: read the change feed: key %x: %w", key, ErrCorrupt)
	}
	end := key[len(key)-changeKeyBytes:]
	return snippet.ChangeKey{Index: binary.BigEndian.Uint64(end), Sequence: binary.BigEndian.Uint32(end[8:])}, nil
}

// Tombstone records the deletion of a document.
type Tombstone struct {
	Key   snippet.ChangeKey
	Ms    int64 // the time of the deletion, in Unix milliseconds
	Owner snippet.Owner
	ID    string
}

func (t *Tombstone) value() string {
	return string(snippet.AppendOwner(appendTime(nil, t.Ms), t.Owner)) + t.ID
}

func decodeTombstone(key, value []byte) (*Tombstone, error) {
	k, err := parseChangeKey(key)
	if err != nil {
		return nil, err
	}
	owner, id, ok := snippet.CutOwner(value[min(8, len(value)):])
	if !ok {
		return nil, fmt.Errorf("storage: read the change feed: tombstone %x: %w", key, ErrCorrupt)
	}
	return &Tombstone{Key: k, Ms: parseTime(value), Owner: owner, ID: string(id)}, nil
}

// PutTombstone writes a tombstone and counts it in c, which the caller writes.
func (b *Batch) PutTombstone(c *snippet.Collection, t *Tombstone) {
	tombstoneRows.put(b, c.ID, t.Owner, t.Key, t.value())
	c.Tombstones++
}

// RemoveTombstones removes up to limit of a collection's tombstones, from the oldest to the first that is not due. It
// updates c, which the caller writes. more says that the limit has stopped it.
func (b *Batch) RemoveTombstones(
	c *snippet.Collection, limit int, due func(*Tombstone) bool,
) (removed int, more bool, err error) {
	var found []*Tombstone
	lo, hi := remainingTombstones(c)
	err = b.scanMerged(cfListing, lo, hi, func(key, value []byte) (bool, error) {
		t, err := decodeTombstone(key, value)
		if err != nil {
			return false, err
		}
		if !due(t) {
			return false, nil
		}
		if len(found) == limit {
			more = true
			return false, nil
		}
		found = append(found, t)
		return true, nil
	})
	if err != nil {
		return 0, false, err
	}
	// The rows are deleted after the scan, whose callback must not use the batch.
	for _, t := range found {
		tombstoneRows.delete(b, c.ID, t.Owner, t.Key, t.value())
		c.Tombstones--
		c.FeedHorizon = t.Key.Index
	}
	return len(found), more, b.usable()
}

// remainingTombstones returns the bounds of a collection's tombstones. They begin at the horizon, so that a scan
// needn't skip RocksDB's tombstones of the removed ones.
func remainingTombstones(c *snippet.Collection) (lo, hi []byte) {
	return tombstoneRows.after(c.ID, snippet.Owner{}, feed.EndOf(max(c.FeedHorizon, 1)-1))
}

// OldestTombstone returns the oldest tombstone of a collection, or nil.
func (v *View) OldestTombstone(ctx context.Context, c *snippet.Collection) (*Tombstone, error) {
	return read(v, func(s session) (_ *Tombstone, err error) {
		lo, hi := remainingTombstones(c)
		for key, value := range s.rows(ctx, cfListing, lo, hi, 0, &err) {
			return decodeTombstone(key, value)
		}
		return nil, err
	})
}

// CollectionsWithTombstones returns the collections that have tombstones, by name.
func (b *Batch) CollectionsWithTombstones() (list []*snippet.Collection, err error) {
	err = b.scanMerged(cfMeta, []byte{metaCollection}, []byte{metaCollection + 1}, func(key, row []byte) (bool, error) {
		c, err := decodeCollection(string(key[1:]), row)
		if err == nil && c.Tombstones > 0 {
			list = append(list, c)
		}
		return err == nil, err
	})
	return list, err
}

// Changes returns up to limit changes of a collection that follow a position, or only those of an owner if that isn't
// zero. The caller has checked that the position is valid for this view.
func (v *View) Changes(
	ctx context.Context, coll uint32, owner snippet.Owner, from feed.Position, limit int,
) (*feed.Batch, error) {
	return read(v, func(s session) (*feed.Batch, error) {
		r := &feedReader{session: s, coll: coll, owner: owner, limit: limit, out: &feed.Batch{From: from, End: from}}
		if from.Scanning {
			if err := r.scanDocuments(ctx); err != nil || r.out.More {
				return r.out, err
			}
			// The scan is complete, and the batch has room for feed rows.
			r.out.End.Scanning = false
			r.out.End.ScanAfter = ""
		}
		if err := r.readRows(ctx); err != nil || r.out.More {
			return r.out, err
		}
		// The consumer has everything in this view. Moving it to the view's index keeps an idle consumer ahead of the
		// horizon of removed tombstones.
		r.out.End.After = feed.EndOf(v.position.Index)
		return r.out, nil
	})
}

// feedReader is one call of View.Changes.
type feedReader struct {
	session
	coll            uint32
	owner           snippet.Owner
	limit           int
	out             *feed.Batch
	examined, bytes int
}

// full must be called before each row. It reports whether the batch is full, so that the row must wait for the next.
func (r *feedReader) full() bool {
	r.out.More = len(r.out.Changes) == r.limit || r.examined == maxFeedRows || r.bytes >= maxFeedBytes
	r.examined++
	return r.out.More
}

// pass moves the position past a change, and adds the change to the batch if it is wanted.
func (r *feedReader) pass(ctx context.Context, c feed.Change, wanted bool) error {
	r.out.End = r.out.End.Past(&c)
	if !wanted {
		return nil
	}
	r.out.Changes = append(r.out.Changes, c)
	if d := c.Document; d != nil {
		r.bytes += len(d.Title) + len(d.Metadata)
	}
	return snippet.MeterOf(ctx).Charge(ctx, c.Document.MemoryBytes())
}

// scanDocuments adds the documents that have no feed row, by id. A document that changes during the scan gets a row, or
// leaves a tombstone, and the consumer reads those afterwards.
func (r *feedReader) scanDocuments(ctx context.Context) (err error) {
	l, err := newListing(r.coll, snippet.ListQuery{Owner: r.owner})
	if err != nil {
		return err
	}
	for key, value := range r.rows(ctx, l.cf, keyAfter(l.prefix, r.out.From.ScanAfter), l.hi, 0, &err) {
		if r.full() {
			break
		}
		d, err := l.document(r.session, key[len(l.prefix):], value)
		if err != nil {
			return err
		}
		if err := r.pass(ctx, feed.Change{ID: d.ID, Owner: d.Owner, Document: d}, d.Change.IsZero()); err != nil {
			return err
		}
	}
	return err
}

// readRows adds the changes and the tombstones that follow the position, merged in the order of their keys.
func (r *feedReader) readRows(ctx context.Context) error {
	from := r.out.From
	lo, hi := changeRows.after(r.coll, r.owner, from.After)
	changes := r.scan(cfListing, lo, hi, 0)
	defer changes.Close()
	if from.After.Index <= from.Start {
		// The consumer has never seen the documents that were deleted before it began, so it skips their tombstones.
		from.After = feed.EndOf(from.Start)
	}
	lo, hi = tombstoneRows.after(r.coll, r.owner, from.After)
	tombstones := r.scan(cfListing, lo, hi, 0)
	defer tombstones.Close()

	changeKey, id, hasChange := changes.Next()
	tombstoneKey, value, hasTombstone := tombstones.Next()
	for {
		// A failed scan looks like one that has ended, and the other scan must not go on past its rows.
		for _, err := range []error{changes.Failure(), tombstones.Failure(), ctx.Err()} {
			if err != nil {
				return err
			}
		}
		// The end is checked first, because full would report more rows although there are none.
		if !hasChange && !hasTombstone {
			return nil
		}
		if r.full() {
			return nil
		}
		changeIsNext := hasChange
		if hasChange && hasTombstone {
			// The two keys differ in the kind of their listing, and then have the same owner.
			const kindEnd = 5
			changeIsNext = bytes.Compare(changeKey[kindEnd:], tombstoneKey[kindEnd:]) < 0
		}
		var err error
		if changeIsNext {
			err = r.addDocument(ctx, string(id))
			changeKey, id, hasChange = changes.Next()
		} else {
			err = r.addDeletion(ctx, tombstoneKey, value)
			tombstoneKey, value, hasTombstone = tombstones.Next()
		}
		if err != nil {
			return err
		}
	}
}

func (r *feedReader) addDocument(ctx context.Context, id string) error {
	d, err := r.listedDocument(r.coll, id)
	if err == nil {
		err = r.pass(ctx, feed.Change{Key: d.Change, ID: id, Owner: d.Owner, Document: d}, true)
	}
	return err
}

// addDeletion adds a tombstone, unless its owner has created the document again. Checking that here spares every
// creation a read.
func (r *feedReader) addDeletion(ctx context.Context, key, value []byte) error {
	t, err := decodeTombstone(key, value)
	if err != nil {
		return err
	}
	d, err := readDocument(r.session, r.coll, t.ID)
	if err == nil {
		err = r.pass(ctx, feed.Change{Key: t.Key, ID: t.ID, Owner: t.Owner}, d == nil || d.Owner != t.Owner)
	}
	return err
}
