package command

import (
	"github.com/cespare/xxhash/v2"

	"github.com/snipdb/snipdb/storage/snippet"
)

// VersionsPerMigration is how many versions an id index entry can go through between two slot migrations. The entries
// that are written from migration n on have versions above n times this number.
const VersionsPerMigration = 1 << 32

// Slot returns the hash slot of an id: the top byte of XXH64 over the collection, a zero byte and the id. The slots are
// divided among the shards and decide where data is stored, so this function must never change.
//
// The slot of a document key with an owner is the owner's slot. Such a document needs no id index entry.
func Slot(collection, id string) byte {
	if n := len(snippet.DocumentID(id)); n < len(id) {
		id = id[n:] // OwnerKey of the key's owner
	}
	return byte(xxhash.Sum64String(collection+"\x00"+id) >> 56)
}

// SlotOf is Slot for a caller that has already concatenated the bytes to hash.
func SlotOf(key []byte) byte { return byte(xxhash.Sum64(key) >> 56) }

// OwnerKey returns the sharding key of an owner's documents. It is hashed instead of their ids, so that all of them are
// in one slot.
func OwnerKey(o snippet.Owner) string { return "\x01" + o.Type + "\x01" + o.ID }

// DocumentSlot returns the slot that stores a document: the owner's slot, or the id's slot if there is no owner.
func DocumentSlot(collection, id string, owner snippet.Owner) byte {
	if owner.IsZero() {
		return Slot(collection, id)
	}
	return Slot(collection, OwnerKey(owner))
}
