package write

import (
	"fmt"
	"testing"
	"uuid"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// A new document's id hashes to its owner's slot, so the document needs no id index entry in another shard.
func TestNewIDsAreInTheOwnersSlot(t *testing.T) {
	seen := map[string]bool{}
	for i := range 100 {
		ownerKey := command.OwnerKey(snippet.Owner{Type: "agent", ID: fmt.Sprint(i % 10)})
		id := newIDInSlot("notes", ownerKey)
		if parsed, err := uuid.Parse(id); err != nil || parsed[6]>>4 != 7 || seen[id] {
			t.Errorf("id %q: %v; seen before: %v", id, err, seen[id])
		}
		if got, want := command.Slot("notes", id), command.Slot("notes", ownerKey); got != want {
			t.Errorf("id %q is in slot %d, and its owner's slot is %d", id, got, want)
		}
		seen[id] = true
	}
}
