package datadir

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// dataFile matches the Raft log's files, and RocksDB's write-ahead logs, tables and manifests. A healthy node always
// closes these files before it deletes them. Other files, such as blob files and the vector cache's files, may be
// deleted while they are open, so they aren't checked.
var dataFile = regexp.MustCompile(`(\.log|\.sst|/MANIFEST-\d+)$`)

// CheckOpenFiles returns an error if a file of the log or the state was deleted while this process has it open. Writes
// and syncs of such a file succeed, but it is gone when the process ends.
func (d *Dir) CheckOpenFiles() error {
	deleted := deletedOpenFiles()
	for _, folder := range []string{d.Log(), d.State()} {
		absolute, err := filepath.Abs(folder)
		if err != nil {
			return err
		}
		// Ignore an error: the folder may have been moved or made unreadable, which doesn't mean that its files are
		// lost.
		resolved, _ := filepath.EvalSymlinks(absolute)
		prefix := cmp.Or(resolved, absolute) + "/"
		for _, file := range deleted {
			if strings.HasPrefix(file, prefix) && dataFile.MatchString(file) {
				return fmt.Errorf("files in use were deleted, such as %s", file)
			}
		}
	}
	return nil
}

// deletedOpenFiles returns the former paths of this process's open files that were unlinked; none without /proc.
func deletedOpenFiles() (paths []string) {
	descriptors, _ := filepath.Glob("/proc/self/fd/*")
	for _, descriptor := range descriptors {
		target, _ := os.Readlink(descriptor) // it may be closed by now
		if path, isDeleted := strings.CutSuffix(target, " (deleted)"); isDeleted {
			paths = append(paths, path)
		}
	}
	return paths
}
