package write

import (
	"encoding/binary"
	"encoding/hex"
	"uuid"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// NewID generates the id of a new document. If the document has an owner, the id hashes to the owner's slot, so the
// document needs no id index entry in another shard. Otherwise, with an idempotency key, the id hashes to the key's
// slot, so that a retry reaches the shard that has stored the key.
func (o *Operation) NewID(owner *wire.Owner) string {
	routingKey := ""
	switch key := o.Idempotency; {
	case owner != nil:
		routingKey = command.OwnerKey(snippet.Owner{Type: owner.Type, ID: owner.ID})
	case key != nil:
		routingKey = key.GetKey()
	}
	return newIDInSlot(o.Collection, routingKey)
}

// newIDInSlot generates a UUIDv7 that hashes to the same slot as routingKey, or to any slot if routingKey is "".
func newIDInSlot(collection, routingKey string) string {
	id := uuid.NewV7()
	if routingKey == "" {
		return id.String()
	}
	slot := command.Slot(collection, routingKey)
	// The last four bytes of a UUIDv7 are random. They are counted up until the id hashes to the slot, which takes 256
	// tries on average. hashed is what command.Slot would hash, and is updated in place to save allocations.
	hashed := []byte(collection + "\x00" + id.String())
	for command.SlotOf(hashed) != slot {
		binary.BigEndian.PutUint32(id[12:], binary.BigEndian.Uint32(id[12:])+1)
		hex.Encode(hashed[len(hashed)-8:], id[12:])
	}
	return id.String()
}
