package storage

import (
	"bytes"
	"context"
	"fmt"

	"github.com/snipdb/snipdb/storage/snippet"
)

// A slot migration finds its data with the full scans in this file. An index by slot would add a cost to every write.

// EachDocument calls fn for the documents of a collection whose ids sort after the given one, until fn returns false.
// fn must not use the view.
func (v *View) EachDocument(
	ctx context.Context, coll uint32, after string, fn func(d *snippet.Document) bool,
) error {
	s, err := v.begin()
	if err != nil {
		return err
	}
	defer s.end()
	prefix := appendCollectionPrefix(nil, coll)
	for key, row := range s.rows(ctx, cfDocs, keyAfter(prefix, after), prefixEnd(prefix), scanPast, &err) {
		d, err := decodeDocument(string(key[len(prefix):]), row)
		if err != nil {
			return err
		}
		if !fn(d) {
			return nil
		}
	}
	return err
}

// EachIDEntry is EachDocument for the id index entries of a collection.
func (v *View) EachIDEntry(
	ctx context.Context, coll uint32, after string, fn func(id string, s *IDEntry) bool,
) error {
	s, err := v.begin()
	if err != nil {
		return err
	}
	defer s.end()
	prefix := appendListingPrefix(nil, coll, listIDEntry)
	for key, row := range s.rows(ctx, cfListing, keyAfter(prefix, after), prefixEnd(prefix), scanPast, &err) {
		id := string(key[len(prefix):])
		entry, err := decodeIDEntry(id, row)
		if err != nil {
			return err
		}
		if !fn(id, entry) {
			return nil
		}
	}
	return err
}

// keyAfter returns the smallest key that sorts after prefix+id. For an empty id it returns the prefix.
func keyAfter(prefix []byte, id string) []byte {
	if id == "" {
		return prefix
	}
	return append(append(prefix[:len(prefix):len(prefix)], id...), 0)
}

// EachIdempotency calls fn for the idempotency rows in the order in which they expire, until fn returns false. It
// starts after cursor, which is nil or a value that an earlier scan passed to fn. index is the log index of the entry
// that stored the row.
func (v *View) EachIdempotency(
	ctx context.Context, cursor []byte, fn func(cursor []byte, keyHash [32]byte, expiresMs int64, index uint64) bool,
) error {
	s, err := v.begin()
	if err != nil {
		return err
	}
	defer s.end()
	lo := append([]byte{idemQueue}, cursor...)
	if len(cursor) > 0 {
		lo = append(lo, 0)
	}
	for key, value := range s.rows(ctx, cfIdempotency, lo, []byte{idemQueue + 1}, scanPast, &err) {
		if len(key) != 1+idemHeader || len(value) != queueValue {
			return fmt.Errorf("storage: read idempotency queue: key %x: %w", key, ErrCorrupt)
		}
		expires, index, _ := parseQueueKey(key)
		if !fn(bytes.Clone(key[1:]), [32]byte(value), expires, index) {
			return nil
		}
	}
	return err
}

// Idempotency returns the row of a key, or nil.
func (v *View) Idempotency(keyHash [32]byte) ([]byte, error) {
	return read(v, func(s session) ([]byte, error) { return readIdempotency(s, keyHash) })
}
