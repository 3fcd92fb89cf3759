package storage

import "testing"

func TestWhenCompactionsAreOutrun(t *testing.T) {
	for _, tt := range []struct {
		name                string
		pending, left, mark uint64
		want                bool
	}{
		{"half of the room", 100, 250, 100, false},
		{"more than half of the room", 101, 250, 100, true},
		{"no room", 1, 10, 100, true},
		{"no room, and nothing to do", 0, 10, 100, false},
		{"a roomy disk", 1000, 400, 100, false},
		{"no mark", 1000, 0, 0, false},
	} {
		if got := areOutrun(tt.pending, tt.left, tt.mark); got != tt.want {
			t.Errorf("%s: %v", tt.name, got)
		}
	}
}

//test:long
func TestLargeCommitsYieldToCompactionsAndDeletionsDoNot(t *testing.T) {
	t.Parallel()
	w := newWasteful(t, smallDisk(t, 512*mib))
	w.add("note", 60_000, 2)
	w.makeLow(-mib) // without room, the next compaction stays pending
	overwrite := func(bytes int) {
		commit(t, w.db, func(b *Batch) {
			for _, d := range w.docs[:bytes/(16*kib)] {
				must(t, b.PutDocument(w.coll.ID, d, d))
			}
		})
	}
	eventually(t, "a compaction is pending", func() bool {
		overwrite(mib / 4)
		must(t, w.db.Flush())
		return w.db.pendingCompactionBytes() > 0
	})
	w.db.pacer = pacer{}
	w.deleteIf(func(i int) bool { return i >= 1024 })
	if w.db.pacer.bytes == 0 || !w.db.pacer.logged.IsZero() {
		t.Errorf("60,000 deletions have counted as %d bytes or more", paceBytes)
	}
	eventually(t, "a commit pauses", func() bool {
		overwrite(paceBytes / 4)
		return !w.db.pacer.logged.IsZero()
	})
}
