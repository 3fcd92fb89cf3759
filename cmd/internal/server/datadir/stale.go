package datadir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// StaleBytes returns the size of the data files that the live database no longer uses, but that a snapshot's hard links
// keep on disk. Taking a new snapshot frees this space. live is the folder of the live database. The result is 0 if
// snapshots are on another disk.
func (d *Dir) StaleBytes(live, snapshotID string) (bytes uint64) {
	var state unix.Stat_t
	if unix.Stat(live, &state) != nil {
		return 0
	}
	// Errors are ignored, because a newer snapshot may remove this one meanwhile.
	_ = filepath.WalkDir(filepath.Join(d.Snapshots(), snapshotID), func(path string, _ fs.DirEntry, _ error) error {
		var file unix.Stat_t
		// Only tables and blob files are hard-linked into a snapshot. Other files are always copied.
		isData := filepath.Ext(path) == ".sst" || filepath.Ext(path) == ".blob"
		if !isData || unix.Stat(path, &file) != nil || file.Dev != state.Dev || file.Nlink > 1 {
			return nil
		}
		// Check that the live database has really dropped the file. Hard links don't work between two mounts of one
		// file system, so the snapshot may have a copy of a file that is still in use.
		if _, err := os.Stat(filepath.Join(live, filepath.Base(path))); errors.Is(err, fs.ErrNotExist) {
			bytes += uint64(file.Size)
		}
		return nil
	})
	return bytes
}
