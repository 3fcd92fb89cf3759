package ingest

import (
	"fmt"
	"syscall"
)

// inodeOf identifies a directory, also after it was renamed. It returns "" if the file system doesn't record when a
// directory was created, because inode numbers are reused.
func inodeOf(dir string) string {
	var info syscall.Stat_t
	err := syscall.Stat(dir, &info)
	isDirectory := info.Mode&syscall.S_IFMT == syscall.S_IFDIR
	hasBirthTime := info.Birthtimespec.Sec > 0
	if err != nil || !isDirectory || !hasBirthTime {
		return ""
	}
	return shortHash(fmt.Sprint(info.Ino, info.Birthtimespec.Sec, info.Birthtimespec.Nsec), 9)
}
