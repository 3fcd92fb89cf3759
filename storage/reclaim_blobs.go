package storage

// #include "native.h"
import "C"

// This file rewrites the blob files, which have the vectors. RocksDB's check for free space before a compaction ignores
// blob files, so their room is planned here.

// Each flush with vectors leaves a blob file, however few they are. The files are merged when there are
// spareBlobFiles more than their bytes would fill at smallBlobFileBytes each.
const (
	spareBlobFiles     = 256
	smallBlobFileBytes = 8 * mib
)

// blobsAreFragmented reports whether the vectors are in so many small files that merging them is worth rewriting all.
func (db *DB) blobsAreFragmented() bool {
	filled := db.familyProperty(cfVectors, "live-blob-file-size") / db.limits.smallBlobFile
	return db.familyProperty(cfVectors, "num-blob-files") > filled+db.limits.spareBlobFiles
}

// compactVectors drops the rows of deleted vectors, which tells RocksDB the garbage in each blob file. If there is much
// garbage, it then rewrites as many blob files as fit above a floor.
func (db *DB) compactVectors(floor int64) error {
	if err := db.compactFamily(cfVectors, 0); err != nil {
		return err
	}
	blobs := db.familyProperty(cfVectors, "live-blob-file-size")
	waste := db.familyProperty(cfVectors, "live-blob-file-garbage-size")
	// With half the usual threshold, because otherwise the next few deletions would start all compactions again.
	if !db.worth(2*waste, blobs) {
		return nil
	}
	cutoff := db.blobCutoff(floor)
	if cutoff == 0 {
		return errNoRoom
	}
	return db.compactFamily(cfVectors, cutoff)
}

// blobCutoff returns the largest age cutoff with which a rewrite of the blob files fits above a floor.
func (db *DB) blobCutoff(floor int64) float64 {
	tables := db.familyProperty(cfVectors, "live-sst-files-size") // they point to the blobs, so they are rewritten too
	return ageCutoff(db.liveBlobBytes(), db.roomAbove(floor)-int64(tables))
}

// ageCutoff returns RocksDB's blob_garbage_collection_age_cutoff for as many of the oldest files as fit into some room.
// RocksDB takes the cutoff as a share of the number of files, whatever their sizes.
func ageCutoff(sizes []int64, room int64) float64 {
	const nudge = 1e-6 // RocksDB rounds the number of files down, so a rounding error would cost a file
	for fitting, size := range sizes {
		room -= size
		switch {
		case room < 0 && fitting == 0:
			return 0
		case room < 0:
			return (float64(fitting) + nudge) / float64(len(sizes))
		}
	}
	return 1
}

// liveBlobBytes returns the size of each blob file without its garbage, the oldest file first.
func (db *DB) liveBlobBytes() []int64 {
	sizes := make([]int64, spareBlobFiles)
	for {
		files := int(C.snip_live_blob_bytes(db.n.rocks(), db.n.cf(cfVectors), (*C.int64_t)(&sizes[0]),
			C.size_t(len(sizes))))
		if files <= len(sizes) {
			return sizes[:files]
		}
		sizes = make([]int64, 2*files)
	}
}
