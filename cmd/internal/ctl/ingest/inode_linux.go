package ingest

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// inodeOf identifies a directory, also after it was renamed. It returns "" if the file system doesn't record when a
// directory was created, because inode numbers are reused.
func inodeOf(dir string) string {
	var info unix.Statx_t
	err := unix.Statx(unix.AT_FDCWD, dir, 0, unix.STATX_TYPE|unix.STATX_INO|unix.STATX_BTIME, &info)
	isDirectory := info.Mode&unix.S_IFMT == unix.S_IFDIR
	hasBirthTime := info.Mask&unix.STATX_BTIME != 0 && info.Btime.Sec != 0
	if err != nil || !isDirectory || !hasBirthTime {
		return ""
	}
	return shortHash(fmt.Sprint(info.Ino, info.Btime.Sec, info.Btime.Nsec), 9)
}
