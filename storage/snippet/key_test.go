package snippet

import (
	"slices"
	"testing"
)

func TestDocumentKeysSortByIDAndThenByOwner(t *testing.T) {
	documents := []Document{
		{ID: "a"},
		{ID: "a", Owner: Owner{Type: "agent", ID: "1"}},
		{ID: "a", Owner: Owner{Type: "agent", ID: "1 "}},
		{ID: "a", Owner: Owner{Type: "agent ", ID: "0"}},
		{ID: "a "},
		{ID: "b", Owner: Owner{Type: "agent", ID: "1"}},
	}
	var keys []string
	for _, d := range documents {
		key := DocumentKey(d.ID, d.Owner)
		if DocumentID(key) != d.ID || KeyOwner(key) != d.Owner || KeyHasOwner(key) == d.Owner.IsZero() {
			t.Errorf("the key %q has the id %q and the owner %v", key, DocumentID(key), KeyOwner(key))
		}
		if err := ValidateDocumentKey("id", key); err != nil {
			t.Errorf("the key %q: %v", key, err)
		}
		keys = append(keys, key)
	}
	if !slices.IsSorted(keys) {
		t.Errorf("the keys are out of order: %q", keys)
	}
}

func TestMalformedDocumentKeysAreRefused(t *testing.T) {
	for _, key := range []string{
		"", "\x01t\x01o", "a\x01", "a\x01t", "a\x01\x01", "a\x01t\x01", "a\x01t\x01o\x01", "a\x00",
	} {
		if ValidateDocumentKey("id", key) == nil {
			t.Errorf("the key %q is accepted", key)
		}
	}
}
