package reclaim

import (
	"context"
	"encoding/binary"
	"slices"
	"time"

	"github.com/snipdb/snipdb/storage/internal/rocks"
)

// This file deletes the SST files of deleted collections directly. A compaction would drop them too, but RocksDB starts
// one only if there is as much free space as its input files take.

const (
	// lastLevel has nine tenths of the data. Deleting a file there can't uncover an older version of a row.
	lastLevel = rocks.Levels - 1
	// oldViewsTimeout is how long to wait for views that may still read a deleted collection.
	oldViewsTimeout = 3 * time.Second
)

// removeDeadFiles removes the files that have nothing but rows of a deleted collection.
func (r *Reclaimer) removeDeadFiles(ctx context.Context) error {
	// List the files before the collections. A collection with rows in a listed file was then created before the
	// collections are read, so if it is missing there, it has been deleted, and its id is never reused.
	files := r.db.Files()
	colls, err := r.Collections()
	if err != nil {
		return err
	}
	alive := map[uint32]bool{}
	for _, c := range colls {
		alive[c.ID] = true
	}
	files = slices.DeleteFunc(files, func(f rocks.File) bool {
		id, ok := onlyCollection(&f)
		return !ok || alive[id]
	})
	if len(files) == 0 {
		return nil
	}
	// Deleting a file ignores RocksDB's snapshots, so a view from before the collection was deleted would lose rows.
	if !r.viewsEnd(ctx) {
		return nil
	}
	if err := r.db.Flush(); err != nil { // so that a power failure can't undo the deletion of the collection
		return err
	}
	for _, f := range files {
		r.db.DeleteFile(&f)
	}
	return nil
}

// onlyCollection returns the collection to which all rows of a file belong, if the file is in the last level. It
// ignores the SST files of vectors: they are small, and only a compaction accounts their blobs as garbage.
func onlyCollection(f *rocks.File) (id uint32, ok bool) {
	switch rocks.FamilyOf(f) {
	case rocks.Docs, rocks.Listing, rocks.SnippetMeta, rocks.Text, rocks.Words:
	default:
		return 0, false
	}
	if f.Level != lastLevel || len(f.SmallestKey) < 4 || len(f.LargestKey) < 4 {
		return 0, false
	}
	id = binary.BigEndian.Uint32(f.SmallestKey)
	return id, id == binary.BigEndian.Uint32(f.LargestKey)
}

// viewsEnd waits until all views of older states are closed. It returns false after oldViewsTimeout.
func (r *Reclaimer) viewsEnd(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, oldViewsTimeout)
	defer cancel()
	newest := r.db.Sequence()
	for {
		if r.db.Property("num-snapshots") == 0 || r.db.Property("oldest-snapshot-sequence") >= newest {
			return true
		}
		select {
		case <-ctx.Done():
			return false
		case <-time.After(oldViewsTimeout / 100):
		}
	}
}
