package storage

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"

	"github.com/snipdb/snipdb/storage/snippet"
)

// A usage row stores the result of counting an owner's documents, so that a write can be checked against a quota with
// one read. The rows are optional: usage can always be computed from the documents, which is how it is read for an
// owner without a row. The state machine decides which owners get one.
//
// Invariant S9: a usage row equals the sum over the documents that it covers. It covers all documents of its owner or,
// while a large owner is being counted, those with ids up to UsageRow.CountedTo. There is no row without a document.

// UsageRow is the stored usage of one owner.
type UsageRow struct {
	Documents, Bytes uint64
	// CountedTo is the id of the last document that the row covers. It is empty if the row covers all.
	CountedTo string
}

// usageRowBytes is the length of a row without CountedTo, which follows the two big-endian numbers.
const usageRowBytes = 16

// usagePageRows bounds the work for one page of View.Usage: after so many documents and snippets, the page ends with
// the current owner.
const usagePageRows = 200_000

func (r *UsageRow) covers(id string) bool { return r.CountedTo == "" || id <= r.CountedTo }

// complete reports whether the row exists and covers all documents of its owner.
func (r *UsageRow) complete() bool { return r != nil && r.CountedTo == "" }

// UsedBytes returns how many bytes a snippet adds to snippet.Usage. dimension is the collection's dimension. The
// collection must have only one generation of vectors.
func (m *SnippetMeta) UsedBytes(dimension int) int {
	return m.ContentLength + m.ClientVectorBytes(dimension)
}

// ClientVectorBytes returns the size of the snippet's vector if a client has supplied it, else 0.
func (m *SnippetMeta) ClientVectorBytes(dimension int) int {
	if !m.Embedded || m.ByEmbedder {
		return 0
	}
	return 4 * dimension
}

func appendUsageKey(dst []byte, coll uint32, o snippet.Owner) []byte {
	return snippet.AppendOwner(appendListingPrefix(dst, coll, listUsage), o)
}

func decodeUsageRow(row []byte) (*UsageRow, error) {
	if len(row) < usageRowBytes {
		return nil, fmt.Errorf("storage: read usage row: %d bytes: %w", len(row), ErrCorrupt)
	}
	return &UsageRow{
		Documents: binary.BigEndian.Uint64(row),
		Bytes:     binary.BigEndian.Uint64(row[8:]),
		CountedTo: string(row[usageRowBytes:]),
	}, nil
}

// readUsageRow returns the usage row of an owner, or nil.
func readUsageRow(r reader, coll uint32, o snippet.Owner) (*UsageRow, error) {
	row, err := r.get(cfListing, appendUsageKey(r.key(), coll, o))
	if err != nil || row == nil {
		return nil, err
	}
	return decodeUsageRow(row)
}

func (b *Batch) putUsageRow(coll uint32, o snippet.Owner, r *UsageRow) {
	if r.Documents == 0 {
		b.delete(cfListing, appendUsageKey(b.key(), coll, o))
		return
	}
	b.rowBuf = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b.rowBuf[:0], r.Documents), r.Bytes)
	b.rowBuf = append(b.rowBuf, r.CountedTo...)
	b.put(cfListing, appendUsageKey(b.key(), coll, o), b.rowBuf)
}

// UsageRow returns the usage row of an owner, or nil.
func (b *Batch) UsageRow(coll uint32, o snippet.Owner) (*UsageRow, error) {
	return readUsageRow(b, coll, o)
}

// AddUsage adds the change of a document to its owner's usage row, if there is a row that covers the document.
// documents is 1 for a new document, -1 for a deleted one, and otherwise 0.
func (b *Batch) AddUsage(coll uint32, d *snippet.Document, documents, bytes int) error {
	r, err := readUsageRow(b, coll, d.Owner)
	if err != nil || r == nil || !r.covers(d.ID) {
		return err
	}
	// A negative change wraps around, which subtracts it.
	r.Documents += uint64(documents)
	r.Bytes += uint64(bytes)
	if documents < 0 && d.ID == r.CountedTo {
		r = &UsageRow{} // no row may keep the id of a deleted document, so the count starts over
	}
	b.putUsageRow(coll, d.Owner, r)
	return b.usable()
}

// DocumentBytes returns how much a stored document counts in snippet.Usage.
func (b *Batch) DocumentBytes(c *snippet.Collection, d *snippet.Document) (int, error) {
	bytes := d.HeaderBytes()
	for i := range d.SnippetCount {
		m, err := readSnippetMeta(b, c.ID, d, i)
		if err != nil {
			return 0, err
		}
		if m == nil {
			return 0, missingSnippet(d, i)
		}
		bytes += m.ContentLength + m.ChargedVectorBytes(c)
	}
	return bytes, nil
}

