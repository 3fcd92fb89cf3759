package storage

import (
	"fmt"
	"testing"

	"github.com/snipdb/snipdb/storage/snippet"
)

// With several shards, each new document looks up its id index entry, and usually there is none.
func TestLookingUpAMissingIDEntryReadsNoRows(t *testing.T) {
	o := small()
	shared := newShared(t, o)
	db, err := Open(t.TempDir(), o, shared)
	must(t, err)
	defer func() { must(t, db.Close()) }()
	const entries = 1000
	commit(t, db, func(b *Batch) {
		for i := range entries {
			b.PutIDEntry(1, fmt.Sprint(2*i), IDEntry{Version: 1, Owner: snippet.Owner{Type: "user", ID: "u"}})
		}
	})
	must(t, db.Flush())
	v, err := db.View()
	must(t, err)
	defer v.Close()
	before := shared.Stats().Counters
	for i := range entries {
		if s, err := v.IDEntry(1, fmt.Sprint(2*i+1)); s != nil || err != nil {
			t.Fatal(s, err)
		}
	}
	after := shared.Stats().Counters
	if blocks := after.DataHits + after.DataMisses - before.DataHits - before.DataMisses; blocks > entries/20 {
		t.Errorf("%d blocks were read for %d lookups", blocks, entries)
	}
}
