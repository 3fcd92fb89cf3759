package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/snipdb/snipdb/storage/atomicfile"
)

// restoring returns the marker file that keeps a node from starting until a restore has finished.
func (d *Dir) restoring() string { return filepath.Join(d.path, "RESTORING") }

// checkRestored returns an error, and releases the lock, if a restore into the directory didn't finish.
func (d *Dir) checkRestored() error {
	if _, err := os.Stat(d.restoring()); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return errors.Join(fmt.Errorf("the restore of a backup into %s did not finish: run `snipdb restore` again. "+
		"To start without the backup, delete %s and empty the folders node, log, state and snapshots beside it",
		d.path, d.restoring()), d.Close())
}

// BeginRestore locks a data directory that has no data of a node, and keeps nodes from starting in it until
// FinishRestore. Other files don't matter, such as a volume's lost+found or a model's cache. The caller must call
// FinishRestore or AbortRestore, and then Close.
func BeginRestore(path string) (*Dir, error) {
	user := nodeUser(path)
	_, err := os.Stat(path)
	isNew := errors.Is(err, fs.ErrNotExist)
	d, err := create(path)
	if err != nil {
		return nil, err
	}
	d.user = user
	d.isNew = isNew
	if err := d.markRestoring(); err != nil {
		return nil, errors.Join(d.explain(err), d.Close())
	}
	return d, nil
}

func (d *Dir) markRestoring() error {
	data, err := d.nodeData()
	if err != nil {
		return err
	}
	// This also refuses what a killed restore has left: since then, somebody may have moved a node's data back.
	if len(data) > 0 {
		return fmt.Errorf("the data directory %s is not empty: it has a node's data, such as %s. "+
			"Restore into another directory, or move away catalog*, models.json and what is in the folders "+
			"node, log, state and snapshots. Other files may stay", d.path, data[0])
	}
	if err := os.WriteFile(d.restoring(), nil, 0o600); err != nil {
		return fmt.Errorf("mark the data directory: %w", err)
	}
	return atomicfile.SyncDir(d.path)
}

// FinishRestore lets a node start in the directory.
func (d *Dir) FinishRestore() error {
	return errors.Join(os.Remove(d.restoring()), atomicfile.SyncDir(d.path))
}

// AbortRestore deletes what was written since BeginRestore, so that the restore can be repeated. The marker stays:
// a node that started here would form a new, empty cluster.
func (d *Dir) AbortRestore() error {
	data, err := d.nodeData()
	for _, path := range data {
		err = errors.Join(err, os.RemoveAll(path))
	}
	return err
}

// nodeData returns the paths of a node's data in the directory. It returns what is in the node's folders, not the
// folders, because each may be a mount point.
func (d *Dir) nodeData() (paths []string, err error) {
	for _, folder := range d.folders() {
		entries, err := os.ReadDir(folder)
		if err != nil {
			return nil, fmt.Errorf("read the data directory: %w", err)
		}
		for _, entry := range entries {
			if !belongsToVolume(entry.Name()) {
				paths = append(paths, filepath.Join(folder, entry.Name()))
			}
		}
	}
	for _, file := range d.files() {
		if _, err := os.Lstat(file); !errors.Is(err, fs.ErrNotExist) {
			paths = append(paths, file)
		}
	}
	return paths, nil
}

// belongsToVolume reports whether a name is one that a new volume may have: ext4's lost+found, or a hidden one, such
// as the .snapshot and .zfs of file servers. A node creates no such names.
func belongsToVolume(name string) bool {
	return name == "lost+found" || strings.HasPrefix(name, ".")
}
