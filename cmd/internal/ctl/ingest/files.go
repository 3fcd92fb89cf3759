package ingest

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"os"
	"path"
	"path/filepath"
	"syscall"

	"github.com/snipdb/snipdb/httpapi/files"
)

// This file answers questions about the folder as it is now. Paths are below the folder, with slashes.

// parents yields the folders that a file is in, up to ".".
func parents(file string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for dir := path.Dir(file); yield(dir) && dir != path.Dir(dir); {
			dir = path.Dir(dir)
		}
	}
}

// mayExist reports whether a file that the listing lacks may be there all the same: it is ignored, or a folder above it
// is a link or can't be read.
func (s *folderSync) mayExist(file string) bool {
	info, err := os.Lstat(filepath.Join(s.folder, file))
	if err == nil {
		return !info.IsDir()
	}
	for dir := range parents(file) {
		info, err := os.Lstat(filepath.Join(s.folder, dir))
		if dir != "." && err == nil && info.Mode()&fs.ModeSymlink != 0 {
			return true
		}
	}
	// ENOTDIR means that a file has taken the name of a folder above it.
	return !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENOTDIR)
}

// findRenamed returns the documents whose texts are in new files now. It reads those files ahead of the run, and leaves
// their errors to the run, which reports them.
func (s *folderSync) findRenamed(ctx context.Context) (map[*storedDocument]bool, error) {
	options := s.options
	options.Previous = onlyFiles{s, func(file string) bool { return len(s.byFile[file]) == 0 }}
	source, err := s.job.Open(options)
	if err != nil {
		return nil, err
	}
	renamed := map[*storedDocument]bool{}
	renames := s.newRenames()
	for item := range source.Items {
		if ctx.Err() != nil {
			return nil, fmt.Errorf("interrupted: %w", context.Cause(ctx))
		}
		if item.Err != nil {
			continue
		}
		doc, err := renames.former(ctx, &item)
		if err != nil {
			return nil, err
		}
		renamed[doc] = true
	}
	return renamed, nil
}

// onlyFiles is a files.Previous that makes the importer skip all other files, by calling them unchanged.
type onlyFiles struct {
	previous files.Previous // may be nil
	wanted   func(file string) bool
}

func (p onlyFiles) Unchanged(file string, _ func() string) ([]string, bool) {
	return nil, !p.wanted(file)
}

func (p onlyFiles) FileOf(key string) string {
	if p.previous == nil {
		return ""
	}
	return p.previous.FileOf(key)
}

// hashes returns all that an earlier import may have stored as the hash of a file. The hash covers the window, and an
// import that couldn't read the collection's settings has assumed usualWindow.
func (s *folderSync) hashes(file files.File) []string {
	hashes := s.options.Hashes(file)
	if s.options.Window == 0 {
		assumed := s.options
		assumed.Window = usualWindow
		hashes = append(hashes, assumed.Hashes(file)...)
	}
	return hashes
}
