package command

import (
	"github.com/cespare/xxhash/v2"

	"github.com/snipdb/snipdb/storage/snippet"
)

// Slot is the first byte of XXH64 over the collection, a byte 0 and a document's id. In a cluster of several shards,
// each has some of the slots, so this never changes.
func Slot(collection, id string) byte {
	return byte(xxhash.Sum64String(collection+"\x00"+id) >> 56)
}

// SlotOf is Slot of the bytes that it hashes.
func SlotOf(place []byte) byte { return byte(xxhash.Sum64(place) >> 56) }

// OwnerKey is what takes the place of the id for documents that have an owner. So they are together.
func OwnerKey(o snippet.Owner) string { return "\x01" + o.Type + "\x01" + o.ID }

// DocumentSlot returns the slot with an owner's documents, or that of the id if there is no owner.
func DocumentSlot(collection, id string, owner snippet.Owner) byte {
	if owner.IsZero() {
		return Slot(collection, id)
	}
	return Slot(collection, OwnerKey(owner))
}
