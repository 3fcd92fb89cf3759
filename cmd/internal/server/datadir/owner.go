package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// Operators run the offline commands with sudo, because only the service's user can read its directory. The node
// couldn't open the files that root creates, so Close gives them to that user. Dropping root's privileges instead would
// keep a restore from reading backups and credentials that only root may read.

// owner is the user and group of a file. The zero value is root.
type owner struct{ uid, gid int }

func ownerOf(info fs.FileInfo) owner {
	stat := info.Sys().(*syscall.Stat_t)
	return owner{uid: int(stat.Uid), gid: int(stat.Gid)}
}

// nodeUser returns the user who should own the files that root creates in a data directory. That is the owner of the
// node's folder, or else the owner of the data directory. If the directory doesn't exist yet, it is the owner of the
// parent. nodeUser returns root if these belong to root, or if this process doesn't run as root.
func nodeUser(path string) owner {
	if os.Geteuid() != 0 {
		return owner{}
	}
	candidates := []string{At(path).Node(), path}
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		candidates = []string{filepath.Dir(filepath.Clean(path))}
	}
	for _, candidate := range candidates {
		if info, err := os.Stat(candidate); err == nil && ownerOf(info).uid != 0 {
			return ownerOf(info)
		}
	}
	return owner{}
}

// StaysWithRoot reports whether only root will be able to open what this process writes.
func (d *Dir) StaysWithRoot() bool { return os.Geteuid() == 0 && d.user.uid == 0 }

// returnFiles gives the node's files that belong to root to the node's user.
func (d *Dir) returnFiles() error {
	if d.user.uid == 0 {
		return nil
	}
	top, err := os.OpenRoot(d.path)
	if err != nil {
		return err
	}
	defer top.Close()
	if d.isNew {
		err = d.user.take(top, ".")
	}
	for _, file := range append(d.files(), d.lockFile(), d.restoring()) {
		err = errors.Join(err, d.user.take(top, filepath.Base(file)))
	}
	for _, folder := range d.folders() {
		err = errors.Join(err, d.user.take(top, filepath.Base(folder)), d.user.takeContents(folder))
	}
	if err != nil {
		return fmt.Errorf("give the files to the node's user: %w; run: sudo chown -R %d %s", err, d.user.uid, d.path)
	}
	return nil
}

// take makes o the owner of a file, if it exists and belongs to root. It doesn't follow a symbolic link.
func (o owner) take(dir *os.Root, name string) error {
	info, err := dir.Lstat(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil || ownerOf(info).uid != 0 {
		return err
	}
	return dir.Lchown(name, o.uid, o.gid)
}

// takeContents makes o the owner of all of root's files in a folder. The folder may be a symbolic link to another disk,
// but its target must already belong to o. Otherwise that user could take over any of root's files by linking to their
// folder.
func (o owner) takeContents(folder string) error {
	dir, err := os.OpenRoot(folder)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer dir.Close()
	if info, err := dir.Stat("."); err != nil || ownerOf(info).uid != o.uid {
		return err
	}
	return fs.WalkDir(dir.FS(), ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil, name == ".":
			return err
		case !belongsToVolume(name):
			return o.take(dir, name)
		case entry.IsDir():
			return fs.SkipDir
		}
		return nil
	})
}

// Explain adds advice to an error about the permissions of a file in the directory. It goes by the error's text,
// because RocksDB and Raft pass on nothing else.
func (d *Dir) Explain(err error) error {
	if err == nil || !strings.Contains(strings.ToLower(err.Error()), "permission denied") {
		return err
	}
	for _, path := range append(d.folders(), d.files()...) {
		if strings.Contains(err.Error(), path) {
			return d.adviseChown(err)
		}
	}
	return err
}

// explain is like Explain, but for this package's own errors, which wrap os.ErrPermission. A common cause is a new
// volume, which belongs to root.
func (d *Dir) explain(err error) error {
	if !errors.Is(err, os.ErrPermission) {
		return err
	}
	return d.adviseChown(err)
}

func (d *Dir) adviseChown(err error) error {
	return fmt.Errorf("%w; run this as the user that runs the node. If it is this one, the directory must exist and "+
		"belong to it: sudo chown -R %d:%d %s (for a container: on the host, with the folder that is mounted there)",
		err, os.Geteuid(), os.Getegid(), d.path)
}
