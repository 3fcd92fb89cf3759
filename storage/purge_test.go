package storage

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// A background compaction replaces the tables of the vectors, but leaves their blob files in use.
func TestAPurgeRewritesBlobFilesThatHaveOutlivedTheirTables(t *testing.T) {
	o := small()
	o.Overrides = map[string]string{"blob_file_size": "1MiB"}
	db := openDB(t, t.TempDir(), o)
	embed(t, db, "c", 1600, 1, 1024)
	must(t, db.Flush())
	old, err := matching(db.dir, `\.blob$`)
	must(t, err)
	p := &purge{DB: db, ctx: t.Context()}
	if p.usesTable(old) || !p.usesBlobFile(old) {
		t.Fatalf("the blob files %v aren't seen as the only old files in use", old)
	}
	must(t, p.rewrite(old))
	eventually(t, "the old blob files are gone", func() bool {
		left, err := matching(db.dir, `\.blob$`)
		must(t, err)
		return len(left) > 0 && !slices.ContainsFunc(left, func(path string) bool { return slices.Contains(old, path) })
	})
}

// The stray file stands for one that becomes obsolete in a call after which RocksDB deletes nothing.
func TestAPurgeFindsAFileThatBecomesObsoleteWhileItWaits(t *testing.T) {
	t.Parallel() // it waits for the next scan
	db := openDB(t, t.TempDir(), small())
	putSystem(t, db, "k", "v")
	must(t, db.Flush())
	blocker, stray := filepath.Join(t.TempDir(), "blocker"), filepath.Join(db.dir, "000002.sst")
	must(t, os.WriteFile(blocker, nil, 0o600))
	step := func(what string) {
		if strings.HasSuffix(what, "blocker") {
			must(t, os.Rename(blocker, stray))
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	p := &purge{DB: db, ctx: ctx, Step: step}
	must(t, p.awaitDeletion([]string{blocker, stray}))
}
