package storage

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/snipdb/snipdb/storage/internal/rocks"
	"github.com/snipdb/snipdb/storage/snippet"
)

// readAll reads a document with its vectors, and looks for one that is not there.
func readAll(t *testing.T, db *DB, collection, id string) {
	t.Helper()
	v, err := db.View()
	must(t, err)
	defer v.Close()
	c, err := v.Collection(collection)
	must(t, err)
	d, err := v.Document(c.ID, id)
	must(t, err)
	if _, err := v.Snippets(t.Context(), c.ID, d, 0, 0, true); err != nil {
		t.Fatal(err)
	}
	if d, err := v.Document(c.ID, "absent"); d != nil || err != nil {
		t.Fatal(d, err)
	}
}

func detailOf(t *testing.T, db *DB) Detail {
	t.Helper()
	d, err := db.rocks.Detail()
	must(t, err)
	return d
}

// TestStatisticsFollowWhatHappens writes, flushes, reads and compacts, and looks at the
// statistics that each of them must change.
func TestStatisticsFollowWhatHappens(t *testing.T) {
	o := small()
	shared := newShared(t, o)
	db, err := Open(t.TempDir(), o, shared)
	must(t, err)
	defer func() { must(t, db.Close()) }()
	statistics := func() (Detail, Counters) { return detailOf(t, db), shared.Stats().Counters }
	// RocksDB also compacts when a view is closed, to drop what was kept for it.
	for cf := range familyCount {
		must(t, db.rocks.SetOption(cf, "disable_auto_compactions", "true"))
	}
	const vectors = 100 * 4 * 1024
	commit(t, db, func(b *Batch) {
		newDocument(t, b, newCollection(t, b, "c"), "d", snippet.Owner{}, 100, 1024)
	})
	d, c := statistics()
	if d.WALBytes < vectors || c.UserBytes < vectors || c.WALBytes < vectors || c.BlobWrittenBytes != 0 {
		t.Errorf("after a write: %+v %+v", d, c)
	}

	must(t, db.Flush())
	readAll(t, db, "c", "d")
	d, c = statistics()
	if c.FlushBytes < vectors || c.BlobWrittenBytes < vectors || d.LevelFiles[0] < 5 || d.LevelBytes[0] == 0 ||
		d.LevelFiles[Levels-1] != 0 {
		t.Errorf("after a flush: %+v %+v", d, c)
	}
	if c.DataMisses == 0 || c.IndexMisses == 0 || c.FilterMisses == 0 ||
		c.BlobReadBytes < vectors || c.FileOpens == 0 ||
		c.BloomUseful == 0 || c.BloomTruePositives == 0 || c.BloomPositives < c.BloomTruePositives ||
		d.TableReaderBytes == 0 {
		t.Errorf("after a read: %+v %+v", d, c)
	}
	if c.CompactionWrittenBytes != 0 || d.Stalls != (rocks.Stalls{}) || c.BlockAddFailures != 0 || c.StallMicros != 0 {
		t.Errorf("before a compaction: %+v %+v", d, c)
	}

	readAll(t, db, "c", "d")
	_, again := statistics()
	if again.DataMisses != c.DataMisses || again.DataHits <= c.DataHits {
		t.Errorf("the second read didn't use the cache: %+v, before it %+v", again, c)
	}
	// The block cache must hold no vectors. The row cache has the vectors of hits already, and a second copy would only
	// evict blocks.
	if again.BlobReadBytes < c.BlobReadBytes+vectors || again.BlobHits+again.BlobMisses > 0 {
		t.Errorf("the block cache holds vectors: %+v, before the second read %+v", again, c)
	}

	commit(t, db, func(b *Batch) { newDocument(t, b, newCollection(t, b, "c2"), "d", snippet.Owner{}, 10, 0) })
	must(t, db.Flush())
	for cf := range familyCount {
		must(t, db.rocks.CompactFamily(cf, 0))
	}
	d, c = statistics()
	if c.CompactionReadBytes == 0 || c.CompactionWrittenBytes == 0 || d.LevelFiles[0] != 0 ||
		d.LevelFiles[Levels-1] == 0 {
		t.Errorf("after a compaction: %+v %+v", d, c)
	}
	// Indexes and filters of level 0 are pinned, so only reads below it look them up.
	readAll(t, db, "c", "d")
	readAll(t, db, "c", "d")
	if _, c := statistics(); c.IndexHits == 0 || c.FilterHits == 0 {
		t.Errorf("after reads below level 0: %+v", c)
	}
}

func TestCountersContinueInTheNextDatabase(t *testing.T) {
	o, dir := small(), t.TempDir()
	shared := newShared(t, o)
	use := func(o Options, fn func(*DB)) Counters {
		t.Helper()
		db, err := Open(dir, o, shared)
		must(t, err)
		fn(db)
		must(t, db.Close())
		return shared.Stats().Counters
	}
	read := func(db *DB) { readAll(t, db, "c", "d") }
	first := use(o, func(db *DB) {
		commit(t, db, func(b *Batch) { newDocument(t, b, newCollection(t, b, "c"), "d", snippet.Owner{}, 10, 16) })
		must(t, db.Flush())
	})
	readOnly := o
	readOnly.ReadOnly = true
	if c := use(readOnly, read); first.UserBytes == 0 || c != first {
		t.Errorf("a database opened for reading only was counted: %+v, before it %+v", c, first)
	}
	if c := use(o, read); c.UserBytes < first.UserBytes || c.DataHits+c.DataMisses == first.DataHits+first.DataMisses {
		t.Errorf("the next database: %+v, before it %+v", c, first)
	}
	shared.Close()
	if s := shared.Stats(); s != (SharedStats{}) {
		t.Errorf("after Close: %+v", s)
	}
}

func TestStallsAreCountedByCause(t *testing.T) {
	o := small()
	o.Overrides = map[string]string{
		"level0_file_num_compaction_trigger": "2",
		"level0_slowdown_writes_trigger":     "2",
		"level0_stop_writes_trigger":         "1000",
	}
	db := openDB(t, t.TempDir(), o)
	for range 4 {
		putSystem(t, db, "k", "v")
		must(t, db.Flush())
	}
	if s := detailOf(t, db).Stalls; s.L0Slowdowns == 0 || s.L0Stops != 0 || s.MemtableStops != 0 ||
		s.PendingStops != 0 {
		t.Errorf("with many files in level 0: %+v", s)
	}
}

// RocksDB writes to its text log and deletes old write-ahead logs meanwhile, so the files
// here are far larger. They are sparse and take no space.
func TestWALBytesCountOnlyWriteAheadLogs(t *testing.T) {
	dir := t.TempDir()
	db := openDB(t, dir, small())
	before := detailOf(t, db)
	for name, size := range map[string]int64{
		"LOG.old.1":  1 * gib,
		"000000.log": 4 * gib,
		"LOGS":       16 * gib,
		"x.sst":      16 * gib,
	} {
		must(t, os.WriteFile(filepath.Join(dir, name), nil, 0o600))
		must(t, os.Truncate(filepath.Join(dir, name), size))
	}
	after := detailOf(t, db)
	rounded := func(n uint64) uint64 { return (n + gib/2) / gib }
	if rounded(after.WALBytes-before.WALBytes) != 4 {
		t.Errorf("before %+v, after %+v", before, after)
	}
}
