package httpapi

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"

	"github.com/google/uuid"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// newID makes the id of a new document: at home if it has an owner, or else where a repeated request
// with the same key looks for it.
func (c *call) newID(owner *wire.Owner) (string, error) {
	near := ""
	switch key := c.idempotency(); {
	case owner != nil:
		near = command.OwnerKey(snippet.Owner{Type: owner.Type, ID: owner.ID})
	case key != nil:
		near = key.GetKey()
	}
	return newIDNear(c.collection, near)
}

// newIDNear makes an id in the slot of near; "": in any.
func newIDNear(collection, near string) (string, error) {
	id, err := uuid.NewV7()
	if err != nil {
		return "", fmt.Errorf("httpapi: make a document id: %w", err)
	}
	if near == "" {
		return id.String(), nil
	}
	home := command.Slot(collection, near)
	place := []byte(collection + "\x00" + id.String())
	for command.SlotOf(place) != home { // 256 tries on average
		binary.BigEndian.PutUint32(id[12:], binary.BigEndian.Uint32(id[12:])+1)
		hex.Encode(place[len(place)-8:], id[12:])
	}
	return id.String(), nil
}
