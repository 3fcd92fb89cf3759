package httpapi

import (
	"fmt"
	"testing"

	"github.com/google/uuid"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// So a new document of an owner needs no second write in another shard.
func TestNewIDsAreAtHome(t *testing.T) {
	seen := map[string]bool{}
	for i := range 100 {
		home := command.OwnerKey(snippet.Owner{Type: "agent", ID: fmt.Sprint(i % 10)})
		id, err := newIDNear("notes", home)
		if err != nil {
			t.Fatal(err)
		}
		if parsed, err := uuid.Parse(id); err != nil || parsed.Version() != 7 || seen[id] {
			t.Errorf("id %q: %v; seen before: %v", id, err, seen[id])
		}
		if got, want := command.Slot("notes", id), command.Slot("notes", home); got != want {
			t.Errorf("id %q is in slot %d, and its owner's home is %d", id, got, want)
		}
		seen[id] = true
	}
}
