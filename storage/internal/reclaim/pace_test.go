package reclaim_test

import (
	"testing"

	"github.com/snipdb/snipdb/storage"
	"github.com/snipdb/snipdb/storage/internal/reclaim"
	"github.com/snipdb/snipdb/storage/testenv"
)

func TestLargeCommitsYieldToCompactionsAndDeletionsDoNot(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	w := newWasteful(t, smallDisk(t, 512*mib))
	w.add("note", 60_000, 2)
	w.makeLow(-mib) // without room, the next compaction stays pending
	overwrite := func(bytes int) {
		commit(t, w.db, func(b *storage.Batch) {
			for _, d := range w.docs[:bytes/(16*kib)] {
				must(t, b.PutDocument(w.coll.ID, d, d))
			}
		})
	}
	eventually(t, "a compaction is pending", func() bool {
		overwrite(mib / 4)
		must(t, w.db.Flush())
		return w.db.PendingCompactionBytes() > 0
	})
	w.db.ResetPacer()
	w.deleteIf(func(i int) bool { return i >= 1024 })
	if w.db.PacedBytes() == 0 || w.db.HasPaused() {
		t.Errorf("60,000 deletions have counted as %d bytes or more", reclaim.PaceBytes)
	}
	eventually(t, "a commit pauses", func() bool {
		overwrite(reclaim.PaceBytes / 4)
		return w.db.HasPaused()
	})
}
