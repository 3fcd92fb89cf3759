package rocks

// #include "native.h"
import "C"

import (
	"errors"
	"fmt"
	"strings"

	"github.com/linxGnu/grocksdb"
)

// ErrClosed is storage.ErrClosed.
var ErrClosed = errors.New("closed")

// ManifestBytes is the size above which RocksDB begins a new MANIFEST. It is small, because RocksDB has no call for
// that: a purge has to fill the old one.
const ManifestBytes = 64 * kib

func cOptions(o *grocksdb.Options) *C.rocksdb_options_t { return (*C.rocksdb_options_t)(handle(o)) }

// buildOptions creates the options of a database and of its column families. The caller frees all
// of them with freeOptions.
func (r *Config) buildOptions(
	s *Shared, readOnly bool,
) (db *grocksdb.Options, families []*grocksdb.Options, err error) {
	if s.c == nil {
		return nil, nil, fmt.Errorf("storage: no shared block cache: %w", ErrClosed)
	}
	if db, err = r.newOptions(-1); err != nil {
		return nil, nil, err
	}
	C.snip_shared_set_db(s.c, cOptions(db))
	if !readOnly {
		// A read-only database is read from beginning to end, which would distort the counters.
		C.snip_shared_set_statistics(s.c, cOptions(db))
	}
	db.SetCreateIfMissing(!readOnly)
	db.SetCreateIfMissingColumnFamilies(!readOnly)
	// The state's write-ahead log isn't synced, because the Raft log is. After a power loss
	// its end may be missing: read it up to the first damage, in all column families up to
	// the same point.
	db.SetWALRecoveryMode(grocksdb.PointInTimeRecovery)
	// Don't read statistics of old files, so that a restart is faster.
	db.SetSkipStatsUpdateOnDBOpen(true)
	// Sync large files in small parts, so that they don't delay the Raft log.
	db.SetWALBytesPerSync(512 * kib)
	db.SetBytesPerSync(mib)
	db.SetInfoLogLevel(grocksdb.InfoInfoLogLevel)
	db.SetMaxLogFileSize(16 * mib)
	db.SetKeepLogFileNum(4)
	db.SetMaxManifestFileSize(ManifestBytes)
	// Let the kernel read ahead. A search that loads the vectors into memory reads blob files
	// in order, which takes much longer with one disk access for each vector.
	db.SetAdviseRandomOnOpen(false)
	for cf := range FamilyCount {
		o, err := r.newOptions(cf)
		if err != nil {
			freeOptions(append(families, db)...)
			return nil, nil, err
		}
		C.snip_shared_set_db(s.c, cOptions(o))
		r.applyTable(o, cf, s)
		o.SetLevelCompactionDynamicLevelBytes(true)
		// Level 1 of zstd takes a quarter less time than its default, 3, and the files are 1 to 3 % larger.
		o.SetBottommostCompressionOptions(grocksdb.NewCompressionOptions(-14, 1, 0, 0), true)
		if cf == Vectors {
			o.EnableBlobFiles(true)
			o.EnableBlobGC(true)
		}
		if cf == Docs || cf == Idempotency || cf == Text || cf == Vectors {
			// Most writes look for a document and an idempotency key that don't exist yet, and most hits
			// are older than the memtable. A Bloom filter of 1 % of the memtable saves the search in it.
			o.SetMemtableWholeKeyFiltering(true)
			o.SetMemTablePrefixBloomSizeRatio(0.01)
		}
		if cf == Text || cf == Vectors {
			// The snippet's meta row is read first, so these rows exist.
			o.SetOptimizeFiltersForHits(true)
		}
		families = append(families, o)
	}
	return db, families, nil
}

// newOptions returns RocksDB's options for the database (cf < 0) or for a column family.
func (r *Config) newOptions(cf int) (*grocksdb.Options, error) {
	scope := scopeFamily
	if cf < 0 {
		scope = scopeDB
	}
	var text strings.Builder
	for _, s := range optionSpecs {
		if s.scope == scope {
			fmt.Fprintf(&text, "%s=%s;", s.name, r.value(s.name, cf).rocks)
		}
	}
	return parseOptions(text.String())
}

// tableFormatVersion is the default of RocksDB 7.8.
const tableFormatVersion = 5

// applyTable sets the table format of a column family.
func (r *Config) applyTable(o *grocksdb.Options, cf int, s *Shared) {
	t := newTableOptions()
	defer freeTableOptions(t)
	t.SetBlockSize(int(r.value("block_size", cf).num))
	// A row that doesn't fit begins a new block. By default it joins a block that is less than 90 % full, and whoever
	// reads a small row of that block then reads the large one too. RocksDB takes 100 to mean that the rule is off.
	t.SetBlockSizeDeviation(99)
	t.SetFormatVersion(tableFormatVersion)
	// Indexes and filters are within the memory budget.
	t.SetCacheIndexAndFilterBlocks(true)
	t.SetCacheIndexAndFilterBlocksWithHighPriority(true)
	t.SetPinL0FilterAndIndexBlocksInCache(true)
	if r.value("partition_filters", cf).text == "true" {
		t.SetIndexType(grocksdb.KTwoLevelIndexSearchIndexType)
		t.SetPartitionFilters(true)
		t.SetPinTopLevelIndexAndFilter(true)
	}
	if bits := r.value("bloom_bits_per_key", cf).num; bits > 0 {
		t.SetFilterPolicy(grocksdb.NewBloomFilterFull(bits)) // moves into t
	}
	C.snip_shared_set_table(s.c, (*C.rocksdb_block_based_table_options_t)(handle(t)))
	o.SetBlockBasedTableFactory(t)
}
