package storage

// #include "native.h"
import "C"

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"time"

	"github.com/snipdb/snipdb/storage/snippet"
)

// This file gives the space of deleted data back. RocksDB does that only when new writes make it compact, and a node
// that has given data away, or whose disk is low, may get none.

const (
	// wasteShare is how much of the files may be of deleted data: one part in five. Levels that RocksDB keeps in shape
	// have half of that.
	wasteShare = 5
	// urgency is how many times less waste is worth a compaction when the disk is nearly low.
	urgency = 10
)

// Reclaim compacts the live database if much of its files is of deleted data, which may take long. snapshot is the size
// of the newest one. again says that the next one should be taken, also after an error: it has links to files that the
// database needs no more.
func (st *Store) Reclaim(ctx context.Context, snapshot uint64) (again bool, err error) {
	db, release := st.DB()
	defer release()
	if err := db.enter("compact"); err != nil {
		return false, err
	}
	defer db.pins.release()
	share, err := db.waste()
	if err != nil {
		return false, err
	}
	files := uint64(0)
	for cf := range familyCount {
		files += db.fileBytes(cf)
	}
	waste := uint64(share * float64(files))
	if !db.worth(waste, files) {
		return db.worth(snapshot-min(snapshot, files), snapshot), nil
	}
	db.log.Info("compacting, to give the space of deleted data back", "component", "storage", "bytes", waste)
	stop := db.watchCompaction(func() bool {
		g := st.current.Load()
		return ctx.Err() == nil && g != nil && g.db == db && db.room() > 0
	})
	defer stop()
	if err := errors.Join(db.removeDeadFiles(ctx), db.compactAll()); err != nil {
		return true, fmt.Errorf("storage: compact %s: %w", db.dir, err)
	}
	return true, nil
}

// worth reports whether so much waste in files of a size is worth removing.
func (db *DB) worth(waste, of uint64) bool {
	if spare, err := db.opts.spareBytes(db.dir); err == nil && spare < 0 {
		waste *= urgency
	}
	least := db.limits.leastWaste
	if mark := db.opts.DiskLowBytes; mark > 0 { // on a small disk, less counts
		least = min(least, uint64(mark)/2)
	}
	return waste >= of/wasteShare && waste >= least
}

// room returns how much a compaction may write without bringing the node near to refusing log entries.
func (db *DB) room() int64 {
	free, _ := freeBytes(db.dir) // 0 if it isn't known
	return free - db.opts.DiskLowBytes/2
}

func (db *DB) fileBytes(cf int) uint64 {
	return db.familyProperty(cf, "live-sst-files-size") + db.familyProperty(cf, "live-blob-file-size")
}

// waste estimates which share of the files of documents, texts and vectors is of deleted ones, from how many more rows
// RocksDB has than the collections. The other families grow with these.
func (db *DB) waste() (share float64, err error) {
	colls, err := db.collections()
	if err != nil {
		return 0, err
	}
	alive := map[int]uint64{cfDocs: 0, cfText: 0, cfVectors: 0}
	for _, c := range colls {
		alive[cfDocs] += c.Documents
		alive[cfText] += c.Snippets
		alive[cfVectors] += c.Embedded
	}
	var waste, of uint64
	for cf, alive := range alive {
		bytes := db.fileBytes(cf)
		known := min(bytes, db.familyProperty(cf, "live-blob-file-garbage-size"))
		waste, of = waste+known, of+bytes
		if rows := db.rows(cf); rows > alive {
			waste += uint64(float64(bytes-known) * float64(rows-alive) / float64(rows))
		}
	}
	return float64(waste) / float64(max(of, 1)), nil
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

// rows returns how many rows a family has in files and memtables, also those that were replaced or deleted.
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

// compactAll compacts each family, and then copies the vectors out of blob files with much waste. RocksDB leaves those
// out when it looks for room, so only the oldest files are taken for which there is enough.
func (db *DB) compactAll() (first error) {
	compact := func(cf int, blobs float64) {
		var text *C.char
		C.snip_compact(db.n.rocks(), db.n.cf(cf), C.double(blobs), &text)
		if err := cError(text); first == nil { // if one is too large for the room, the others may make some
			first = err
		}
	}
	for cf := range familyCount {
		compact(cf, 0)
	}
	blobs := db.familyProperty(cfVectors, "live-blob-file-size")
	waste := db.familyProperty(cfVectors, "live-blob-file-garbage-size")
	if room := db.room(); room > 0 && db.worth(2*waste, blobs) { // or the next few deletions would start it all again
		compact(cfVectors, min(1, float64(room)/2/float64(blobs)))
	}
	return first
}

// watchCompaction cancels compactions on request once they may not go on, until stop is called.
func (db *DB) watchCompaction(goOn func() bool) (stop func()) {
	done, cancelled := make(chan struct{}), make(chan bool)
	go func() {
		ticker := time.NewTicker(100 * time.Millisecond)
		defer ticker.Stop()
		for goOn() {
			select {
			case <-done:
				cancelled <- false
				return
			case <-ticker.C:
			}
		}
		C.snip_compact_allow(db.n.rocks(), 0)
		cancelled <- true
	}()
	return func() {
		close(done)
		if <-cancelled {
			C.snip_compact_allow(db.n.rocks(), 1)
		}
	}
}
