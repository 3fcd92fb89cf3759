package storage

import (
	"fmt"
	"testing"

	"github.com/snipdb/snipdb/storage/snippet"
)

// With several shards, each new document looks for a signpost, and usually there is none.
func TestLookingForAMissingSignpostReadsNoRows(t *testing.T) {
	o := small()
	shared := newShared(t, o)
	db, err := Open(t.TempDir(), o, shared)
	must(t, err)
	defer func() { must(t, db.Close()) }()
	const signposts = 1000
	commit(t, db, func(b *Batch) {
		for i := range signposts {
			b.PutIDEntry(1, fmt.Sprint(2*i), IDEntry{Version: 1, Owner: snippet.Owner{Type: "user", ID: "u"}})
		}
	})
	must(t, db.Flush())
	v, err := db.View()
	must(t, err)
	defer v.Close()
	before := shared.Stats().Counters
	for i := range signposts {
		if s, err := v.IDEntry(1, fmt.Sprint(2*i+1)); s != nil || err != nil {
			t.Fatal(s, err)
		}
	}
	after := shared.Stats().Counters
	if blocks := after.DataHits + after.DataMisses - before.DataHits - before.DataMisses; blocks > signposts/20 {
		t.Errorf("%d blocks were read for %d signposts", blocks, signposts)
	}
}
