package storage

import (
	"encoding/binary"
	"fmt"

	"github.com/snipdb/snipdb/storage/snippet"
)

// IDEntry is an entry of the id index, the global secondary index from a document's id to its owner in a cluster of
// several shards. The entry is in the shard with the id's slot, and the owner determines the shard with the document.
// An entry without an owner is a fence: no entry up to its version may create a document in this shard.
// cluster/shards/PROTOCOLS.md has the protocol.
type IDEntry struct {
	Version uint64
	Owner   snippet.Owner
}

// IDEntry returns the id index entry of an id, or nil.
func (b *Batch) IDEntry(coll uint32, id string) (*IDEntry, error) { return readIDEntry(b, coll, id) }

// IDEntry returns the id index entry of an id, or nil.
func (v *View) IDEntry(coll uint32, id string) (*IDEntry, error) {
	return read(v, func(s session) (*IDEntry, error) { return readIDEntry(s, coll, id) })
}

// PutIDEntry writes the id index entry of an id. The row has the version (8 bytes, big-endian), then the owner, if any,
// encoded as in keys.
func (b *Batch) PutIDEntry(coll uint32, id string, s IDEntry) {
	row := binary.BigEndian.AppendUint64(nil, s.Version)
	if !s.Owner.IsZero() {
		row = snippet.AppendOwner(row, s.Owner)
	}
	b.put(cfListing, appendIDEntryKey(b.key(), coll, id), row)
}

// DeleteIDEntry deletes the id index entry of an id.
func (b *Batch) DeleteIDEntry(coll uint32, id string) {
	b.delete(cfListing, appendIDEntryKey(b.key(), coll, id))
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
		return nil, fmt.Errorf("storage: read id index entry %q: %d bytes: %w", id, len(row), ErrCorrupt)
	}
	return s, nil
}
