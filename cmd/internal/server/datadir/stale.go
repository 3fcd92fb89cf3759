package datadir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// StaleBytes returns the size of the data files that the state has replaced and that only a snapshot still links. A new
// snapshot frees them. live is the folder of the live database. It returns 0 if snapshots are on another disk.
func (d *Dir) StaleBytes(live, snapshotID string) (bytes uint64) {
	var state unix.Stat_t
	if unix.Stat(live, &state) != nil {
		return 0
	}
	// Errors are ignored, because a newer snapshot may remove this one meanwhile.
	_ = filepath.WalkDir(filepath.Join(d.Snapshots(), snapshotID), func(path string, _ fs.DirEntry, _ error) error {
		var file unix.Stat_t
		isData := filepath.Ext(path) == ".sst" || filepath.Ext(path) == ".blob" // the others are always copies
		if !isData || unix.Stat(path, &file) != nil || file.Dev != state.Dev || file.Nlink > 1 {
			return nil
		}
		// Between two mounts of one file system, a file with one link may be a copy of one that is in use.
		if _, err := os.Stat(filepath.Join(live, filepath.Base(path))); errors.Is(err, fs.ErrNotExist) {
			bytes += uint64(file.Size)
		}
		return nil
	})
	return bytes
}
