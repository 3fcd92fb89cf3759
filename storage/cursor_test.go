package storage

import (
	"testing"

	"github.com/snipdb/snipdb/storage/snippet"
)

// For the same recall, an older release lists without the creation bounds. Its other listings have them.
func TestCursorsOfRecallAreValidInBothReleases(t *testing.T) {
	accepts := func(reader, writer snippet.ListQuery) bool {
		reader.Cursor = encodeCursor(1, &writer, make([]byte, timePlaceBytes))
		_, err := decodeCursor(1, &reader)
		return err == nil
	}
	for name, bounded := range map[string]snippet.ListQuery{
		"since":  {Order: snippet.ByUpdatedDesc, CreatedSince: new(int64(5))},
		"before": {Order: snippet.ByUpdatedDesc, CreatedBefore: new(int64(5))},
	} {
		unbounded := snippet.ListQuery{Order: snippet.ByUpdatedDesc}
		if accepts(bounded, unbounded) {
			t.Errorf("%s: a listing accepts a cursor with other bounds", name)
		}
		bounded.BySaved = true
		unbounded.BySaved = true
		if !accepts(bounded, unbounded) || !accepts(unbounded, bounded) {
			t.Errorf("%s: recall refuses the cursor of the other release", name)
		}
	}
}
