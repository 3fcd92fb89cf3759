// Package datadir has the layout and the lock of a node's data directory. The server and the offline commands share it.
// restore.go prepares a directory for a restore, and cleans up after one that fails. owner.go keeps the files
// accessible for the node's user. damage.go says what to do about a damaged state.
package datadir

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/snipdb/snipdb/cluster/raftlog"
	"github.com/snipdb/snipdb/storage/diskspace"
)

// Dir is the data directory of one node. Only the process that holds its lock may use it;
// the offline commands lock it too.
//
//	LOCK        locked by the process that uses the directory
//	node/       the node's identity and votes (package cluster)
//	log/        the Raft log (package cluster/raftlog)
//	state/      the documents (package storage)
//	RESTORING   exists while a backup is restored, and keeps the node from starting
//	snapshots/  checkpoints of the state (package fsm/snapshot)
//	models.json the commits of the models from Hugging Face (package node)
//	catalog     only with several shards: a copy of the catalog (package cluster/shards)
//	catalog.ids only in the shard default: what this node's last rebuild of the id index has covered
//
// The directory and each of its folders may be a mount point, and may have other files, which are left alone. state and
// snapshots should be on the same file system, because snapshots are hard links there, and copies otherwise.
type Dir struct {
	path string
	lock *os.File
	// user is the node's user. Close makes it the owner of the files that an offline command has created as root. If
	// isNew is set, that user also becomes the owner of the directory itself.
	user  owner
	isNew bool
}

// At returns the data directory at a path without creating or locking it.
func At(path string) *Dir { return &Dir{path: path} }

// Path returns the path of the data directory itself.
func (d *Dir) Path() string { return d.path }

// Node returns the directory of the node's identity and votes.
func (d *Dir) Node() string { return filepath.Join(d.path, "node") }

// Log returns the directory of the Raft log.
func (d *Dir) Log() string { return filepath.Join(d.path, "log") }

// State returns the directory of the state machine's database.
func (d *Dir) State() string { return filepath.Join(d.path, "state") }

// Snapshots returns the directory of the Raft snapshots.
func (d *Dir) Snapshots() string { return filepath.Join(d.path, "snapshots") }

// Catalog returns the file with the node's copy of the catalog.
func (d *Dir) Catalog() string { return filepath.Join(d.path, "catalog") }

// Models returns the file with the commits of the node's models.
func (d *Dir) Models() string { return filepath.Join(d.path, "models.json") }

// folders returns the folders that hold a node's data.
func (d *Dir) folders() []string { return []string{d.Node(), d.Log(), d.State(), d.Snapshots()} }

// files returns the node's data files that are directly in the data directory, outside its folders.
func (d *Dir) files() []string { return []string{d.Catalog(), d.Catalog() + ".ids", d.Models()} }

func (d *Dir) lockFile() string { return filepath.Join(d.path, "LOCK") }

// Open locks the data directory. It creates what is missing, accessible only for this
// user.
func Open(path string) (*Dir, error) {
	d, err := create(path)
	if err != nil {
		return d, err
	}
	return d, d.checkRestored()
}

// create makes the folders that are missing, and takes the lock.
func create(path string) (*Dir, error) {
	d := &Dir{path: path}
	for _, folder := range d.folders() {
		if err := os.MkdirAll(folder, 0o700); err != nil {
			return nil, d.explain(fmt.Errorf("make the data directory: %w", err))
		}
	}
	return d, d.takeLock()
}

// OpenExisting locks an existing data directory, for the offline commands.
func OpenExisting(path string) (*Dir, error) {
	d := &Dir{path: path, user: nodeUser(path)}
	_, err := os.Stat(d.Node())
	if errors.Is(err, os.ErrPermission) {
		return nil, d.explain(err)
	}
	if err != nil {
		return nil, fmt.Errorf("%s is not a data directory of snipdb: %w", path, err)
	}
	if err := d.takeLock(); err != nil {
		return d, err
	}
	return d, d.checkRestored()
}

// takeLock locks the directory with flock. The kernel releases that lock when the process ends, so a crash leaves no
// stale lock behind.
func (d *Dir) takeLock() error {
	file, err := os.OpenFile(d.lockFile(), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return d.explain(fmt.Errorf("lock the data directory: %w", err))
	}
	if err := unix.Flock(int(file.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		_ = file.Close()
		if errors.Is(err, unix.EWOULDBLOCK) {
			return fmt.Errorf("another snipdb process uses the data directory %s: stop it first", d.path)
		}
		return fmt.Errorf("lock the data directory %s: %w", d.path, err)
	}
	d.lock = file
	return nil
}

// Close releases the lock, if it is held. If root has run an offline command, Close first makes the node's user the
// owner of the files.
func (d *Dir) Close() error {
	if d.lock == nil {
		return nil
	}
	lock := d.lock
	d.lock = nil
	return errors.Join(d.returnFiles(), lock.Close())
}

// Free returns the free bytes for unprivileged users, and the total bytes, of the file system that has the state.
func (d *Dir) Free() (free, total uint64, err error) { return d.freeAt(d.State()) }

// SeparateLogDisk returns a function like Free for the disk of the Raft log, or nil if that is the disk of the state.
func (d *Dir) SeparateLogDisk() func() (free, total uint64, err error) {
	var log, state unix.Stat_t
	if unix.Stat(d.Log(), &log) != nil || unix.Stat(d.State(), &state) != nil || log.Dev == state.Dev {
		return nil
	}
	return func() (free, total uint64, err error) { return d.freeAt(d.Log()) }
}

func (d *Dir) freeAt(folder string) (free, total uint64, err error) {
	free, total, err = diskspace.Measure(folder)
	if errors.Is(err, os.ErrNotExist) { // the first start creates it
		return diskspace.Measure(d.path)
	}
	return free, total, err
}

var errNoLog = errors.New("there is no Raft log: the node has never run, or its log is lost")

// OpenLog opens the Raft log for the offline commands. It doesn't create one.
func (d *Dir) OpenLog() (raftlog.Store, error) {
	found, err := raftlog.HasFiles(d.Log())
	if err != nil {
		return nil, err
	}
	if !found {
		return nil, fmt.Errorf("%s: %w", d.Log(), errNoLog)
	}
	return raftlog.OpenFiles(d.Log(), raftlog.FilesOptions{})
}
