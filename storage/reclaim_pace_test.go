package storage

import (
	"testing"
	"time"
)

//test:long
func TestCommitsPauseBeforeCompactionsOutgrowTheirRoom(t *testing.T) {
	t.Parallel()
	w := newWasteful(t, smallDisk(t, 256*mib))
	// Without room, a compaction of these overwritten documents stays pending.
	w.makeLow(-mib)
	for range 4 {
		commit(t, w.db, func(b *Batch) {
			for _, d := range w.docs[:64] {
				must(t, b.PutDocument(w.coll.ID, d, d))
			}
		})
		must(t, w.db.Flush())
	}
	left := w.db.leftBytes()
	for _, tt := range []struct {
		name string
		mark int64
		want bool
	}{
		{"no mark", 0, false},
		{"a roomy disk", left / 5, false},
		{"near the mark, with room for the compaction", left, false},
		{"too little room", 2 * (left - 4*mib), true},
	} {
		w.db.opts.DiskLowBytes = tt.mark
		if got := w.db.isOutrunningCompactions(); got != tt.want {
			t.Errorf("%s: %v", tt.name, got)
		}
	}
	eventually(t, "a commit pauses", func() bool {
		w.db.unpacedBytes = paceBytes
		began := time.Now()
		commit(t, w.db, func(b *Batch) { must(t, b.PutCollection(w.coll)) })
		return w.db.unpacedBytes == 0 && time.Since(began) >= pacePause
	})
}
