package storage

import (
	"encoding/binary"
	"fmt"

	"github.com/snipdb/snipdb/storage/snippet"
)

// IDEntry says where the document with an id is, in the shard that has the id's slot. Without an owner, it says up to
// which number a signpost may not lead anywhere any more.
type IDEntry struct {
	Version uint64
	Owner   snippet.Owner
}

// IDEntry returns the signpost of an id, or nil.
func (b *Batch) IDEntry(coll uint32, id string) (*IDEntry, error) { return readIDEntry(b, coll, id) }

// IDEntry returns the signpost of an id, or nil.
func (v *View) IDEntry(coll uint32, id string) (*IDEntry, error) {
	return read(v, func(s session) (*IDEntry, error) { return readIDEntry(s, coll, id) })
}

// PutIDEntry writes the signpost of an id: 8 bytes with the number, big-endian, and the owner as in keys.
func (b *Batch) PutIDEntry(coll uint32, id string, s IDEntry) {
	row := binary.BigEndian.AppendUint64(nil, s.Version)
	if !s.Owner.IsZero() {
		row = snippet.AppendOwner(row, s.Owner)
	}
	b.put(cfListing, appendIDEntryKey(b.key(), coll, id), row)
}

func appendIDEntryKey(dst []byte, coll uint32, id string) []byte {
	return append(appendListingPrefix(dst, coll, listIDEntry), id...)
}

func readIDEntry(r reader, coll uint32, id string) (*IDEntry, error) {
	row, err := r.get(cfListing, appendIDEntryKey(r.key(), coll, id))
	if err != nil || row == nil {
		return nil, err
	}
	return decodeIDEntry(id, row)
}

func decodeIDEntry(id string, row []byte) (*IDEntry, error) {
	s := &IDEntry{}
	ok := len(row) >= 8
	if ok {
		s.Version = binary.BigEndian.Uint64(row)
	}
	if len(row) > 8 {
		s.Owner, _, ok = snippet.CutOwner(row[8:])
	}
	if !ok {
		return nil, fmt.Errorf("storage: read signpost %q: %d bytes: %w", id, len(row), ErrCorrupt)
	}
	return s, nil
}
