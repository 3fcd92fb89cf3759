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
	"slices"
	"strings"
	"syscall"

	"github.com/snipdb/snipdb/httpapi/importer"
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

// prefixOf returns how the paths of the files in a folder begin.
func prefixOf(dir string) string {
	if dir == "." {
		return ""
	}
	return dir + "/"
}

// filesIn returns the names of the files below a folder.
func (s *folderSync) filesIn(dir string) []string {
	begin, _ := slices.BinarySearch(s.names, prefixOf(dir))
	end := begin
	for end < len(s.names) && strings.HasPrefix(s.names[end], prefixOf(dir)) {
		end++
	}
	return s.names[begin:end]
}

// isEmpty reports whether the listing has no file below dir.
func (s *folderSync) isEmpty(dir string) bool { return len(s.filesIn(dir)) == 0 }

func (s *folderSync) isFolder(dir string) bool {
	info, err := os.Stat(filepath.Join(s.origin.Folder, dir))
	return err == nil && info.IsDir()
}

// mayExist reports whether a file that the listing lacks may be there all the same: it is ignored, or a folder above it
// is a link or can't be read.
func (s *folderSync) mayExist(file string) bool {
	info, err := os.Lstat(filepath.Join(s.origin.Folder, file))
	if err == nil {
		return !info.IsDir()
	}
	for dir := range parents(file) {
		info, err := os.Lstat(filepath.Join(s.origin.Folder, dir))
		if dir != "." && err == nil && info.Mode()&fs.ModeSymlink != 0 {
			return true
		}
	}
	// ENOTDIR means that a file has taken the name of a folder above it.
	return !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENOTDIR)
}

// findRenamed sets s.renamed, unless it is known. It reads the files that have no documents yet.
func (s *folderSync) findRenamed(ctx context.Context) error {
	if s.renamed != nil {
		return nil
	}
	s.renamed = map[*storedDocument]string{}
	renames := s.newRenames()
	isNew := func(file string) bool { return len(s.byFile[file]) == 0 }
	return s.readAhead(ctx, isNew, func(item *importer.Item) error {
		// A table that is saved under a new name has the ids of its rows, whatever their texts are now.
		key, _ := s.keys(item)
		if doc := s.own[key]; doc != nil && s.isGone(doc) && path.Dir(doc.File) == path.Dir(item.File) {
			s.renamed[doc] = item.File
			return nil
		}
		doc, err := renames.former(ctx, item)
		if doc != nil {
			s.renamed[doc] = item.File
		}
		return err
	})
}

// findUnchanged returns the files that still have one of these documents as it is stored.
func (s *folderSync) findUnchanged(ctx context.Context, docs []*storedDocument) (map[string]bool, error) {
	stored := map[string]map[string]bool{} // the hashes, by file
	for _, doc := range docs {
		if stored[doc.File] == nil {
			stored[doc.File] = map[string]bool{}
		}
		stored[doc.File][doc.Hash] = true
	}
	unchanged := map[string]bool{}
	toRead := map[string]bool{} // tables, JSON and plain text have a hash for each document, and none for the file
	for file := range stored {
		hashes := s.hashes(s.files[file])
		unchanged[file] = slices.ContainsFunc(hashes, func(hash string) bool { return stored[file][hash] })
		if len(hashes) == 0 {
			toRead[file] = true
		}
	}
	if len(toRead) == 0 {
		return unchanged, nil
	}
	err := s.readAhead(ctx, func(file string) bool { return toRead[file] }, func(item *importer.Item) error {
		if stored[item.File][s.origin.of(item).Hash] {
			unchanged[item.File] = true
		}
		return nil
	})
	return unchanged, err
}

// readAhead calls use for the documents of some files, before the run reads them to write them. It leaves errors in
// the files to the run, which reports them.
func (s *folderSync) readAhead(
	ctx context.Context, wanted func(file string) bool, use func(*importer.Item) error,
) error {
	options := s.options
	options.Previous = onlyFiles{s, wanted}
	source, err := importer.Open(s.origin.Folder, options)
	if err != nil {
		return err
	}
	for item := range source.Items {
		if ctx.Err() != nil {
			return fmt.Errorf("interrupted: %w", context.Cause(ctx))
		}
		if item.Err != nil {
			continue
		}
		if err := use(&item); err != nil {
			return err
		}
	}
	return nil
}

// onlyFiles is an importer.Previous that makes the importer skip all other files, by calling them unchanged.
type onlyFiles struct {
	*folderSync
	wanted func(file string) bool
}

func (p onlyFiles) Unchanged(file string, _ func() string) ([]string, bool) {
	return nil, !p.wanted(file)
}
