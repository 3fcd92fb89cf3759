package storage

import (
	"maps"
	"slices"

	"github.com/snipdb/snipdb/storage/internal/rocks"
	"github.com/snipdb/snipdb/storage/search/filterindex"
	"github.com/snipdb/snipdb/storage/search/textindex"
)

// Stats are RocksDB's statistics. Numbers are sums over the column families unless a
// field says otherwise.
type Stats struct {
	// Stall is "none", "slowdown" or "stop".
	Stall        string
	WriteStopped bool
	// DelayedWriteRate is the rate to which RocksDB slows writes, in bytes per second; 0
	// if it doesn't.
	DelayedWriteRate uint64
	// L0Files are those of the column family with the most, because the limits are per
	// family.
	L0Files uint64
	// PendingBytes is the estimated compaction debt.
	PendingBytes uint64
	// MemtableBytes are this database's. The limit is for the whole process.
	MemtableBytes uint64
	// ImmutableMemtables are those of the column family with the most.
	ImmutableMemtables  uint64
	BlobBytes           uint64
	BlobGarbageBytes    uint64
	LiveSSTBytes        uint64
	RunningCompactions  uint64
	RunningFlushes      uint64
	BackgroundErrors    uint64
	Snapshots           uint64 // open views
	OldestSnapshotUnixS uint64 // when the oldest open view was made; 0 if none
	// VectorBytes are cached vectors, and VectorLimitBytes their limit.
	VectorBytes, VectorLimitBytes uint64
	// VectorLoads counts searches that loaded vectors into the cache, and VectorMisfits
	// those that read them from disk because there is no room.
	VectorLoads, VectorMisfits uint64
	// VectorsLoading are the collections whose vectors are still to be loaded after the start.
	VectorsLoading uint64
	// Stats are those of the text indexes.
	textindex.Stats
	// Filters are the statistics of the filter indexes.
	Filters filterindex.Stats
	// Pressure is how close RocksDB is to slowing writes: 0 is idle; at 1 and above it
	// slows or stops them. Writes are refused with rising probability before 1.
	Pressure float64
	// Jammed means that the pressure comes from compactions that lack disk space.
	Jammed bool
	// MissingBytes is how much more free space Store.Reclaim needs at most, if its last round has found no room.
	MissingBytes uint64
	// Families are the statistics of each column family.
	Families map[string]FamilyStats
	// Options are the effective options.
	Options map[string]OptionValue
}

// DataBytes returns the size of the data, in files and in memtables.
func (s Stats) DataBytes() uint64 { return s.LiveSSTBytes + s.BlobBytes + s.MemtableBytes }

// Stats returns the statistics of RocksDB and of the search indexes. It visits every collection.
func (db *DB) Stats() (Stats, error) {
	s, err := db.rocksDBStats()
	if err != nil || db.words == nil {
		return s, err
	}
	s.Stats = db.words.Stats()
	s.Filters = db.filters.Stats()
	cache := db.vectors.Stats()
	s.VectorBytes, s.VectorLimitBytes = cache.Bytes, cache.LimitBytes
	s.VectorLoads, s.VectorMisfits, s.VectorsLoading = cache.Loads, cache.DiskSearches, cache.Warming
	return s, nil
}

// rocksDBStats reads RocksDB's properties. It takes about 100 µs and RocksDB's own lock some
// fifty times: call it every second, not for each request.
func (db *DB) rocksDBStats() (Stats, error) {
	if err := db.enter("read properties of"); err != nil {
		return Stats{}, err
	}
	defer db.pins.release()
	s := Stats{
		Stall:               "none",
		WriteStopped:        db.rocks.Property("is-write-stopped") != 0,
		DelayedWriteRate:    db.rocks.Property("actual-delayed-write-rate"),
		RunningCompactions:  db.rocks.Property("num-running-compactions"),
		RunningFlushes:      db.rocks.Property("num-running-flushes"),
		BackgroundErrors:    db.rocks.BackgroundErrors(),
		Snapshots:           db.rocks.Property("num-snapshots"),
		OldestSnapshotUnixS: db.rocks.Property("oldest-snapshot-time"),
		Jammed:              db.Reclaimer.Jammed.Load(),
		MissingBytes:        db.Reclaimer.MissingBytes.Load(),
		Families:            make(map[string]FamilyStats, familyCount),
		Options:             maps.Clone(*db.effective.Load()),
	}
	for cf := range familyCount {
		f := db.rocks.FamilyStats(cf)
		s.Families[rocks.FamilyName(cf)] = f
		s.L0Files = max(s.L0Files, f.L0Files)
		s.ImmutableMemtables = max(s.ImmutableMemtables, f.ImmutableMemtables)
		s.PendingBytes += f.PendingBytes
		s.MemtableBytes += f.MemtableBytes
		s.LiveSSTBytes += f.LiveSSTBytes
		s.BlobBytes += f.BlobBytes
		s.BlobGarbageBytes += db.rocks.FamilyProperty(cf, "live-blob-file-garbage-size")
		s.Pressure = max(s.Pressure, db.rocks.Pressure(cf, f))
	}
	switch {
	case s.WriteStopped:
		s.Stall, s.Pressure = "stop", max(s.Pressure, 2)
	case s.DelayedWriteRate > 0:
		s.Stall, s.Pressure = "slowdown", max(s.Pressure, 1)
	}
	return s, nil
}

// WithoutFilterIndex returns the names of the collections that are being filtered without an index, because it doesn't
// fit into memory.
func (v *View) WithoutFilterIndex() (names []string, err error) {
	if v.db.filters == nil {
		return nil, nil
	}
	lost := v.db.filters.Lost()
	if len(lost) == 0 {
		return nil, nil
	}
	all, err := v.Collections("", 0)
	for _, c := range all {
		if slices.Contains(lost, c.ID) {
			names = append(names, c.Name)
		}
	}
	return names, err
}

// Unflushed returns how many bytes in memory will still be written to files; 0 once
// closed.
func (db *DB) Unflushed() uint64 {
	if db.enter("read properties of") != nil {
		return 0
	}
	defer db.pins.release()
	var sum uint64
	for cf := range familyCount {
		sum += db.rocks.FamilyProperty(cf, "cur-size-all-mem-tables")
	}
	return sum
}
