package rocks

// #cgo noescape snip_add_levels
// #cgo nocallback snip_add_levels
// #include "native.h"
import "C"

import (
	"fmt"
	"os"
	"path/filepath"
	"unsafe"
)

// Levels is how many levels a column family has.
const Levels = C.SNIP_LEVELS

// Detail are statistics that cost more than Stats: read them every few seconds.
type Detail struct {
	// LevelFiles and LevelBytes are sums over the column families. They and Stalls are
	// snip_levels in C.
	LevelFiles, LevelBytes [Levels]uint64
	// Stalls counts how often a column family exceeded a limit since the database was
	// opened.
	Stalls Stalls
	// TableReaderBytes is the memory of open data files outside the block cache.
	TableReaderBytes uint64
	// WALBytes is the size of the write-ahead log, which a restart reads.
	WALBytes uint64
}

// Stalls are the reasons for which RocksDB slows and stops writes.
type Stalls struct {
	L0Slowdowns, L0Stops, MemtableSlowdowns, MemtableStops, PendingSlowdowns, PendingStops uint64
}

// Counters only grow. They belong to the process: they continue when a restored database
// replaces the live one, and are 0 after a restart. The fields have the order of kTickers in
// native_stats.cc.
type Counters struct {
	// Hits and misses in the block cache.
	DataHits, DataMisses     uint64
	IndexHits, IndexMisses   uint64
	FilterHits, FilterMisses uint64
	// BlobHits, BlobMisses and BlobAddFailures are always 0, because the block cache holds no vectors.
	BlobHits, BlobMisses uint64
	// These count what didn't fit into a full cache.
	BlockAddFailures, BlobAddFailures uint64
	// BloomUseful counts file lookups that a filter avoided, BloomPositives those that it
	// didn't, and BloomTruePositives those of them that found the key.
	BloomUseful, BloomPositives, BloomTruePositives uint64
	// UserBytes is what the state machine wrote. The others are what RocksDB made of it.
	UserBytes, WALBytes, FlushBytes, CompactionReadBytes, CompactionWrittenBytes uint64
	// BlobWrittenBytes is included in the bytes of flushes and compactions.
	// BlobRelocatedBytes were moved out of old blob files.
	BlobWrittenBytes, BlobReadBytes, BlobRelocatedBytes uint64
	// StallMicros is how long writes waited because RocksDB slowed or stopped them.
	StallMicros uint64
	// RateLimiterDrains counts the periods of 100 ms in which the whole rate limit was
	// used.
	RateLimiterDrains uint64
	// FileOpens counts opened data files.
	FileOpens uint64
	// postponedCompactions counts the compactions that RocksDB has put off because the disk had no room for them.
	postponedCompactions uint64
	// These count the lookups of single keys, the moves of iterators, and the keys of batched lookups.
	gets, seeks, nexts, prevs, multiGets uint64
}

// RowsRead counts the rows that were looked up or scanned, whether in memory or on the disk.
func (c Counters) RowsRead() uint64 { return c.gets + c.seeks + c.nexts + c.prevs + c.multiGets }

// Detail reads the statistics of levels and files. It takes less than a
// millisecond.
func (n *DB) Detail() (Detail, error) {
	var d Detail
	for cf := range FamilyCount {
		if C.snip_add_levels(n.rocks(), n.cf(cf), (*C.snip_levels)(unsafe.Pointer(&d))) == 0 {
			return Detail{}, fmt.Errorf("storage: RocksDB %s does not say what is on the levels of %s",
				LinkedVersion(), FamilyName(cf))
		}
		d.TableReaderBytes += n.FamilyProperty(cf, "estimate-table-readers-mem")
	}
	wal, err := n.walBytes()
	if err != nil {
		return Detail{}, fmt.Errorf("storage: size of the write-ahead log: %w", err)
	}
	d.WALBytes = wal
	return d, nil
}

// walBytes returns the size of the write-ahead log. No property tells it, so it looks
// at the files, some of which RocksDB deletes meanwhile.
func (n *DB) walBytes() (uint64, error) {
	entries, err := os.ReadDir(n.dir)
	if err != nil {
		return 0, err
	}
	var sum uint64
	for _, e := range entries {
		if filepath.Ext(e.Name()) != ".log" {
			continue
		}
		info, err := e.Info()
		if os.IsNotExist(err) {
			continue
		}
		if err != nil {
			return 0, err
		}
		sum += uint64(info.Size())
	}
	return sum, nil
}
