package snapshot

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"

	"github.com/snipdb/snipdb/storage/diskspace"
)

// dirMode and fileMode keep the data from other users of the machine.
const (
	dirMode  = 0o700
	fileMode = 0o600
)

// listFiles returns the files of a checkpoint directory, in stream order. A file that isn't
// part of a checkpoint is an error, because receivers refuse it.
func listFiles(dir string) ([]File, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("snapshot: list %s: %w", dir, err)
	}
	var files []File
	for _, e := range entries {
		info, err := e.Info()
		if err != nil {
			return nil, fmt.Errorf("snapshot: list %s: %w", dir, err)
		}
		if !info.Mode().IsRegular() || !namePattern.MatchString(e.Name()) {
			return nil, fmt.Errorf("snapshot: list %s: unexpected file %q: %w", dir, e.Name(), ErrCorrupt)
		}
		files = append(files, File{Name: e.Name(), Size: info.Size()})
	}
	sortFiles(files)
	return files, nil
}

// errIncomplete means that somebody has deleted a part of a snapshot.
var errIncomplete = fmt.Errorf("%w: it is incomplete", ErrCorrupt)

// checkFiles returns errIncomplete if one of the files is missing from dir or has the wrong size.
func checkFiles(dir string, files []File) error {
	for _, f := range files {
		info, err := os.Lstat(filepath.Join(dir, f.Name))
		switch {
		case errors.Is(err, os.ErrNotExist):
			return fmt.Errorf("%w: %s is missing", errIncomplete, f.Name)
		case err != nil:
			return err
		case !info.Mode().IsRegular() || info.Size() != f.Size:
			return fmt.Errorf("%w: %s has %d bytes, %d were written", errIncomplete, f.Name, info.Size(), f.Size)
		}
	}
	return nil
}

// syncFiles syncs the files of a directory and the directory itself.
func syncFiles(dir string, files []File) error {
	for _, f := range files {
		if err := syncPath(filepath.Join(dir, f.Name)); err != nil {
			return err
		}
	}
	return syncPath(dir)
}

// syncPath fsyncs a file or a directory.
func syncPath(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return fmt.Errorf("snapshot: sync %s: %w", path, err)
	}
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		return fmt.Errorf("snapshot: sync %s: %w", path, err)
	}
	return nil
}

// linkOrCopy puts a file of a snapshot into another directory: as a hard link if it never changes,
// and otherwise as a copy.
func linkOrCopy(from, to string, f File) error {
	src, dst := filepath.Join(from, f.Name), filepath.Join(to, f.Name)
	if shareable.MatchString(f.Name) {
		err := os.Link(src, dst)
		// Copy to other file systems, and to those without links.
		if err == nil ||
			!errors.Is(err, syscall.EXDEV) && !errors.Is(err, syscall.EPERM) && !errors.Is(err, syscall.EMLINK) {
			return wrap(err, "link", f.Name)
		}
	}
	return wrap(copyFile(src, dst, f.Size), "copy", f.Name)
}

// copyFile copies exactly size bytes and syncs them.
func copyFile(src, dst string, size int64) error {
	in, err := os.Open(src)
	if err != nil {
		return err
	}
	defer func() { _ = in.Close() }()
	out, err := os.OpenFile(dst, os.O_WRONLY|os.O_CREATE|os.O_EXCL, fileMode)
	if err != nil {
		return err
	}
	if _, err = io.CopyN(out, in, size); err == nil {
		err = out.Sync()
	}
	return errors.Join(err, out.Close())
}

// freeBytes returns the free space of dir's file system for unprivileged processes.
func freeBytes(dir string) (uint64, error) {
	free, _, err := diskspace.Measure(dir)
	return free, err
}

func wrap(err error, verb, what string) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("snapshot: %s %s: %w", verb, what, err)
}
