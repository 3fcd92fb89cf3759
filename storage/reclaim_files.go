package storage

import (
	"context"
	"encoding/binary"
	"slices"
	"time"

	"github.com/linxGnu/grocksdb"
)

// This file removes the files of deleted collections without a compaction, for which RocksDB wants as much room as they
// take.

const (
	// lastLevel has nine tenths of the data. No older row can show again when one of its files goes.
	lastLevel = Levels - 1
	// viewPatience is how long views from before the deletion may take to end.
	viewPatience = 3 * time.Second
)

// removeDeadFiles removes the files that have nothing but rows of a deleted collection.
func (db *DB) removeDeadFiles(ctx context.Context) error {
	// The files come first. A collection with rows in one was created before the view, and ids are never used again.
	files := db.n.db.GetLiveFilesMetaData()
	colls, err := db.collections()
	if err != nil {
		return err
	}
	alive := map[uint32]bool{}
	for _, c := range colls {
		alive[c.ID] = true
	}
	files = slices.DeleteFunc(files, func(f grocksdb.LiveFileMetadata) bool {
		id, ok := onlyCollection(&f)
		return !ok || alive[id]
	})
	if len(files) == 0 || !db.viewsEnd(ctx) {
		return nil
	}
	if err := db.n.flush(); err != nil { // so that no loss of power takes the deletion back
		return err
	}
	for _, f := range files {
		db.n.db.DeleteFile(f.Name) // RocksDB keeps one that it compacts, or has compacted
	}
	return nil
}

// onlyCollection returns the collection of all rows in a file of the last level. Files of vectors are left out: they
// are small, and only a compaction tells the blob files what is gone.
func onlyCollection(f *grocksdb.LiveFileMetadata) (id uint32, ok bool) {
	switch slices.Index(familyNames[:], f.ColumnFamilyName) {
	case cfDocs, cfListing, cfSnippetMeta, cfText, cfWords:
	default:
		return 0, false
	}
	if f.Level != lastLevel || len(f.SmallestKey) < 4 || len(f.LargestKey) < 4 {
		return 0, false
	}
	id = binary.BigEndian.Uint32(f.SmallestKey)
	return id, id == binary.BigEndian.Uint32(f.LargestKey)
}

// viewsEnd waits until no view shows an older state than the present one, and reports whether that came in time.
func (db *DB) viewsEnd(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, viewPatience)
	defer cancel()
	newest := db.n.db.GetLatestSequenceNumber()
	for {
		if db.property("num-snapshots") == 0 || db.property("oldest-snapshot-sequence") >= newest {
			return true
		}
		select {
		case <-ctx.Done():
			return false
		case <-time.After(viewPatience / 100):
		}
	}
}
