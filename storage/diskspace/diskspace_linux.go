package diskspace

import (
	"cmp"
	"fmt"
	"syscall"
)

// Measure returns the bytes that are free for unprivileged users, and the total bytes, of a path's file system.
func Measure(path string) (free, total uint64, err error) {
	var stat syscall.Statfs_t
	if err := syscall.Statfs(path, &stat); err != nil {
		return 0, 0, fmt.Errorf("get the free space of %s: %w", path, err)
	}
	free, total = bytesOf(&stat)
	return free, total, nil
}

// bytesOf converts counts of blocks to bytes. Their unit is Frsize, if the file system reports one. Bsize is only the
// best size of a transfer, which is 256 times as large on Docker Desktop's shared folders.
func bytesOf(stat *syscall.Statfs_t) (free, total uint64) {
	unit := uint64(cmp.Or(stat.Frsize, stat.Bsize))
	return stat.Bavail * unit, stat.Blocks * unit
}