// CountUsage creates an owner's usage row, or extends one that doesn't cover all documents yet. It stops after the
// document with which it has read maxRows documents and snippets; maxRows must be positive. It returns the new row and
// how many it has read.
func (b *Batch) CountUsage(c *snippet.Collection, o snippet.Owner, maxRows int) (r *UsageRow, rows int, err error) {
	r, err = readUsageRow(b, c.ID, o)
	if err != nil {
		return nil, 0, err
	}
	if r.complete() {
		return r, 0, nil
	}
	r = cmp.Or(r, &UsageRow{})
	prefix := appendOwnerIDKey(nil, c.ID, o, "")
	lo := append(appendOwnerIDKey(nil, c.ID, o, r.CountedTo), 0) // the next possible key
	// List one more document than can be counted, to tell whether the count is complete.
	var ids []string
	err = b.scanMerged(cfListing, lo, prefixEnd(prefix), func(key, _ []byte) (bool, error) {
		ids = append(ids, string(key[len(prefix):]))
		return len(ids) <= maxRows, nil
	})
	if err != nil {
		return nil, 0, err
	}
	for ; len(ids) > 0 && rows < maxRows; ids = ids[1:] {
		d, err := readListedDocument(b, c.ID, ids[0])
		if err != nil {
			return nil, 0, err
		}
		bytes, err := b.DocumentBytes(c, d)
		if err != nil {
			return nil, 0, err
		}
		r.Documents++
		r.Bytes += uint64(bytes)
		r.CountedTo = d.ID
		rows += 1 + d.SnippetCount
	}
	if len(ids) == 0 {
		r.CountedTo = ""
	}
	b.putUsageRow(c.ID, o, r)
	return r, rows, b.usable()
}

// readListedDocument reads a document that is in its owner's listing, and so must exist.
func readListedDocument(r reader, coll uint32, id string) (*snippet.Document, error) {
	d, err := readDocument(r, coll, id)
	if err == nil && d == nil {
		err = fmt.Errorf("storage: document %q is listed but does not exist: %w", id, ErrCorrupt)
	}
	return d, err
}

// Usage returns a page of the usage of a collection's owners. An owner with a complete usage row costs one read. For
// any other owner it reads all documents, without their texts.
func (v *View) Usage(ctx context.Context, c *snippet.Collection, q snippet.UsageQuery) (*snippet.UsagePage, error) {
	return read(v, func(s session) (*snippet.UsagePage, error) {
		prefix := appendListingPrefix(nil, c.ID, listOwnerID)
		lo, hi := prefix, prefixEnd(prefix)
		if !q.Owner.IsZero() {
			lo = appendOwnerIDKey(nil, c.ID, q.Owner, "")
			hi = prefixEnd(lo)
		}
		// Begin after all rows of the previous page's last owner. The zero owner sorts before all others.
		if next := prefixEnd(appendOwnerIDKey(nil, c.ID, q.After, "")); string(next) > string(lo) {
			lo = next
		}
		page := &snippet.UsagePage{}
		rows := 0 // read for this page
		t := v.newTurn(c.ID, nil)
		defer t.Release()
		addRows := func(n int) error {
			rows += n
			return t.charge(ctx, n)
		}
		// This is a skip scan: each round seeks to the next owner, and then past all of that owner's documents.
		for string(lo) < string(hi) {
			o, err := s.firstOwner(ctx, lo, hi, len(prefix))
			if err != nil || o.IsZero() {
				return page, err
			}
			if len(page.Owners) == q.Limit || rows >= usagePageRows {
				page.More = true
				break
			}
			if err := t.charge(ctx, 1); err != nil {
				return nil, err
			}
			r, err := readUsageRow(s, c.ID, o)
			if err != nil {
				return nil, err
			}
			if !r.complete() {
				r = &UsageRow{}
				if err := s.sumUsage(ctx, c, o, r, addRows); err != nil {
					return nil, err
				}
			}
			page.Owners = append(page.Owners, snippet.Usage{Owner: o, Documents: r.Documents, Bytes: r.Bytes})
			lo = prefixEnd(appendOwnerIDKey(nil, c.ID, o, ""))
		}
		return page, nil
	})
}

// firstOwner returns the owner of the first key in a range of the listing by owner and id, or the zero owner. In the
// keys, the owner follows skip bytes.
func (s session) firstOwner(ctx context.Context, lo, hi []byte, skip int) (o snippet.Owner, err error) {
	for key := range s.rows(ctx, cfListing, lo, hi, scanKeysOnly, &err) {
		o, _, _ = snippet.CutOwner(key[skip:])
		break
	}
	return o, err
}

// sumUsage adds the documents of an owner that r covers to r. After each document, it calls progress with the number of
// rows that it has read for it.
func (s session) sumUsage(
	ctx context.Context, c *snippet.Collection, o snippet.Owner, r *UsageRow, progress func(rows int) error,
) (failed error) {
	lo := appendOwnerIDKey(nil, c.ID, o, "")
	for key := range s.rows(ctx, cfListing, lo, prefixEnd(lo), scanKeysOnly, &failed) {
		id := string(key[len(lo):])
		if !r.covers(id) {
			break
		}
		d, err := readListedDocument(s, c.ID, id)
		if err != nil {
			return err
		}
		metas, err := s.snippetMetas(ctx, c.ID, d, 0, d.SnippetCount)
		if err != nil {
			return err
		}
		r.Documents++
		r.Bytes += uint64(d.HeaderBytes())
		for _, m := range metas {
			r.Bytes += uint64(m.ContentLength + m.ChargedVectorBytes(c))
		}
		if err := progress(1 + len(metas)); err != nil {
			return err
		}
	}
	return failed
}
