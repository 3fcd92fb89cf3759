package storage

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// The stray file stands for one that becomes obsolete in a call after which RocksDB deletes nothing.
func TestAPurgeFindsAFileThatBecomesObsoleteWhileItWaits(t *testing.T) {
	t.Parallel() // it waits for the next scan
	w := newWasteful(t, t.TempDir())
	blocker, stray := filepath.Join(t.TempDir(), "blocker"), filepath.Join(w.db.dir, "000002.sst")
	must(t, os.WriteFile(blocker, nil, 0o600))
	step := func(what string) {
		if strings.HasSuffix(what, "blocker") {
			must(t, os.Rename(blocker, stray))
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	p := &purge{DB: w.db, ctx: ctx, PurgeHooks: PurgeHooks{Step: step}}
	must(t, p.awaitDeletion([]string{blocker, stray}))
}

func TestAPurgeReadsTheRoomAnewBeforeItGivesUp(t *testing.T) {
	w := newWasteful(t, smallDisk(t, 128*mib))
	w.db.shared.SetRoom(0)
	must(t, w.Purge(t.Context(), PurgeHooks{Step: func(string) {}, ReleaseViews: func() {}}))

	w.makeLow(0)
	p := &purge{DB: w.db, ctx: t.Context()}
	err := p.compactWithRoom(cfDocs, 1)
	if err == nil || !strings.Contains(err.Error(), "add disk space") || !w.db.roomWanted.Load() {
		t.Errorf("without room: %v", err)
	}
}
