package storage

// #include "native.h"
import "C"

import (
	"bytes"
	"math/big"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"unsafe"

	"github.com/linxGnu/grocksdb"

	"github.com/snipdb/snipdb/storage/snippet"
)

// This file estimates how many bytes of the files are waste: rows that have been deleted or replaced. Neither of its
// two estimates needs a record of deletions, so they also work after a restart, and for range deletions.

const (
	// An estimate reads sampleCount samples of sampleBytes each.
	sampleBytes = 128 * kib
	sampleCount = 32
	// bisectedKeyBytes is how many bytes of a key the search for a sample's position considers.
	bisectedKeyBytes = 96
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
	if !db.isNearlyLow() {
		return w, nil
	}
	var sum uint64
	for cf, sampled := range db.currentSample().byFamily {
		w.byFamily[cf] = max(w.byFamily[cf], sampled)
		sum += w.byFamily[cf]
	}
	w.total = max(w.total, sum)
	return w, nil
}

// wasteSample is a result of sampledWaste, and the state of the column families for which it holds.
type wasteSample struct {
	state    [familyCount]familyState
	byFamily [familyCount]uint64
}

// familyState changes whenever the waste of a column family may have changed.
type familyState struct {
	// version changes with each flush and compaction.
	version uint64
	// writes counts the entries of the memtable.
	writes uint64
}

// currentSample returns the last sample, or takes a new one if the database has changed. So an idle node reads nothing.
func (db *DB) currentSample() *wasteSample {
	var state [familyCount]familyState
	for cf := range familyCount {
		writes := "num-entries-active-mem-table"
		if cf == cfMeta { // even an idle node replaces its position and its clock, which are tiny
			writes = "num-deletes-active-mem-table"
		}
		state[cf] = familyState{db.familyProperty(cf, "current-super-version-number"), db.familyProperty(cf, writes)}
	}
	sample := db.lastSample.Load()
	if sample == nil || sample.state != state {
		sample = &wasteSample{state, db.sampledWaste()}
		db.lastSample.Store(sample)
	}
	return sample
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

// sampledWaste looks some rows of the table files up in the database, and so finds the dead ones. It uses systematic
// sampling by bytes. It leaves out the vectors, whose rows are equally large.
func (db *DB) sampledWaste() (byFamily [familyCount]uint64) {
	files := slices.DeleteFunc(db.n.db.GetLiveFilesMetaData(), func(f grocksdb.LiveFileMetadata) bool {
		return familyOf(&f) == cfVectors
	})
	var total, end int64
	for _, f := range files {
		total += f.Size
	}
	// Lay the files end to end, and take a sample in the middle of each interval.
	interval := total/sampleCount + 1
	position := interval / 2
	for _, f := range files {
		start := end
		end += f.Size
		for ; position < end; position += interval {
			from := db.keyAt(&f, float64(position-start)/float64(f.Size))
			byFamily[familyOf(&f)] += uint64(db.deadShare(&f, from) * float64(interval))
		}
	}
	return byFamily
}

// keyAt returns a key that lies about that share of the bytes into a table file's range. RocksDB can only say how many
// bytes lie before a key, so this bisects the keys as if they were numbers.
func (db *DB) keyAt(f *grocksdb.LiveFileMetadata, share float64) []byte {
	bytesBefore := func(key []byte) uint64 {
		if bytes.Compare(key, f.SmallestKey) <= 0 {
			return 0
		}
		span := []grocksdb.Range{{Start: f.SmallestKey, Limit: key}}
		sizes, err := db.n.db.GetApproximateSizesCF(db.n.families[familyOf(f)].h, span)
		if err != nil {
			return 0
		}
		return sizes[0]
	}
	numberOf := func(key []byte) *big.Int {
		padded := make([]byte, bisectedKeyBytes)
		copy(padded, key)
		return new(big.Int).SetBytes(padded)
	}
	keyOf := func(number *big.Int) []byte { return number.FillBytes(make([]byte, bisectedKeyBytes)) }

	lo, hi := numberOf(f.SmallestKey), numberOf(f.LargestKey)
	below, above := uint64(0), bytesBefore(f.LargestKey)
	target := uint64(share * float64(above))
	found := f.SmallestKey
	for above-below > sampleBytes {
		middle := new(big.Int).Add(lo, hi)
		middle.Rsh(middle, 1)
		if middle.Cmp(lo) == 0 { // a single row is larger than a sample
			break
		}
		// A compaction may change the sizes meanwhile, so they are kept within the bounds.
		key := keyOf(middle)
		if before := min(max(bytesBefore(key), below), above); before <= target {
			lo, below, found = middle, before, key
		} else {
			hi, above = middle, before
		}
	}
	return found
}

// deadShare returns the share of waste in a sample of a table file, which begins at the key from.
func (db *DB) deadShare(f *grocksdb.LiveFileMetadata, from []byte) float64 {
	path := filepath.Join(db.dir, f.Name)
	pathText := (*C.char)(unsafe.Pointer(unsafe.StringData(path)))
	fromText := (*C.char)(unsafe.Pointer(unsafe.SliceData(from)))
	return float64(C.snip_dead_share(db.n.rocks(), db.n.cf(familyOf(f)),
		pathText, C.size_t(len(path)), fromText, C.size_t(len(from)), sampleBytes))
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
