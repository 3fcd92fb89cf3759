package storage

import (
	"bytes"
	"context"
	"fmt"

	"github.com/snipdb/snipdb/storage/snippet"
)

// What moves between shards is found by reading everything: an index of it would cost every write something.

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
	for key, row := range s.rows(ctx, cfDocs, behind(prefix, after), prefixEnd(prefix), scanPast, &err) {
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

// EachIDEntry is EachDocument for the signposts of a collection.
func (v *View) EachIDEntry(
	ctx context.Context, coll uint32, after string, fn func(id string, s *IDEntry) bool,
) error {
	s, err := v.begin()
	if err != nil {
		return err
	}
	defer s.end()
	prefix := appendListingPrefix(nil, coll, listIDEntry)
	for key, row := range s.rows(ctx, cfListing, behind(prefix, after), prefixEnd(prefix), scanPast, &err) {
		id := string(key[len(prefix):])
		post, err := decodeIDEntry(id, row)
		if err != nil {
			return err
		}
		if !fn(id, post) {
			return nil
		}
	}
	return err
}

// behind returns the first key with a prefix that sorts after an id; "": the first of all.
func behind(prefix []byte, id string) []byte {
	if id == "" {
		return prefix
	}
	return append(append(prefix[:len(prefix):len(prefix)], id...), 0)
}

// EachIdempotency calls fn for the idempotency rows behind a place in the order in which they expire, until it returns
// false; nil: from the beginning. index is that of the entry which has stored the row.
func (v *View) EachIdempotency(
	ctx context.Context, place []byte, fn func(place []byte, keyHash [32]byte, expiresMs int64, index uint64) bool,
) error {
	s, err := v.begin()
	if err != nil {
		return err
	}
	defer s.end()
	lo := append([]byte{idemQueue}, place...)
	if len(place) > 0 {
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
