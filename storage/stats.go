package storage

import (
	"maps"
	"slices"
	"strconv"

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

// FamilyStats are the statistics of one column family.
type FamilyStats struct {
	L0Files            uint64
	ImmutableMemtables uint64
	MemtableBytes      uint64
	PendingBytes       uint64
	LiveSSTBytes       uint64
	BlobBytes          uint64
	EstimatedKeys      uint64
}

// DataBytes returns the size of the data, in files and in memtables.
func (s Stats) DataBytes() uint64 { return s.LiveSSTBytes + s.BlobBytes + s.MemtableBytes }

// limits are the options that Pressure compares with, by column family, and what Reclaim does.
type limits struct {
	l0Compaction [familyCount]float64
	l0Slowdown   [familyCount]float64
	pendingSoft  [familyCount]float64
	maxMemtables [familyCount]float64
	leastWaste   uint64 // as much as level 0 has when RocksDB compacts it anyway
	// These are the thresholds of blobsAreFragmented.
	smallBlobFile, spareBlobFiles uint64
	// largeDocumentBytes is the threshold of worthAnIndex.
	largeDocumentBytes uint64
}

func (r *resolved) limits() limits {
	l := limits{leastWaste: uint64(
		r.value("write_buffer_size", cfText).num * r.value("level0_file_num_compaction_trigger", cfText).num)}
	l.smallBlobFile = uint64(min(smallBlobFileBytes, r.value("blob_file_size", cfVectors).num/2))
	l.spareBlobFiles = spareBlobFiles
	l.largeDocumentBytes = largeDocumentBytes
	for cf := range familyCount {
		l.l0Compaction[cf] = r.value("level0_file_num_compaction_trigger", cf).num
		l.l0Slowdown[cf] = r.value("level0_slowdown_writes_trigger", cf).num
		l.pendingSoft[cf] = r.value("soft_pending_compaction_bytes_limit", cf).num
		l.maxMemtables[cf] = r.value("max_write_buffer_number", cf).num
	}
	return l
}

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
		WriteStopped:        db.property("is-write-stopped") != 0,
		DelayedWriteRate:    db.property("actual-delayed-write-rate"),
		RunningCompactions:  db.property("num-running-compactions"),
		RunningFlushes:      db.property("num-running-flushes"),
		BackgroundErrors:    db.property("background-errors"),
		Snapshots:           db.property("num-snapshots"),
		OldestSnapshotUnixS: db.property("oldest-snapshot-time"),
		Jammed:              db.jammed.Load(),
		MissingBytes:        db.missingBytes.Load(),
		Families:            make(map[string]FamilyStats, familyCount),
		Options:             maps.Clone(*db.effective.Load()),
	}
	// RocksDB also counts a compaction that is merely waiting for disk space as an error, so subtract those.
	if s.BackgroundErrors > 0 {
		s.BackgroundErrors -= min(s.BackgroundErrors, db.postponedCompactions())
	}
	if db.damaged.Load() { // so that the alert and the doctor report a node that goes on with damaged data
		s.BackgroundErrors++
	}
	for cf := range familyCount {
		f := db.familyStats(cf)
		s.Families[familyName(cf)] = f
		s.L0Files = max(s.L0Files, f.L0Files)
		s.ImmutableMemtables = max(s.ImmutableMemtables, f.ImmutableMemtables)
		s.PendingBytes += f.PendingBytes
		s.MemtableBytes += f.MemtableBytes
		s.LiveSSTBytes += f.LiveSSTBytes
		s.BlobBytes += f.BlobBytes
		s.BlobGarbageBytes += db.familyProperty(cf, "live-blob-file-garbage-size")
		s.Pressure = max(s.Pressure, db.limits.pressure(cf, f, db.memtableFill(cf)))
	}
	switch {
	case s.WriteStopped:
		s.Stall, s.Pressure = "stop", max(s.Pressure, 2)
	case s.DelayedWriteRate > 0:
		s.Stall, s.Pressure = "slowdown", max(s.Pressure, 1)
	}
	return s, nil
}

// harmlessPressure is the highest pressure at which admission control refuses no write.
const harmlessPressure = 0.5

// pressure returns how close a column family is to a limit at which RocksDB slows
// writes: level-0 files, pending compaction or memtables, whichever is closest. fill is how full
// its active memtable is.
func (l *limits) pressure(cf int, f FamilyStats, fill float64) float64 {
	// RocksDB stops writes when all memtables are full, and slows them before only if there may be more than three. On
	// a slow disk a stop takes many seconds, so the last memtable counts as full early. Its rest is left for the writes
	// that are in flight, and for the small ones that pass under pressure.
	full := float64(f.ImmutableMemtables)
	if full == l.maxMemtables[cf]-1 {
		full += min(fill/lastMemtableShare, 1)
	}
	return max(l.compactionPressure(cf, f), full/l.maxMemtables[cf])
}

// compactionPressure is the part of the pressure that only compactions relieve.
func (l *limits) compactionPressure(cf int, f FamilyStats) float64 {
	level0 := float64(f.L0Files) / l.l0Slowdown[cf]
	if float64(f.L0Files) < l.l0Compaction[cf] {
		// There are too few level-0 files to trigger a compaction. Only further writes can change that, so these files
		// must never cause writes to be refused.
		level0 = min(level0, harmlessPressure)
	}
	return max(level0, float64(f.PendingBytes)/l.pendingSoft[cf])
}

// lastMemtableShare is how full a column family's last memtable is when the pressure reaches 1.
const lastMemtableShare = 0.25

// memtableFill returns the size of a column family's active memtable, as a fraction of a full one.
func (db *DB) memtableFill(cf int) float64 {
	return float64(db.familyProperty(cf, "cur-size-active-mem-table")) / float64(db.memtableBytes[cf].Load())
}

func (db *DB) familyStats(cf int) FamilyStats {
	l0, _ := strconv.ParseUint(db.n.db.GetPropertyCF("rocksdb.num-files-at-level0", db.n.families[cf].h), 10, 64)
	return FamilyStats{
		L0Files:            l0,
		ImmutableMemtables: db.familyProperty(cf, "num-immutable-mem-table"),
		MemtableBytes:      db.familyProperty(cf, "cur-size-all-mem-tables"),
		PendingBytes:       db.familyProperty(cf, "estimate-pending-compaction-bytes"),
		LiveSSTBytes:       db.familyProperty(cf, "live-sst-files-size"),
		BlobBytes:          db.familyProperty(cf, "live-blob-file-size"),
		EstimatedKeys:      db.familyProperty(cf, "estimate-num-keys"),
	}
}

// property reads a property of the database. TestStatsFollowTheDatabase checks that the linked
// version of RocksDB has each.
func (db *DB) property(name string) uint64 {
	v, _ := db.n.db.GetIntProperty("rocksdb." + name)
	return v
}

func (db *DB) familyProperty(cf int, name string) uint64 {
	v, _ := db.n.db.GetIntPropertyCF("rocksdb."+name, db.n.families[cf].h)
	return v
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
