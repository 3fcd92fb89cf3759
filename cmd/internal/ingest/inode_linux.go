package ingest

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// inodeOf identifies a directory, also after it was renamed. It returns "" if the file system doesn't record when a
// directory was created, because the number of an inode alone is soon used again.
func inodeOf(dir string) string {
	var info unix.Statx_t
	err := unix.Statx(unix.AT_FDCWD, dir, 0, unix.STATX_TYPE|unix.STATX_INO|unix.STATX_BTIME, &info)
	if err != nil || info.Mode&unix.S_IFMT != unix.S_IFDIR || info.Mask&unix.STATX_BTIME == 0 || info.Btime.Sec == 0 {
		return ""
	}
	return shortHash(fmt.Sprint(info.Ino, info.Btime.Sec, info.Btime.Nsec), 9)
}
