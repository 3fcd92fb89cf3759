package reclaim

import "github.com/snipdb/snipdb/storage/internal/rocks"

// This file rewrites the blob files, which hold the vectors. RocksDB's check for free space before a compaction ignores
// blob files, so this file works out how many of them there is room to rewrite.

// Each flush that contains vectors creates a blob file, even for a single vector. The files are merged when their
// number exceeds (total size / smallBlobFileBytes) + spareBlobFiles.
const (
	spareBlobFiles     = 256
	smallBlobFileBytes = 8 * mib
)

// blobsAreFragmented reports whether the vectors are in so many small files that merging them is worth rewriting all.
func (r *Reclaimer) blobsAreFragmented() bool {
	filled := r.db.FamilyProperty(rocks.Vectors, "live-blob-file-size") / r.smallBlobFile
	return r.db.FamilyProperty(rocks.Vectors, "num-blob-files") > filled+r.spareBlobFiles
}

// compactVectors first compacts away the rows of deleted vectors, from which RocksDB learns how much garbage each blob
// file has. If there is much garbage, it then rewrites as many blob files as it can while leaving floor bytes free.
func (r *Reclaimer) compactVectors(floor int64) error {
	if err := r.db.CompactFamily(rocks.Vectors, 0); err != nil {
		return err
	}
	blobs := r.db.FamilyProperty(rocks.Vectors, "live-blob-file-size")
	waste := r.db.FamilyProperty(rocks.Vectors, "live-blob-file-garbage-size")
	// Doubling the waste halves the share that is worth a compaction. If garbage just below the usual share stayed,
	// the next few deletions would start all compactions again.
	if !r.worth(2*waste, blobs) {
		return nil
	}
	cutoff := r.blobCutoff(floor)
	if cutoff == 0 {
		return errNoRoom
	}
	return r.db.CompactFamily(rocks.Vectors, cutoff)
}

// blobCutoff returns the largest age cutoff with which a rewrite of the blob files leaves floor bytes free.
func (r *Reclaimer) blobCutoff(floor int64) float64 {
	// The table files point to the blobs, so they are rewritten too.
	tables := r.db.FamilyProperty(rocks.Vectors, "live-sst-files-size")
	return ageCutoff(r.db.LiveBlobBytes(), r.roomAbove(floor)-int64(tables))
}

// ageCutoff returns the blob_garbage_collection_age_cutoff that selects as many of the oldest files as fit into room
// bytes. RocksDB takes the cutoff as a fraction of the number of files, whatever their sizes.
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
