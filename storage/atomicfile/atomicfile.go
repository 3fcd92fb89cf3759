// Package atomicfile replaces files atomically and durably: it writes a temporary file, syncs it, renames it, and syncs
// the directory. It is importable only because several top-level folders need it, and isn't meant for other programs.
package atomicfile

import (
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
)

// Options configure one Write.
type Options struct {
	// Mode is the file's permissions, before the umask.
	Mode fs.FileMode
	// Shared says that several goroutines or processes may write the path at once. Each then has a temporary file with
	// a random name, which a crash leaves behind. Otherwise the name is the path plus ".tmp", and the next Write
	// replaces what a crash has left.
	Shared bool
	// BeforeRename and AfterRename are for the caller's failpoints, and may be nil. An error of BeforeRename ends the
	// Write, and leaves the old file in place.
	BeforeRename func() error
	AfterRename  func()
}

// Write creates or replaces the file at path. Readers see the old content or the new one, also after a power cut. Once
// Write has returned nil, a power cut can't bring the old content back, except where SyncDir does nothing. After an
// error, the file may have either. Calls for one path must not overlap, unless all of them set Options.Shared.
func Write(path string, content io.Reader, o Options) error {
	temporary := path + ".tmp"
	if o.Shared {
		temporary = path + "." + rand.Text() + ".tmp"
	}
	// The content must be durable before the rename is, or a power cut could leave an empty file under the final name.
	err := writeSynced(temporary, content, o.Mode)
	if err == nil && o.BeforeRename != nil {
		err = o.BeforeRename()
	}
	if err == nil {
		err = os.Rename(temporary, path)
	}
	if err != nil {
		_ = os.Remove(temporary) // it may not exist
		return err
	}
	if o.AfterRename != nil {
		o.AfterRename()
	}
	return SyncDir(filepath.Dir(path))
}

func writeSynced(path string, content io.Reader, mode fs.FileMode) error {
	// Truncating a leftover file would keep its mode, which may be too open for a key. If it can't be removed, O_EXCL
	// reports that.
	_ = os.Remove(path)
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, content)
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// SyncDir makes the creation, renaming and removal of files in a directory durable. It does nothing where directories
// can't be synced: on Windows, and on the network file systems that answer EINVAL.
func SyncDir(path string) error {
	if runtime.GOOS == "windows" {
		return nil
	}
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	err = dir.Sync()
	if errors.Is(err, syscall.EINVAL) {
		err = nil
	}
	return errors.Join(err, dir.Close())
}
