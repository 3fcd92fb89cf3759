package rocks

// #include "native.h"
import "C"

import (
	"fmt"
	"path/filepath"
	"slices"

	"github.com/linxGnu/grocksdb"
)

// This file has the calls with which space is reclaimed: those for manual compactions, and those about files.

type (
	// File describes a table file.
	File = grocksdb.LiveFileMetadata
	// Range is a range of keys without its upper bound.
	Range = grocksdb.Range
)

// Files returns the table files of the current version.
func (n *DB) Files() []File { return n.db.GetLiveFilesMetaData() }

// DeleteFile deletes a table file of the last level. It does nothing if the file is being compacted, or is gone.
func (n *DB) DeleteFile(f *File) { n.db.DeleteFile(f.Name) }

// Sequence returns the sequence number of the last write.
func (n *DB) Sequence() uint64 { return n.db.GetLatestSequenceNumber() }

// Sizes estimates how many bytes of the files each range takes.
func (n *DB) Sizes(cf int, ranges []Range) ([]uint64, error) {
	return n.db.GetApproximateSizesCF(n.families[cf].h, ranges)
}

// SetOptions changes some of RocksDB's options of a column family.
func (n *DB) SetOptions(cf int, names, values []string) error {
	return n.db.SetOptionsCF(n.families[cf].h, names, values)
}

// SetOption changes one of RocksDB's options of a column family.
func (n *DB) SetOption(cf int, name, value string) error {
	return n.SetOptions(cf, []string{name}, []string{value})
}

// FamilyOf returns the column family of a table file.
func FamilyOf(f *File) int {
	return slices.Index(familyNames[:], f.ColumnFamilyName)
}

// DeadShare returns the share of waste in a sample of a table file, which begins at the key from.
func (n *DB) DeadShare(f *File, from []byte, sampleBytes int) float64 {
	path := filepath.Join(n.dir, f.Name)
	return float64(C.snip_dead_share(n.rocks(), n.cf(FamilyOf(f)),
		bytePointer([]byte(path)), C.size_t(len(path)), bytePointer(from), C.size_t(len(from)), C.size_t(sampleBytes)))
}

// CompactFamily compacts a column family. blobs is the fraction of the family's blob files to rewrite, oldest first,
// counted in files and not in bytes. If blobs is above 0, the last level is rewritten as well.
func (n *DB) CompactFamily(cf int, blobs float64) error {
	var text *C.char
	C.snip_compact(n.rocks(), n.cf(cf), C.double(blobs), 0, &text)
	return cError(text)
}

// RewriteVectors is CompactFamily for all blob files, but also rewrites the tables that background compactions make
// meanwhile. It may copy a vector twice.
func (n *DB) RewriteVectors() error {
	var text *C.char
	C.snip_compact(n.rocks(), n.cf(Vectors), 1, 1, &text)
	return cError(text)
}

// CompactRange flushes the memtable if it has keys of a range, and compacts the files that have some. The range
// includes both ends.
func (n *DB) CompactRange(cf int, lo, hi []byte) error {
	var text *C.char
	C.snip_compact_range(n.rocks(), n.cf(cf), bytePointer(lo), C.size_t(len(lo)),
		bytePointer(hi), C.size_t(len(hi)), &text)
	return cError(text)
}

// CancelCompactions makes all manual compactions fail, also those that run, until AllowCompactions is called.
func (n *DB) CancelCompactions() { C.snip_compact_allow(n.rocks(), 0) }
func (n *DB) AllowCompactions()  { C.snip_compact_allow(n.rocks(), 1) }

// KeepFiles stops the deletion of obsolete files.
func (n *DB) KeepFiles() error { return n.db.DisableFileDeletions() }

// ScanForObsoleteFiles makes RocksDB scan its directory, and delete the files that it doesn't need. It has no call for
// that, but scans when deletions are allowed again.
func (n *DB) ScanForObsoleteFiles() error {
	if err := n.KeepFiles(); err != nil {
		return err
	}
	return n.db.EnableFileDeletions(false)
}

// OldestBlobFile returns the name of the oldest blob file in use. If there is none, no file has that name.
func (n *DB) OldestBlobFile() string {
	return fmt.Sprintf("%06d.blob", C.snip_oldest_blob_file(n.rocks(), n.cf(Vectors)))
}

// LiveBlobBytes returns the size of each blob file without its garbage, the oldest file first.
func (n *DB) LiveBlobBytes() []int64 {
	sizes := make([]int64, 256)
	for {
		files := int(C.snip_live_blob_bytes(n.rocks(), n.cf(Vectors), (*C.int64_t)(&sizes[0]),
			C.size_t(len(sizes))))
		if files <= len(sizes) {
			return sizes[:files]
		}
		sizes = make([]int64, 2*files)
	}
}
