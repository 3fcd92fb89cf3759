package rocks

import (
	"regexp"
	"strconv"
)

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

// limits are the options that the pressure compares with, by column family.
type limits struct{ l0Compaction, l0Slowdown, pendingSoft, maxMemtables [FamilyCount]float64 }

func (r *Config) limits() (l limits) {
	for cf := range FamilyCount {
		l.l0Compaction[cf] = r.value("level0_file_num_compaction_trigger", cf).num
		l.l0Slowdown[cf] = r.value("level0_slowdown_writes_trigger", cf).num
		l.pendingSoft[cf] = r.value("soft_pending_compaction_bytes_limit", cf).num
		l.maxMemtables[cf] = r.value("max_write_buffer_number", cf).num
	}
	return l
}

// HarmlessPressure is the highest pressure at which admission control refuses no write.
const HarmlessPressure = 0.5

// Pressure returns how close a column family is to a limit at which RocksDB slows
// writes: level-0 files, pending compaction or memtables, whichever is closest.
func (n *DB) Pressure(cf int, f FamilyStats) float64 {
	// RocksDB stops writes when all memtables are full, and slows them before only if there may be more than three. On
	// a slow disk a stop takes many seconds, so the last memtable counts as full early. Its rest is left for the writes
	// that are in flight, and for the small ones that pass under pressure.
	full := float64(f.ImmutableMemtables)
	if full == n.limits.maxMemtables[cf]-1 {
		fill := float64(n.FamilyProperty(cf, "cur-size-active-mem-table")) / float64(n.memtableBytes[cf].Load())
		full += min(fill/lastMemtableShare, 1)
	}
	return max(n.CompactionPressure(cf, f), full/n.limits.maxMemtables[cf])
}

// CompactionPressure is the part of the pressure that only compactions relieve.
func (n *DB) CompactionPressure(cf int, f FamilyStats) float64 {
	level0 := float64(f.L0Files) / n.limits.l0Slowdown[cf]
	if float64(f.L0Files) < n.limits.l0Compaction[cf] {
		// There are too few level-0 files to trigger a compaction. Only further writes can change that, so these files
		// must never cause writes to be refused.
		level0 = min(level0, HarmlessPressure)
	}
	return max(level0, float64(f.PendingBytes)/n.limits.pendingSoft[cf])
}

// lastMemtableShare is how full a column family's last memtable is when the pressure reaches 1.
const lastMemtableShare = 0.25

func (n *DB) FamilyStats(cf int) FamilyStats {
	l0, _ := strconv.ParseUint(n.db.GetPropertyCF("rocksdb.num-files-at-level0", n.families[cf].h), 10, 64)
	return FamilyStats{
		L0Files:            l0,
		ImmutableMemtables: n.FamilyProperty(cf, "num-immutable-mem-table"),
		MemtableBytes:      n.FamilyProperty(cf, "cur-size-all-mem-tables"),
		PendingBytes:       n.FamilyProperty(cf, "estimate-pending-compaction-bytes"),
		LiveSSTBytes:       n.FamilyProperty(cf, "live-sst-files-size"),
		BlobBytes:          n.FamilyProperty(cf, "live-blob-file-size"),
		EstimatedKeys:      n.FamilyProperty(cf, "estimate-num-keys"),
	}
}

// Property reads a property of the database. TestRocksDBHasAllProperties checks that the linked
// version of RocksDB has each.
func (n *DB) Property(name string) uint64 {
	v, _ := n.db.GetIntProperty("rocksdb." + name)
	return v
}

func (n *DB) FamilyProperty(cf int, name string) uint64 {
	v, _ := n.db.GetIntPropertyCF("rocksdb."+name, n.families[cf].h)
	return v
}

// NoteMemtableSizes tells Pressure at which sizes the memtables are full.
func (n *DB) NoteMemtableSizes(r *Config) {
	for cf := range FamilyCount {
		n.memtableBytes[cf].Store(int64(r.value("write_buffer_size", cf).num))
	}
}

func (n *DB) AllFileBytes() (bytes uint64) {
	for cf := range FamilyCount {
		bytes += n.FileBytes(cf)
	}
	return bytes
}

func (n *DB) FileBytes(cf int) uint64 {
	return n.FamilyProperty(cf, "live-sst-files-size") + n.FamilyProperty(cf, "live-blob-file-size")
}

var tableCounts = regexp.MustCompile(`# entries=(\d+); # deletions=(\d+);`)

// Rows returns the number of rows in the files and memtables of a column family, including replaced and deleted rows
// but not tombstones.
func (n *DB) Rows(cf int) uint64 {
	var entries, deletions uint64
	tables := n.db.GetPropertyCF("rocksdb.aggregated-table-properties", n.families[cf].h)
	if m := tableCounts.FindStringSubmatch(tables); m != nil {
		entries, _ = strconv.ParseUint(m[1], 10, 64)
		deletions, _ = strconv.ParseUint(m[2], 10, 64)
	}
	for _, memtables := range []string{"active-mem-table", "imm-mem-tables"} {
		entries += n.FamilyProperty(cf, "num-entries-"+memtables)
		deletions += n.FamilyProperty(cf, "num-deletes-"+memtables)
	}
	return entries - min(entries, deletions)
}

// BackgroundErrors counts the failures of flushes and compactions.
func (n *DB) BackgroundErrors() uint64 {
	count := n.Property("background-errors")
	// RocksDB also counts a compaction that is merely waiting for disk space as an error, so subtract those.
	if count > 0 {
		postponed := max(n.Shared.Stats().Counters.postponedCompactions, n.postponedBefore) - n.postponedBefore
		count -= min(count, postponed)
	}
	if n.damaged.Load() { // so that the alert and the doctor report a node that goes on with damaged data
		count++
	}
	return count
}
