package storage

// #include "native.h"
import "C"

import (
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"unsafe"

	"github.com/linxGnu/grocksdb"

	"github.com/snipdb/snipdb/storage/snippet"
)

// This file estimates how many bytes of the files are waste: rows that have been deleted or replaced. Neither of its two
// estimates needs a record of deletions, so they also work after a restart, and for range deletions.

const (
	// A sample reads sampleBytes from each of at most sampledFiles table files.
	sampleBytes  = 128 * kib
	sampledFiles = 32
)

// waste is an estimate, in bytes.
type waste struct {
	total uint64
	// byFamily may add up to less than total, which extrapolates to the families that weren't counted.
	byFamily [familyCount]uint64
}

// waste counts rows, which costs next to nothing but misses a few large rows among many small ones. So on a disk that
// is close to its mark, it also reads a sample of the files.
func (db *DB) waste() (waste, error) {
	w, err := db.countedWaste()
	if err != nil {
		return waste{}, err
	}
	if spare, err := db.opts.spareBytes(db.dir); err != nil || spare >= 0 {
		return w, nil
	}
	var sum uint64
	for cf, sampled := range db.sampledWaste() {
		w.byFamily[cf] = max(w.byFamily[cf], sampled)
		sum += w.byFamily[cf]
	}
	w.total = max(w.total, sum)
	return w, nil
}

// countedWaste compares the number of rows that RocksDB has of documents, texts and vectors with the number that the
// collections count. The other column families are assumed to have the same share of waste.
func (db *DB) countedWaste() (w waste, err error) {
	colls, err := db.collections()
	if err != nil {
		return waste{}, err
	}
	alive := map[int]uint64{cfDocs: 0, cfText: 0, cfVectors: 0}
	for _, c := range colls {
		alive[cfDocs] += c.Documents
		alive[cfText] += c.Snippets
		alive[cfVectors] += c.Embedded + c.Next.Embedded + min(c.Retired.Below, c.Snippets)
	}
	var countedWaste, countedBytes uint64
	for cf, alive := range alive {
		bytes := db.fileBytes(cf)
		// RocksDB knows the garbage in blob files. For the other bytes, all rows are assumed to be equally large.
		known := min(bytes, db.familyProperty(cf, "live-blob-file-garbage-size"))
		w.byFamily[cf] = known
		if rows := db.rows(cf); rows > alive {
			w.byFamily[cf] += uint64(float64(bytes-known) * float64(rows-alive) / float64(rows))
		}
		countedWaste += w.byFamily[cf]
		countedBytes += bytes
	}
	w.total = uint64(float64(db.allFileBytes()) * float64(countedWaste) / float64(max(countedBytes, 1)))
	return w, nil
}

// sampledWaste looks the first rows of some table files up in the database, and so finds the dead ones. It chooses the
// files by systematic sampling, with a probability that is proportional to their size. It leaves out the vectors, whose
// rows are equally large.
func (db *DB) sampledWaste() (byFamily [familyCount]uint64) {
	files := slices.DeleteFunc(db.n.db.GetLiveFilesMetaData(), func(f grocksdb.LiveFileMetadata) bool {
		return familyOf(&f) == cfVectors
	})
	var total, end int64
	for _, f := range files {
		total += f.Size
	}
	// Lay the files end to end, and choose those that cover the middle of an interval.
	interval := total/sampledFiles + 1
	for _, f := range files {
		start := end
		end += f.Size
		if points := (end+interval/2)/interval - (start+interval/2)/interval; points > 0 {
			byFamily[familyOf(&f)] += uint64(db.deadShare(&f) * float64(points*interval))
		}
	}
	return byFamily
}

// deadShare returns the share of a table file's first bytes that is waste.
func (db *DB) deadShare(f *grocksdb.LiveFileMetadata) float64 {
	path := filepath.Join(db.dir, f.Name)
	text := (*C.char)(unsafe.Pointer(unsafe.StringData(path)))
	return float64(C.snip_dead_share(db.n.rocks(), db.n.cf(familyOf(f)), text, C.size_t(len(path)), sampleBytes))
}

// familyOf returns the column family of a table file.
func familyOf(f *grocksdb.LiveFileMetadata) int {
	return slices.Index(familyNames[:], f.ColumnFamilyName)
}

// collections returns all collections of the present state.
func (db *DB) collections() ([]snippet.Collection, error) {
	v, err := db.View()
	if err != nil {
		return nil, err
	}
	defer v.Close()
	return v.Collections("", 0)
}

var tableCounts = regexp.MustCompile(`# entries=(\d+); # deletions=(\d+);`)

// rows returns the number of rows in the files and memtables of a column family, including replaced and deleted rows
// but not tombstones.
func (db *DB) rows(cf int) uint64 {
	var entries, deletions uint64
	tables := db.n.db.GetPropertyCF("rocksdb.aggregated-table-properties", db.n.families[cf].h)
	if m := tableCounts.FindStringSubmatch(tables); m != nil {
		entries, _ = strconv.ParseUint(m[1], 10, 64)
		deletions, _ = strconv.ParseUint(m[2], 10, 64)
	}
	for _, memtables := range []string{"active-mem-table", "imm-mem-tables"} {
		entries += db.familyProperty(cf, "num-entries-"+memtables)
		deletions += db.familyProperty(cf, "num-deletes-"+memtables)
	}
	return entries - min(entries, deletions)
}
