package datadir

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// CheckOpenFiles returns an error if a file of the log, the vote or the state was deleted while this process has it
// open. Writes and syncs of such a file succeed, but it is gone when the process ends.
func (d *Dir) CheckOpenFiles() error {
	deleted := deletedOpenFiles()
	for _, folder := range []string{d.Log(), d.Node(), d.State()} {
		absolute, err := filepath.Abs(folder)
		if err != nil {
			return err
		}
		resolved, err := filepath.EvalSymlinks(absolute)
		if err != nil {
			return err
		}
		for _, file := range deleted {
			// RocksDB itself deletes blob files that are still in its cache of open files.
			if strings.HasPrefix(file, resolved+"/") && filepath.Ext(file) != ".blob" {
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
